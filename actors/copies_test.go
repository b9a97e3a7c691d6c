package actors_test

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// copyKinds holds functions that make a worker's registration look as if it came from a copy of the machine.
var copyKinds = map[string]func(*jobs.Registration){
	"another host name": func(r *jobs.Registration) { r.BootID, r.Hostname = "boot-x", "copy" },
	"another MAC":       func(r *jobs.Registration) { r.BootID, r.Origin.MAC = "boot-x", "02:00:00:00:00:02" },
	"copied files":      func(r *jobs.Registration) { r.BootID, r.Origin.Inode = "boot-x", "8" },
	"the same kernel":   func(r *jobs.Registration) { r.Origin.Inode = "8" },
	"another mount":     func(r *jobs.Registration) { r.Origin.Device = "2" },
}

// asReboot makes a registration look as if it came from the rebooted machine, or from an exact disk image of it.
func asReboot(r *jobs.Registration) { r.BootID, r.Origin.Device = "boot-x", "2" }

// exclusiveSpecs are the jobs that must not run twice.
var exclusiveSpecs = map[string]entropy.JobSpec{
	"key":      {ConcurrencyKey: "db", Disconnect: entropy.Disconnect{Worker: jobs.DisconnectStop}},
	"stop":     {Disconnect: entropy.Disconnect{Worker: jobs.DisconnectStop}},
	"no-retry": {Retry: entropy.RetryPolicy{NoRetry: true}},
}

// withOriginal runs f with a worker that runs one job.
func withOriginal(t *testing.T, name string, spec entropy.JobSpec, f func(l *lab, w *node, id entropy.JobID)) {
	t.Run(name, func(t *testing.T) {
		inLabWith(t, func(l *lab) { l.log = io.Discard }, func(l *lab) {
			id := l.submit(spec)
			w := l.worker("w1")
			w.reg.Origin = jobs.WorkerOrigin{Directory: "/var/lib/w", Device: "1", Inode: "7", MAC: "02:00:00:00:00:01"}
			w.register()
			w.run()
			w.beat()
			l.pass(time.Second)
			f(l, w, id)
		})
	})
}

// changed returns a copy of the worker n that has the same key but none of its jobs. The change function edits the
// copy's registration.
func (n *node) changed(change func(*jobs.Registration)) *node {
	c := &node{l: n.l, ctx: n.ctx, reg: n.reg}
	change(&c.reg)
	return c
}

// refused checks that a registration fails with the given code and a hint.
func (n *node) refused(code entropy.Code) {
	n.l.t.Helper()
	n.reg.Nonce, n.reg.Inventory = entropy.NewID(), n.held
	_, err := n.l.sys.Register(n.ctx, n.reg)
	if entropy.ErrorCode(err) != code || !strings.Contains(err.Error(), "entropy worker reset-identity --data /var/lib/w") {
		n.l.t.Fatalf("registration: %v, want %s", err, code)
	}
}

func (l *lab) wantCopies(n int) {
	l.t.Helper()
	workers, err := l.sys.Workers(context.Background())
	if err != nil || len(workers[0].Copies) != n {
		l.t.Fatalf("workers: %+v, %v; want %d copies", workers, err, n)
	}
}

// proves L-5: a live worker keeps its name and its job, even if a copy of its machine contacts the restarted control plane first.
func TestCopyCallsFirst(t *testing.T) {
	for kind, change := range copyKinds {
		withOriginal(t, kind, entropy.JobSpec{}, func(l *lab, w *node, id entropy.JobID) {
			c := w.changed(change)
			c.refused(entropy.CodeConflict)
			l.crash()
			c.refused(entropy.CodeUnavailable)
			l.pass(12 * time.Second)
			c.refused(entropy.CodeUnavailable)
			w.live(30 * time.Second)
			c.refused(entropy.CodeConflict)
			if j := l.want(id, entropy.Running); j.Attempt != 1 {
				l.t.Errorf("attempts: %+v", j.Attempts)
			}
			l.wantCopies(1)

			c.ctx = core.WithPrincipal(context.Background(), core.Principal{Role: core.RoleWorker, Name: "w2"})
			c.register()
			l.wantCopies(0)
		})
	}
}

