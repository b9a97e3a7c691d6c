package entropytest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/job"
)

// serveSlots is how many jobs the worker of [Serve] runs at once.
const serveSlots = 16

// Serve returns a fabric in memory in which handlers do the work that is asked for: with
// retries, results, output, artifacts and actors, and without a process or a port. It ends with
// the test.
//
//	lab := entropytest.Serve(t, Render.Handle(render))
//	frame, err := Render.Run(t.Context(), lab, scene)
func Serve(t testing.TB, handlers ...job.Handler) job.Lab {
	t.Helper()
	m := NewMemory()
	s := &server{t: t, memory: m, worker: m.Fabric().Worker("handlers"), handlers: map[string]job.Func{}, held: map[entropy.AssignmentID]entropy.Held{}}
	names := make([]string, 0, len(handlers))
	for _, h := range handlers {
		s.handlers[h.Name] = h.Do
		names = append(names, h.Name)
	}
	ctx, cancel := context.WithCancel(context.Background())
	registered, err := s.worker.Register(ctx, entropy.Registration{Nonce: entropy.NewID(), KeyHash: KeyHash("handlers"), BootID: "test", SpoolID: "test",
		Hostname: "test", Version: "test", Slots: serveSlots, Handlers: names, Labels: map[string]string{entropy.LabelActors: "yes"}})
	if err != nil {
		cancel()
		t.Fatalf("register the worker of the handlers: %v", err)
	}
	s.incarnation = registered.Incarnation
	var running sync.WaitGroup
	running.Go(func() { s.serve(ctx) })
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	return m
}

// server is the worker of [Serve].
type server struct {
	t           testing.TB
	memory      *Memory
	worker      entropy.WorkerService
	handlers    map[string]job.Func
	incarnation uint64

	mu    sync.Mutex
	ends  uint64
	beats uint64
	held  map[entropy.AssignmentID]entropy.Held // what has said how far it is
}

// report tells how far a job is, as a heartbeat does.
func (s *server) report(ctx context.Context, h entropy.Held) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.beats++
	s.held[h.AssignmentID] = h
	if _, err := s.worker.Heartbeat(ctx, entropy.Heartbeat{Incarnation: s.incarnation, Seq: s.beats, Held: slices.Collect(maps.Values(s.held))}); err != nil && ctx.Err() == nil {
		s.t.Errorf("job %s: its progress: %v", h.JobID, err)
	}
}

func (s *server) serve(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	room := make(chan struct{}, serveSlots)
	for seq := uint64(1); ctx.Err() == nil; {
		room <- struct{}{}
		reply, err := s.worker.Claim(ctx, entropy.ClaimRequest{Incarnation: s.incarnation, ClaimSeq: seq, Want: 1, Wait: entropy.Duration(time.Minute)})
		if err != nil || len(reply.Assignments) == 0 {
			<-room
			continue
		}
		seq++
		actor := reply.Assignments[0].Spec.Actor
		if actor { // it may wait for its children
			<-room
		}
		running.Go(func() {
			if !actor {
				defer func() { <-room }()
			}
			if err := s.run(ctx, reply.Assignments[0]); err != nil && ctx.Err() == nil {
				s.t.Errorf("job %s: %v", reply.Assignments[0].JobID, err)
			}
		})
	}
}

