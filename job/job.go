// Package job is the high-level Go API for submitting jobs, getting their results and writing handlers.
//
//	lab, err := job.Connect()
//	out, err := job.Output(ctx, lab, job.Spec{Command: []string{"make", "test"}})
//
// A [Spec] describes what to run, and a [Job] is its state and result.
//
// To run a Go function as a job, define a [Kind] that the client and the worker share:
//
//	var Render = job.Define[Scene, Frame]("render")
//
//	frame, err := Render.Run(ctx, lab, scene) // in the client
//
//	err := fabric.Serve(ctx, fabric.WorkerConfig{…}, Render.Handle(render)) // in the worker
//
// [DefineActor] declares named actors, which keep a state and handle each message exactly once.
// A job defined with [Actor] has children and a mailbox; see the example of [Receive].
//
// This package is built on package entropy, which also covers schedules, actions and workers. To test without a
// cluster, see entropytest.Serve.
package job

import (
	"cmp"
	"context"
	"io"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/connect"
)

type (
	// Lab is an Entropy cluster: either a client or an in-memory implementation. See [entropy.Service] for its methods.
	Lab = entropy.Service
	// Resources holds a job's resource requests, as in Resources{"cpu": CPUs(2), "gpu": GPUs(1), "mem": Bytes(8 << 30)}.
	Resources = entropy.Resources
	// Duration is the duration type of a Spec, as in Duration(2 * time.Hour).
	Duration = entropy.Duration
	// ID names a job.
	ID = entropy.JobID
	// Handle refers to a submitted job. Use it to wait, cancel, or read logs and events; see [entropy.Handle] for its methods.
	Handle = entropy.Handle
)

// CPUs returns the amount for n CPUs, or for n of a custom resource.
func CPUs(n float64) entropy.Amount { return entropy.CPUs(n) }

// GPUs returns the amount for n GPUs, which is a whole number or a fraction of one.
func GPUs(n float64) entropy.Amount { return entropy.CPUs(n) }

// Bytes returns the amount of n bytes.
func Bytes(n int64) entropy.Amount { return entropy.Bytes(n) }

// Connect returns a client for the current user's cluster. It uses ENTROPY_SERVER with ENTROPY_TOKEN or
// ENTROPY_TOKEN_FILE, the settings saved by `entropy login`, or the control plane on this host. It makes no request.
// For more options, use [entropy.NewClient].
func Connect() (*entropy.Client, error) {
	conf, err := new(connect.Finder).Client()
	if err != nil {
		return nil, err
	}
	return entropy.NewClient(conf)
}

// Option configures a job at submission.
type Option func(*request)

// request is the submission that options modify.
type request struct {
	entropy.Submission
	unique *period
	keys   []string
}

// Once sets an idempotency key, so that a repeated call returns the original job. The key is remembered for a day
// after the job ends. Reusing it with a different spec is an error, except in an actor, which gets the existing child.
// In an actor's [Kind.StartAll], the key and the input together identify each child.
func Once(key string) Option { return func(r *request) { r.IdempotencyKey = key } }

// Keys is like [Once], but gives each input of [Kind.StartAll] its own idempotency key.
func Keys(keys ...string) Option { return func(r *request) { r.keys = keys } }

// With changes the job's spec: its timeouts, retries, resources, inputs or variables.
func With(change func(*Spec)) Option { return func(r *request) { change(&r.Spec) } }

// Start submits a job and returns once it is durable. When a handler is retried, Start returns the jobs that the
// previous attempt submitted instead of creating duplicates.
func Start(ctx context.Context, lab Lab, spec Spec, options ...Option) (*Handle, error) {
	handles, err := start(ctx, lab, []Spec{spec}, options)
	if err != nil {
		return nil, err
	}
	return handles[0], nil
}

// start submits several jobs with the same options.
func start(ctx context.Context, lab Lab, specs []Spec, options []Option) ([]*Handle, error) {
	subs := make([]entropy.Submission, len(specs))
	for i, spec := range specs {
		r := request{Spec: spec}
		for _, option := range options {
			option(&r)
		}
		if len(r.keys) == len(specs) {
			r.IdempotencyKey = r.keys[i]
		} else if r.keys != nil {
			return make([]*Handle, len(specs)), entropy.Errorf(entropy.CodeInvalid, "there are %d keys for %d jobs", len(r.keys), len(specs))
		}
		if r.unique != nil {
			r.IdempotencyKey = r.unique.key(&r.Spec)
		}
		subs[i] = r.Submission
	}
	return entropy.SpawnAll(ctx, lab, subs)
}

// Wait is the same as h.Wait.
func Wait(ctx context.Context, h *Handle) (*Job, error) { return h.Wait(ctx) }

// WholeOutput is the same as [Output].
func WholeOutput(ctx context.Context, lab Lab, spec Spec, options ...Option) ([]byte, error) {
	return Output(ctx, lab, spec, options...)
}

// Output runs a job and returns its standard output. If the job fails, it returns both the output and a [Failed]. If some
// output was cut or lost, it returns the rest and [entropy.CodeConflict].
func Output(ctx context.Context, lab Lab, spec Spec, options ...Option) ([]byte, error) {
	h, err := Start(ctx, lab, spec, options...)
	if err != nil {
		return nil, err
	}
	j, err := h.Wait(ctx)
	if j == nil {
		return nil, err
	}
	r := h.Logs(ctx)
	defer r.Close()
	out, readErr := io.ReadAll(r)
	return out, cmp.Or(err, readErr)
}
