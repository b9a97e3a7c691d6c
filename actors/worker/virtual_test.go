package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/internal/invariant"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	leaseTTL = actors.DefaultLeaseTTL
	// recovery is how long a worker may be idle after a fault: a slow call, a lease that it never heard of, and a backoff.
	recovery = slowBy + leaseTTL + 5*time.Second
	// idleLimit is how long a slot may otherwise be free beside a pending job.
	idleLimit = 3 * time.Second
)

// bubbleClock is the boot clock inside a synctest bubble. It recognizes a bubble by its date: each begins on 2000-01-01.
// Tests with real processes, which run in parallel, keep the kernel's clock.
func bubbleClock() (time.Duration, bool) {
	up := time.Since(time.Date(1999, 12, 31, 0, 0, 0, 0, time.UTC))
	return up, 0 < up && up < 365*24*time.Hour
}

// virtually runs a parallel test in virtual time, with a control plane that has the default leases. Time advances only
// while all goroutines are blocked, so the test can use Go handlers and files, but no processes or sockets.
func virtually(t *testing.T, test func(*testing.T, *fabric)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { pass(2 * time.Minute) }) // abandoned claims and protoactor's dead-letter throttle outlive the control plane
		f := openFabric(t, actors.Config{})
		f.virtual, f.patience = true, 30*time.Minute
		f.startControl()
		go func() {
			for retry.Sleep(t.Context(), time.Second) == nil {
				f.do(func() { f.check.Busy(time.Now(), idleLimit, f.ready) })
			}
		}()
		test(t, f)
	})
}

// pass lets virtual time pass, and then waits until every goroutine is blocked.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// ready reports whether a worker has no excuse for a free slot.
func (f *fabric) ready(w entropy.WorkerID) bool {
	l := f.links[w]
	l.node.fetches.mu.Lock()
	defer l.node.fetches.mu.Unlock()
	transfers := len(l.node.fetches.active) > 0 || len(l.node.out.list()) > l.node.conf.Slots
	return f.sys != nil && !l.down && !l.node.drained.Load() && !transfers && time.Since(l.disturbed) > recovery
}

// checked wraps a handler, so that the invariants cover its runs.
func (f *fabric) checked(conf *Config, h Handler) Handler {
	return func(ctx context.Context, r *Run) (any, error) {
		over := false
		defer f.do(func() { over, f.byID[r.AssignmentID].endedAt = true, time.Now() })
		f.do(func() {
			f.byID[r.AssignmentID].runs++
			a := &jobs.Assignment{JobID: r.JobID, AssignmentID: r.AssignmentID, Attempt: r.Attempt, Spec: f.check.Job(r.JobID).Spec}
			f.check.Started(&invariant.Run{Assignment: a, Worker: conf.Name, Over: func() bool { return over }, Suspended: func() bool { return false }}, conf.Slots)
		})
		return h(ctx, r)
	}
}

// sleepers has the handler of the jobs that [sleep] describes.
var sleepers = map[string]Handler{"sleep": func(ctx context.Context, r *Run) (any, error) {
	var d time.Duration
	if err := json.Unmarshal(r.Payload, &d); err != nil {
		return nil, err
	}
	if out := r.Env["PRINT"]; out != "" {
		defer fmt.Fprint(r.Stdout(), out)
	}
	if r.Env["COPY"] != "" {
		dir, err := r.ArtifactDir()
		if err := errors.Join(err, os.CopyFS(dir, os.DirFS(r.InputDir()))); err != nil {
			return nil, err
		}
		f, err := os.OpenFile(dir+"/in", os.O_WRONLY|os.O_APPEND, 0)
		if _, failed := fmt.Fprint(f, r.AssignmentID); errors.Join(err, failed, f.Close()) != nil {
			return nil, errors.New("cannot write the artifact")
		}
	}
	return r.AssignmentID, retry.Sleep(ctx, d)
}}

// sleep returns a job that takes d, prints its variable PRINT, and returns the ID of its assignment.
func sleep(d time.Duration) entropy.JobSpec {
	return entropy.JobSpec{Handler: "sleep", Payload: fmt.Append(nil, int64(d))}
}

// withFiles gives a [sleep] job an input of its own, which it returns as an artifact with its assignment's ID appended.
func (f *fabric) withFiles(spec entropy.JobSpec, size int) entropy.JobSpec {
	content := append(make([]byte, size), entropy.NewID()...)
	spec.Inputs = []entropy.Input{{Path: "in", SHA256: f.putBlob(content), Size: int64(len(content))}}
	spec.Env = map[string]string{"COPY": "yes"}
	return spec
}

// startSleeper starts a worker for [sleep] jobs, and lets it register.
func (f *fabric) startSleeper(name entropy.WorkerID, slots int) *running {
	n := f.startNode(Config{Name: name, Slots: slots, Handlers: sleepers})
	pass(0)
	return n
}

// crash stops a worker as a kill would: the control plane hears nothing, and the spool stays as it was.
func (f *fabric) crash(n *running) {
	dir, frozen := n.conf.DataDir+"/handlers", n.conf.DataDir+"/frozen"
	pass(0)
	n.link.cut()
	f.must(errors.Join(os.CopyFS(frozen, os.DirFS(dir)), n.stop(), os.RemoveAll(dir), os.Rename(frozen, dir)))
	n.link.heal()
}

// reboot starts a stopped worker again, with a new boot ID.
func (f *fabric) reboot(n *running) *running {
	conf := n.given
	conf.bootID = entropy.NewID()
	return f.startNode(conf)
}

// wantRanOnce checks that each job succeeds by its first assignment, with no loss or failure counted.
func (f *fabric) wantRanOnce(t *testing.T, as ...*attempt) {
	t.Helper()
	for _, a := range as {
		j := f.awaitState(t, a, entropy.Succeeded)
		f.awaitDone(t, a)
		f.do(func() {
			if a.runs != 1 || a.next.runs != 0 || a.verdict != jobs.VerdictAccepted || j.Attempt != 1 || j.Losses+j.Failures != 0 {
				t.Errorf("%s: %d runs, verdict %q, attempts %+v", j.ID, a.runs, a.verdict, j.Attempts)
			}
		})
	}
}
