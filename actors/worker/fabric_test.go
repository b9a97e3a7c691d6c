package worker

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/internal/invariant"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// fabric is the real control plane on an in-memory journal. It checks the invariants on every event and every reply to a
// worker. Tests with Go handlers get one from [virtually], and tests with real processes from [newFabric].
type fabric struct {
	*link // the connection of the worker "w"

	t        *testing.T
	conf     actors.Config
	store    *memjournal.Store
	files    *memjournal.Files
	virtual  bool
	patience time.Duration // the timeout of await
	expiring atomic.Bool   // see newFabric

	mu       sync.Mutex     // also guards the links and attempts; never call the control plane while holding it
	changed  chan struct{}  // closed and replaced on every change
	sys      *actors.System // nil while the control plane is down
	check    *invariant.Checker
	exited   error          // why a worker gave up, which ends await
	reached  map[string]int // how often each rare state of package tally occurred
	links    map[entropy.WorkerID]*link
	upcoming map[entropy.JobID]*attempt // each job's next assignment
	byID     map[entropy.AssignmentID]*attempt
}

// attempt records what happened to one assignment of a job.
type attempt struct {
	job  entropy.JobID
	id   entropy.AssignmentID // "" until the job is assigned
	next *attempt             // the job's following assignment; nil until this one is made
	edit func(*jobs.Assignment)

	acked      bool
	runs       int       // calls of its Go handler
	endedAt    time.Time // when its Go handler returned
	lostAt     time.Time // when its lease was lost, if ever
	verdict    jobs.Verdict
	completion *jobs.Completion // the one that got the verdict
	completes  int              // how many of its completions reached the control plane
	refusal    *jobs.Refusal
	saved      []jobs.CheckpointPart // the manifests of its checkpoints, oldest first
	unsaved    []string              // why the worker refused checkpoints
}

// newFabric returns a control plane on the wall clock. So that no result depends on the machine's speed, its leases are
// long, and it offers no grants, which follow from measured run times. ACK timeouts run only once the worker registers
// again, which can leave an assignment that it never receives.
func newFabric(t *testing.T) *fabric {
	f := openFabric(t, actors.Config{LeaseTTL: time.Hour, Heartbeat: 50 * time.Millisecond})
	f.conf.Deaf = func() bool { return !f.expiring.Load() }
	f.patience, f.noGrants = await.Within(30*time.Second), true
	f.startControl()
	return f
}

// openFabric returns a fabric whose control plane has not started yet.
func openFabric(t *testing.T, conf actors.Config) *fabric {
	f := &fabric{t: t, conf: conf, store: memjournal.New(), files: memjournal.NewFiles(), changed: make(chan struct{}), reached: map[string]int{},
		links: map[entropy.WorkerID]*link{}, upcoming: map[entropy.JobID]*attempt{}, byID: map[entropy.AssignmentID]*attempt{}}
	broken := false
	f.check = invariant.New(invariant.Config{
		Fail: func(name, format string, args ...any) {
			if !broken {
				t.Errorf(name+": "+format, args...)
			}
			broken = true
		},
		Failed:          func() bool { return broken },
		Reached:         func(state string) { f.reached[state]++ },
		BeforeJobEvent:  f.record,
		AfterOtherEvent: func(invariant.Place, string) {},
		Labels:          func(w entropy.WorkerID) (map[string]string, bool) { return f.check.Worker(w).Fold.Labels, true },
		RetryLimit:      func() int { return 0 },
	})
	f.link = f.connect("w")
	t.Cleanup(f.stopControl)
	return f
}

// startControl starts the control plane from its journal.
func (f *fabric) startControl() {
	journal := memjournal.Open(f.store)
	journal.Tap(func(changes []core.Change) {
		f.do(func() {
			for _, ch := range changes {
				for _, e := range ch.Events {
					f.check.Event(e)
				}
			}
		})
	})
	if f.conf.Journal, f.conf.Checkpoints = journal, f.files; f.conf.Store == nil {
		f.conf.Store = f.files
	}
	sys, err := actors.Start(context.Background(), f.conf)
	f.must(err)
	f.do(func() { f.sys = sys })
}

// stopControl stops the control plane without telling the workers.
func (f *fabric) stopControl() {
	if sys := f.sys; sys != nil {
		f.do(func() { f.sys = nil })
		sys.Close()
	}
}

