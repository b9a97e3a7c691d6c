// Package job is the short way in for Go programs: ask a fabric for work, get the
// results, and do work for others, in the order in which a program needs it.
//
//	lab, err := job.Connect()
//	out, err := job.Output(ctx, lab, job.Spec{Command: []string{"make", "test"}})
//
// Work that is a Go function has a [Kind], which both sides name:
//
//	var Render = job.Define[Scene, Frame]("render")
//
//	frame, err := Render.Run(ctx, lab, scene) // whoever asks
//
//	err := fabric.Serve(ctx, fabric.WorkerConfig{…}, Render.Handle(render)) // whoever does it
//
// A job defined with [Actor] has children and a mailbox; see the example of [Receive].
//
// Everything here is made of package entropy, which has the rest: schedules, actions,
// workers. Tests need no fabric: see entropytest.Serve.
package job

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/connect"
)

type (
	// Lab is a fabric: a client of it, or one in memory.
	Lab = entropy.Service
	// Spec is what to run, where, and what to do when it fails.
	Spec = entropy.JobSpec
	// Resources are as in Resources{"cpu": CPUs(2), "mem": Bytes(8 << 30)}.
	Resources = entropy.Resources
	// Retry is how often, and after how long.
	Retry = entropy.RetryPolicy
	// Duration is written as in Duration(2 * time.Hour).
	Duration = entropy.Duration
	// ID names a job.
	ID = entropy.JobID
	// Job is a job as it is at some moment.
	Job = entropy.Job
	// Handle is a job that was asked for: wait, cancel, logs, events.
	Handle = entropy.Handle
)

// CPUs returns the amount of n processors, GPUs or other things that are counted.
func CPUs(n float64) entropy.Amount { return entropy.CPUs(n) }

// Bytes returns the amount of n bytes.
func Bytes(n int64) entropy.Amount { return entropy.Bytes(n) }

// Connect returns a client of the fabric that this account uses: by ENTROPY_SERVER and
// ENTROPY_TOKEN or ENTROPY_TOKEN_FILE, by what `entropy login` has kept, or the control
// plane on this host. It asks nothing yet. A program that wants to say more makes a
// client by [entropy.NewClient].
func Connect() (*entropy.Client, error) {
	conf, err := new(connect.Finder).Client()
	if err != nil {
		return nil, err
	}
	return entropy.NewClient(conf)
}

// Option changes one job that is asked for.
type Option func(*request)

// request is what options change.
type request struct {
	entropy.Submission
	unique *period
	keys   []string
}

// Once makes a repeated call return the job of the first: of one key there is one job. It
// is remembered for a day after the job has ended. The same key with other work is refused,
// except in an actor, which gets the child that has the key. In an actor's [Kind.StartAll], the
// key and the input together identify each child.
func Once(key string) Option { return func(r *request) { r.IdempotencyKey = key } }

// Keys is [Once] for [Kind.StartAll]: it has one key for each input.
func Keys(keys ...string) Option { return func(r *request) { r.keys = keys } }

// With changes the job's spec: its timeouts, retries, resources, inputs or variables.
func With(change func(*Spec)) Option { return func(r *request) { change(&r.Spec) } }

// Start asks for a job and returns as soon as the fabric has it on disk. In a handler, an
// attempt that runs again gets the jobs of the attempt before, and makes no new ones.
func Start(ctx context.Context, lab Lab, spec Spec, options ...Option) (*Handle, error) {
	handles, err := start(ctx, lab, []Spec{spec}, options)
	if err != nil {
		return nil, err
	}
	return handles[0], nil
}

// start asks for jobs that share their options.
func start(ctx context.Context, lab Lab, specs []Spec, options []Option) ([]*Handle, error) {
	subs := make([]entropy.Submission, len(specs))
	for i, spec := range specs {
		r := request{Submission: entropy.Submission{Spec: spec}}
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
		if r.IdempotencyKey == "" && r.ID == "" {
			var err error
			if r.IdempotencyKey, err = attemptOf(ctx, lab).childKey(&r.Spec); err != nil {
				return make([]*Handle, len(specs)), err
			}
		}
		subs[i] = r.Submission
	}
	if r := Current(ctx); r != nil {
		ctx = entropy.WithSpawner(ctx, entropy.Spawner{JobID: r.JobID, AssignmentID: r.AssignmentID})
	}
	return entropy.SpawnAll(ctx, lab, subs)
}

// attemptOf returns the attempt that asks for jobs: that of the handler, or that of this whole
// program if it is an actor's command. Otherwise it returns nil.
func attemptOf(ctx context.Context, lab Lab) *Run {
	if r := Current(ctx); r != nil {
		return r
	}
	if c, ok := lab.(*entropy.Client); ok && c.Actor() != "" {
		program := &Run{JobID: c.Actor()}
		if progress := os.Getenv("ENTROPY_PROGRESS"); progress != "" { //nolint:forbidigo // the worker sets it for this program
			program.counters = filepath.Join(filepath.Dir(progress), "entropy-"+os.Getenv("ENTROPY_ASSIGNMENT_ID")+"-go-") //nolint:forbidigo // likewise
		}
		r, _ := programs.LoadOrStore(c.Actor(), program)
		return r.(*Run)
	}
	return nil
}

// programs holds the *Run of a program that is an actor's command, by job ID.
var programs sync.Map

// Failed is the error of a job that did not succeed.
type Failed struct {
	Job *Job
}

// Error says how the job ended and why.
func (f *Failed) Error() string {
	why := f.Job.Message
	if why == "" {
		why = string(f.Job.Reason)
	}
	return fmt.Sprintf("job %s %s: %s", f.Job.ID, f.Job.State, why)
}

// Wait waits for the end of a job and returns it, with a [Failed] unless it succeeded. It
// sits out restarts of the control plane.
func Wait(ctx context.Context, h *Handle) (*Job, error) {
	j, err := h.Wait(ctx)
	if err == nil && j.State != entropy.Succeeded {
		err = &Failed{j}
	}
	return j, err
}

// Output runs a job to its end and returns what it has written to its standard output.
// After a failure it returns that too, and a [Failed]. Long output has its middle cut out;
// to get an error instead, use [WholeOutput].
func Output(ctx context.Context, lab Lab, spec Spec, options ...Option) ([]byte, error) {
	return output(ctx, lab, spec, options, (*Handle).Log)
}

// WholeOutput is [Output] that fails with [entropy.CodeConflict] if any output was cut or lost.
func WholeOutput(ctx context.Context, lab Lab, spec Spec, options ...Option) ([]byte, error) {
	return output(ctx, lab, spec, options, (*Handle).WholeLog)
}

func output(ctx context.Context, lab Lab, spec Spec, options []Option, open func(*Handle, context.Context, entropy.LogQuery) io.ReadCloser) ([]byte, error) {
	h, err := Start(ctx, lab, spec, options...)
	if err != nil {
		return nil, err
	}
	j, err := Wait(ctx, h)
	if j == nil {
		return nil, err
	}
	log := open(h, ctx, entropy.LogQuery{})
	defer log.Close()
	out, readErr := io.ReadAll(log)
	if err == nil {
		err = readErr
	}
	return out, err
}