// proves L-5: a worker that moves to another host gets its name once the lease has expired. If the original host is
// still alive, it takes the name back.
func TestOriginalTakesItsNameBack(t *testing.T) {
	for kind, change := range copyKinds {
		withOriginal(t, kind, entropy.JobSpec{}, func(l *lab, w *node, _ entropy.JobID) {
			l.pass(15 * time.Second)
			c := w.changed(change)
			c.register()
			l.crash()
			c.beat()
			w.register()
			c.refused(entropy.CodeConflict)
			w.beat()
		})
	}
}

// proves H-9, J-11, L-5: a copy of a worker that looks like a reboot does not end a job that must not run twice.
func TestExactImageSparesExclusiveJobs(t *testing.T) {
	for name, spec := range exclusiveSpecs {
		withOriginal(t, name, spec, func(l *lab, w *node, id entropy.JobID) {
			l.crash()
			c := w.changed(asReboot)
			c.register()
			c.register() // its agent restarts
			l.pass(10 * time.Second)
			l.want(id, entropy.Running)
			if r := w.register(); r.Held[0].Verdict != jobs.VerdictKeep {
				l.t.Errorf("the original is told %+v", r.Held)
			}
			w.live(30 * time.Second)
			c.refused(entropy.CodeConflict)
			l.want(id, entropy.Running)
		})
	}
}

// proves H-13, L-5: after a power cut, the attempt of a job that must not run twice ends when its lease expires, and
// uses no retry budget.
func TestRebootEndsExclusiveJobsWithTheirLease(t *testing.T) {
	for name, spec := range exclusiveSpecs {
		withOriginal(t, name, spec, func(l *lab, w *node, id entropy.JobID) {
			l.crash()
			rebooted := w.changed(asReboot)
			rebooted.register()
			l.want(id, entropy.Running)
			rebooted.live(25 * time.Second)
			j := l.job(id)
			if j.Lease != nil || !strings.Contains(j.Attempts[0].Message, "rebooted") || j.Losses != 0 || j.State.Terminal() != spec.Retry.NoRetry {
				l.t.Errorf("job is %s with %d losses: %+v", j.State, j.Losses, j.Attempts)
			}
		})
	}
}

// proves L-5: a reboot frees an ordinary job after one missed heartbeat, or at once after a power cut.
func TestRebootFreesOrdinaryJobs(t *testing.T) {
	withOriginal(t, "host", entropy.JobSpec{}, func(l *lab, w *node, id entropy.JobID) {
		rebooted := w.changed(asReboot)
		rebooted.refused(entropy.CodeConflict)
		l.wantCopies(0)
		l.pass(5*time.Second + time.Millisecond)
		rebooted.register()
		l.want(id, entropy.Retrying)
	})
	withOriginal(t, "power cut", entropy.JobSpec{}, func(l *lab, w *node, id entropy.JobID) {
		l.crash()
		w.changed(asReboot).register()
		l.want(id, entropy.Retrying)
	})
}

// proves L-5: when the worker inside the control plane's process registers after a reboot, its old attempts end at
// once, because it cannot be a clone.
func TestLocalRebootIsCertain(t *testing.T) {
	withOriginal(t, "renamed", exclusiveSpecs["key"], func(l *lab, w *node, id entropy.JobID) {
		l.crash()
		r := w.changed(copyKinds["another host name"]).reg
		r.Nonce = entropy.NewID()
		if _, err := l.sys.RegisterLocal(w.ctx, r); err != nil {
			l.t.Fatal(err)
		}
		l.want(id, entropy.Retrying)
	})
}

// proves L-5: once an exact disk image of a worker has been seen running alongside its original, it cannot take over
// during a short silence or a clean restart of the original.
func TestKnownCopyWaitsForTheLease(t *testing.T) {
	withOriginal(t, "exact image", entropy.JobSpec{}, func(l *lab, w *node, _ entropy.JobID) {
		c := w.changed(asReboot)
		c.refused(entropy.CodeConflict)
		l.pass(time.Second)
		w.beat()
		l.wantCopies(1)
		l.pass(10 * time.Second)
		c.refused(entropy.CodeUnavailable)
		w.complete(w.held[0], jobs.OutcomeSucceeded)
		if err := l.sys.Leave(w.ctx, jobs.LeaveRequest{Incarnation: w.incarnation, Final: true}); err != nil {
			l.t.Fatal(err)
		}
		c.refused(entropy.CodeUnavailable)
		l.pass(16 * time.Second)
		c.register()
	})
}