// record follows a job's attempts through its events.
func (f *fabric) record(_ invariant.Place, j *invariant.Job, e jobs.JobEvent) {
	f.t.Logf("%s %s %s %s %s %s", time.Now().Format("04:05.000"), e.Type, j.ID, e.Attrs.AssignmentID, e.Attrs.WorkerID, e.Attrs.Cause)
	switch id := e.Attrs.AssignmentID; e.Type {
	case entropy.JobAssigned:
		a := f.upcoming[j.ID]
		a.id, a.next = id, &attempt{job: j.ID}
		f.byID[id], f.upcoming[j.ID] = a, a.next
	case entropy.JobReleased:
		if a := f.byID[id]; !f.virtual && e.Attrs.Cause == jobs.CauseNoAck { // see newFabric; follow the next assignment instead
			f.upcoming[j.ID] = a
		}
	case jobs.JobStarted:
		f.byID[id].acked = true
	case entropy.JobLost:
		f.byID[id].lostAt = time.Now()
	}
}

func (f *fabric) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// do calls g with the lock held, and wakes await.
func (f *fabric) do(g func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	g()
	close(f.changed)
	f.changed = make(chan struct{})
}

// await blocks until ok returns true. It calls ok with the lock held, after every event and every call of a worker.
func (f *fabric) await(t testing.TB, what string, ok func() bool) {
	t.Helper()
	deadline := time.After(f.patience)
	for {
		f.mu.Lock()
		done, changed, exited := ok(), f.changed, f.exited
		f.mu.Unlock()
		if f.must(exited); done {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// awaitDone blocks until each attempt was refused, or its completion has a verdict.
func (f *fabric) awaitDone(t testing.TB, as ...*attempt) {
	t.Helper()
	f.await(t, "the jobs' completions", func() bool {
		return !slices.ContainsFunc(as, func(a *attempt) bool { return a.verdict == "" && a.refusal == nil })
	})
}

// awaitState blocks until an attempt's job is in the given state, and returns the job.
func (f *fabric) awaitState(t testing.TB, a *attempt, state entropy.State) (j *entropy.Job) {
	t.Helper()
	f.await(t, string(a.job)+" to be "+string(state), func() bool { j = f.job(a); return j.State == state })
	return j
}

// job returns the stored state of an attempt's job.
func (f *fabric) job(a *attempt) *entropy.Job {
	return f.store.State(core.Entity(entropy.KindJob, string(a.job))).(*entropy.Job)
}

// output returns an attempt's stored "stdout" or "stderr".
func (f *fabric) output(a *attempt, stream string) string {
	b, _, _ := f.files.ReadLog(a.id, stream, 0, math.MaxInt) // it never fails
	return string(b)
}

// submit submits a job, and returns its first attempt. Failures are retried only if the spec sets MaxAttempts.
func (f *fabric) submit(id string, spec entropy.JobSpec) *attempt {
	f.t.Helper()
	return f.submitEdited(id, spec, nil)
}

// submitEdited is like submit, but changes the first assignment on its way to the worker. This tests the worker with
// assignments that the scheduler makes only from outdated information.
func (f *fabric) submitEdited(id string, spec entropy.JobSpec, edit func(*jobs.Assignment)) *attempt {
	f.t.Helper()
	a := &attempt{job: entropy.JobID(id), edit: edit}
	f.do(func() { f.upcoming[a.job] = a })
	spec.Retry.MaxAttempts = cmp.Or(spec.Retry.MaxAttempts, 1)
	results, err := f.sys.Submit(f.t.Context(), []entropy.Submission{{ID: a.job, Spec: spec}})
	f.must(err)
	f.must(results[0].Err())
	return a
}

// cancel cancels an attempt's job.
func (f *fabric) cancel(a *attempt) {
	f.t.Helper()
	_, err := f.sys.Cancel(f.t.Context(), a.job, entropy.Operation{ID: entropy.NewID()})
	f.must(err)
}

// preempt stops an attempt's job, which then runs again.
func (f *fabric) preempt(a *attempt) {
	f.t.Helper()
	_, err := f.sys.Requeue(f.t.Context(), a.job, entropy.Operation{ID: entropy.NewID()})
	f.must(err)
}

// setWorker drains or resumes a worker.
func (f *fabric) setWorker(w entropy.WorkerID, mode entropy.WorkerMode) {
	f.t.Helper()
	_, err := f.sys.SetWorker(f.t.Context(), w, mode, entropy.Operation{ID: entropy.NewID()})
	f.must(err)
}

// putBlob stores an input, and returns its hash.
func (f *fabric) putBlob(content []byte) string {
	f.t.Helper()
	f.must(f.sys.PutBlob(f.t.Context(), digest(content), int64(len(content)), bytes.NewReader(content)))
	return digest(content)
}

func digest(b []byte) string {
	h := sha256.Sum256(b)
	return hex.EncodeToString(h[:])
}
