package entropytest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/collect"
	"github.com/entropy-fabric/entropy/internal/handler"
	"github.com/entropy-fabric/entropy/internal/handler/jobfunc"
	"github.com/entropy-fabric/entropy/job"
)

// run is the execution of one assignment by the worker that [Serve] starts. It implements [job.Files].
type run struct {
	jobs.Assignment
	worker         *worker
	attempt        *handler.Attempt
	dir            string // temporary; holds inputs and artifacts
	stdout, stderr output
	progress       *jobs.Progress // guarded by worker.mu
}

// execute either refuses the assignment, or runs its handler and reports the result. When ctx ends, it stops the handler.
func (r *run) execute(ctx context.Context) (err error) {
	w := r.worker
	if r.dir, err = os.MkdirTemp("", "entropytest-"); err != nil {
		return err
	}
	defer os.RemoveAll(r.dir)
	current, err := r.prepare(ctx)
	if err != nil {
		refusal := jobs.Refusal{JobID: r.JobID, AssignmentID: r.AssignmentID, Message: handler.Cut(err.Error())}
		_, err = w.service.Refuse(ctx, jobs.RefuseRequest{Incarnation: w.incarnation, Items: []jobs.Refusal{refusal}})
		return err
	}
	held := entropy.Held{JobID: r.JobID, AssignmentID: r.AssignmentID}
	acks, err := w.service.Ack(ctx, jobs.AckRequest{Incarnation: w.incarnation, Items: []entropy.Held{held}})
	if err != nil || acks[0].Error != nil { // the job may have been canceled since the claim
		return err
	}
	defer context.AfterFunc(ctx, func() { r.attempt.Term(entropy.ReasonContract) })()
	if limit := r.Spec.RunTimeout.D(); limit > 0 {
		defer time.AfterFunc(limit, func() { r.attempt.Term(entropy.ReasonTimeout) }).Stop()
	}
	c := jobs.Completion{JobID: r.JobID, AssignmentID: r.AssignmentID, StartedAt: time.Now().UTC()}
	var call sync.WaitGroup
	call.Go(func() { // the handler may end its goroutine, as t.Fatal does
		r.attempt.Call(&c, func(ctx context.Context) (any, error) {
			return jobfunc.Call(ctx, w.handlers[r.Spec.Handler], current)
		}, r.Stderr)
	})
	call.Wait()
	r.attempt.End(&c, r.Spec.RunTimeout)
	err = errors.Join(r.stageArtifacts(ctx, &c), r.uploadLog(ctx, "stdout", &r.stdout), r.uploadLog(ctx, "stderr", &r.stderr))
	if err != nil {
		return err
	}
	c.FinishedAt = time.Now().UTC()
	c.Usage = &jobs.Usage{Wall: entropy.Duration(c.FinishedAt.Sub(c.StartedAt))}
	return w.complete(ctx, c)
}

// prepare fetches the job's inputs and secrets, and returns the [job.Run] for its handler.
func (r *run) prepare(ctx context.Context) (*job.Run, error) {
	if r.Spec.Handler == "" {
		return nil, errors.New("this worker does not run jobs of this kind")
	}
	if err := os.Mkdir(r.InputDir(), 0o700); err != nil {
		return nil, err
	}
	for _, in := range r.Spec.Inputs {
		if err := r.fetchInput(ctx, in); err != nil {
			return nil, fmt.Errorf("input %s: %w", in.Path, err)
		}
	}
	current := &job.Run{Files: r, JobID: r.JobID, AssignmentID: r.AssignmentID, Attempt: r.Attempt,
		Payload: bytes.Clone(r.Spec.Payload), Env: map[string]string{}, GPUs: r.GPUs}
	maps.Copy(current.Env, r.Spec.Env)
	for name, ref := range r.Spec.Secrets {
		value, err := readSecret(ref)
		if err != nil {
			return nil, fmt.Errorf("the secret %s cannot be read: %w", ref, err)
		}
		current.Env[name] = string(value)
	}
	if r.Spec.Actor {
		who := core.Principal{Role: core.RoleJob, Name: string(r.JobID), Token: string(r.AssignmentID)}
		current.Own = actorLab{r.worker.memory, who}
		if depth := len(r.Ancestors); depth > 0 {
			current.Env[jobs.EnvParentID] = string(r.Ancestors[depth-1])
		}
	}
	return current, nil
}

func readSecret(ref string) ([]byte, error) {
	name, ok := strings.CutPrefix(ref, jobs.SecretFile)
	if !ok {
		return nil, errors.New("entropytest stores no secrets; refer to a file instead")
	}
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	return auth.SecretText(b)
}

func (r *run) fetchInput(ctx context.Context, in entropy.Input) error {
	name := filepath.Join(r.InputDir(), in.Path)
	if in.Dir {
		return os.MkdirAll(name, 0o755)
	}
	blob, err := r.worker.service.OpenBlob(ctx, in.SHA256, 0)
	if err != nil {
		return err
	}
	defer blob.Close()
	b, err := io.ReadAll(blob)
	return cmp.Or(err, os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, b, cmp.Or(os.FileMode(in.Mode).Perm(), 0o644)))
}

// stageArtifacts adds the files that the handler left to c, and uploads them.
func (r *run) stageArtifacts(ctx context.Context, c *jobs.Completion) error {
	files, err := collect.Gather(ctx, c, &r.Spec, collect.Wanted{Artifacts: r.artifacts()}, nil)
	for i := 0; i < len(files) && err == nil; i++ {
		var f *os.File
		if f, err = collect.Open(files[i]); err == nil {
			a := c.Artifacts[i]
			upload := jobs.ArtifactUpload{JobID: r.JobID, AssignmentID: r.AssignmentID, SHA256: a.SHA256, Size: a.Size}
			_, err = r.worker.service.StageArtifact(ctx, upload, io.LimitReader(f, a.Size))
			f.Close()
		}
	}
	return err
}

func (r *run) artifacts() string { return filepath.Join(r.dir, "artifacts") }

func (r *run) ArtifactDir() (string, error) { return r.artifacts(), os.MkdirAll(r.artifacts(), 0o700) }
func (r *run) InputDir() string             { return filepath.Join(r.dir, "inputs") }
func (r *run) Stdout() io.Writer            { return &r.stdout }
func (r *run) Stderr() io.Writer            { return &r.stderr }
func (r *run) Logger() *slog.Logger         { return slog.New(slog.NewTextHandler(&r.stderr, nil)) }
func (r *run) Report(p jobs.Progress)       { r.worker.report(r, p) }

// output collects one log of a run. It is safe for concurrent use.
type output struct {
	mu   sync.Mutex
	text []byte
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text = append(o.text, p...)
	return len(p), nil
}

// uploadLog uploads one output stream. Like a real worker, it does so only after the handler has returned.
func (r *run) uploadLog(ctx context.Context, stream string, o *output) (err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.text) > 0 {
		_, err = r.worker.service.AppendLog(ctx, jobs.LogUpload{JobID: r.JobID, AssignmentID: r.AssignmentID, Stream: stream}, o.text)
	}
	return err
}