// run carries out one assignment and reports its end.
func (s *server) run(ctx context.Context, a entropy.Assignment) error {
	held := []entropy.Held{{JobID: a.JobID, AssignmentID: a.AssignmentID}}
	if acks, err := s.worker.Ack(ctx, entropy.AckRequest{Incarnation: s.incarnation, Items: held}); err != nil || acks[0].Error != nil {
		return errors.Join(err, acks[0].Err())
	}
	dir, err := os.MkdirTemp("", "entropytest-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	f := &files{dir: dir, report: func(p entropy.Progress) {
		p = p.Bounded()
		held := held[0]
		held.Progress = &p
		s.report(ctx, held)
	}}
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.held, a.AssignmentID)
	}()
	s.mu.Lock()
	s.ends++
	c := entropy.Completion{JobID: a.JobID, AssignmentID: a.AssignmentID, SpoolID: "test", CompletionSeq: s.ends, StartedAt: time.Now().UTC()}
	s.mu.Unlock()
	r := &job.Run{Files: f, JobID: a.JobID, Attempt: a.Attempt, Payload: a.Spec.Payload, Env: a.Spec.Env, GPUs: a.GPUs, AssignmentID: a.AssignmentID}
	s.equipActor(r, &a)
	if c.Result, err = call(r.With(ctx), s.handlers[a.Spec.Handler], r); err == nil {
		c.Outcome = entropy.OutcomeSucceeded
		c.Artifacts, err = s.stage(ctx, a, filepath.Join(dir, "artifacts"))
	}
	if err != nil {
		code := 1
		c.Outcome, c.Reason, c.ExitCode, c.Message, c.Result = entropy.OutcomeFailed, entropy.ReasonExit, &code, err.Error(), nil
		if v, ok := errors.AsType[*job.Verdict](err); ok {
			c.Permanent, c.RetryAfter, c.Snooze = v.Permanent, entropy.Duration(v.After), v.Snooze
		}
	}
	for stream, b := range map[string]*output{"stdout": &f.stdout, "stderr": &f.stderr} {
		if text := b.bytes(); len(text) > 0 {
			if _, err := s.worker.AppendLog(ctx, entropy.LogUpload{JobID: a.JobID, AssignmentID: a.AssignmentID, Stream: stream}, text); err != nil {
				return err
			}
		}
	}
	c.FinishedAt = time.Now().UTC()
	_, err = s.worker.Complete(ctx, entropy.CompleteRequest{Incarnation: s.incarnation, Items: []entropy.Completion{c}})
	return err
}

// equipActor gives the run of an actor its own view of the cluster, and its parent.
func (s *server) equipActor(r *job.Run, a *entropy.Assignment) {
	if !a.Spec.Actor {
		return
	}
	r.Own = actorLab{s.memory, entropy.Principal{Role: entropy.RoleJob, Name: string(a.JobID), Token: string(a.AssignmentID)}}
	if depth := len(a.Ancestors); depth > 0 {
		r.Env = map[string]string{}
		maps.Copy(r.Env, a.Spec.Env)
		r.Env[entropy.EnvParentID] = string(a.Ancestors[depth-1])
	}
}

// call calls a handler. A panic is its failure.
func call(ctx context.Context, do job.Func, r *job.Run) (result json.RawMessage, err error) {
	defer func() {
		if p := recover(); p != nil {
			fmt.Fprintf(r.Stderr(), "panic: %v\n\n%s", p, debug.Stack())
			err = fmt.Errorf("the handler panicked: %v", p)
		}
	}()
	out, err := do(ctx, r)
	if err != nil || out == nil {
		return nil, err
	}
	return json.Marshal(out)
}

// stage hands over the files that a handler left as artifacts.
func (s *server) stage(ctx context.Context, a entropy.Assignment, dir string) (list []entropy.Artifact, err error) {
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // it asked for no directory
		}
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		name, err := filepath.Rel(dir, path)
		sum := sha256.Sum256(b)
		file := entropy.Artifact{Name: filepath.ToSlash(name), SHA256: hex.EncodeToString(sum[:]), Size: int64(len(b))}
		if err == nil {
			_, err = s.worker.StageArtifact(ctx, entropy.ArtifactUpload{JobID: a.JobID, AssignmentID: a.AssignmentID, SHA256: file.SHA256, Size: file.Size}, bytes.NewReader(b))
		}
		list = append(list, file)
		return err
	})
	return list, err
}

// files are what a handler of [Serve] reads and writes.
type files struct {
	dir            string
	stdout, stderr output
	report         func(entropy.Progress)
}

func (f *files) Report(p entropy.Progress) { f.report(p) }

func (f *files) InputDir() string { return f.dir }

func (f *files) ArtifactDir() (string, error) {
	dir := filepath.Join(f.dir, "artifacts")
	return dir, os.MkdirAll(dir, 0o700)
}

func (f *files) Stdout() io.Writer    { return &f.stdout }
func (f *files) Stderr() io.Writer    { return &f.stderr }
func (f *files) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(&f.stderr, nil)) }

// output collects what is written, from any goroutine.
type output struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.Write(p)
}

func (o *output) bytes() []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	return bytes.Clone(o.buf.Bytes())
}
