package journal

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// The helpers in this file build changes with the real state machines, as the actors do.

var epoch0 = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// spec returns the spec of a small, ordinary job.
func spec() entropy.JobSpec {
	return entropy.JobSpec{Name: "hash", Command: []string{"/usr/bin/sha256sum", "input.tar"}, Artifacts: []string{"*.sum"}}
}

// tracker holds one test job's current state, and builds the changes that advance it.
type tracker struct {
	job *entropy.Job
	now time.Time
}

func newTracker(id string) *tracker {
	return &tracker{job: &entropy.Job{ID: entropy.JobID(id)}, now: epoch0}
}

// change runs a command through the job's state machine and returns the change to append. It updates the tracker on the
// assumption that the append will succeed.
func (k *tracker) change(tb testing.TB, cmd jobs.JobCommand) core.Change {
	tb.Helper()
	k.now = k.now.Add(time.Millisecond)
	d, err := k.job.Decide(cmd, k.now)
	if err != nil {
		tb.Fatalf("decide %T: %v", cmd, err)
	}
	next, err := k.job.Next(d.Events)
	if err != nil {
		tb.Fatalf("apply %T: %v", cmd, err)
	}
	ch := core.Change{Entity: core.Entity(entropy.KindJob, string(k.job.ID)), Expected: k.job.Version, Before: k.job, State: next}
	for i := range d.Events {
		e, err := d.Events[i].Envelope()
		if err != nil {
			tb.Fatal(err)
		}
		ch.Events = append(ch.Events, e)
	}
	k.job = next
	return ch
}

func submitCmd(s entropy.JobSpec) jobs.Submit {
	h, err := s.SpecHash()
	if err != nil {
		panic(err)
	}
	return jobs.Submit{Spec: s, SpecHash: h, Principal: "admin:test"}
}

func (k *tracker) submit(tb testing.TB, s entropy.JobSpec) core.Change {
	return k.change(tb, submitCmd(s))
}

func (k *tracker) assign(tb testing.TB, worker string, claimSeq uint64) core.Change {
	return k.change(tb, jobs.Assign{AssignmentID: entropy.AssignmentID(entropy.NewID()), WorkerID: entropy.WorkerID(worker),
		Incarnation: 1, ClaimSeq: claimSeq, TTL: 15 * time.Second})
}

func (k *tracker) lease() jobs.Lease { return *k.job.Lease }

func (k *tracker) ack(tb testing.TB) core.Change {
	l := k.lease()
	return k.change(tb, jobs.Ack{AssignmentID: l.AssignmentID, WorkerID: l.WorkerID})
}

func (k *tracker) succeed(tb testing.TB) core.Change {
	l, code := k.lease(), 0
	return k.change(tb, jobs.Complete{WorkerID: l.WorkerID, Eligible: 3, JobID: k.job.ID,
		AssignmentID: l.AssignmentID, SpoolID: "spool-1", CompletionSeq: 1, Outcome: jobs.OutcomeSucceeded, ExitCode: &code,
		Artifacts: []entropy.Artifact{{Name: "out.sum", SHA256: submitCmd(spec()).SpecHash, Size: 65}},
		Usage:     &jobs.Usage{UserCPU: entropy.Duration(3 * time.Millisecond), MaxRSS: 4 << 20}})
}

func (k *tracker) lose(tb testing.TB) core.Change {
	return k.change(tb, jobs.EndLease{AssignmentID: k.lease().AssignmentID, Cause: jobs.CauseLeaseExpired, Eligible: 3})
}

func (k *tracker) reattach(tb testing.TB, l jobs.Lease) core.Change {
	return k.change(tb, jobs.Reattach{AssignmentID: l.AssignmentID, WorkerID: l.WorkerID, Incarnation: l.Incarnation, TTL: l.TTL.D()})
}

func (k *tracker) requeue(tb testing.TB) core.Change {
	k.now = k.job.RetryAt.Add(time.Millisecond)
	return k.change(tb, jobs.Wake{})
}

// register returns the change that registers a worker, and the resulting worker.
func register(tb testing.TB, id string) (core.Change, *jobs.Worker) {
	tb.Helper()
	w := &jobs.Worker{ID: entropy.WorkerID(id)}
	events, _, err := w.Register(jobs.Registration{Nonce: entropy.NewID(), KeyHash: "k", BootID: "b", SpoolID: "s", Slots: 4,
		Hostname: "host-" + id, Labels: map[string]string{"os": "linux"}, Handlers: []string{"noop"}, Resources: entropy.Resources{"cpu": 4 * entropy.Unit}}, epoch0)
	if err != nil {
		tb.Fatal(err)
	}
	return workerChange(tb, w, events)
}

func workerChange(tb testing.TB, w *jobs.Worker, events []jobs.WorkerEvent) (core.Change, *jobs.Worker) {
	tb.Helper()
	next := w.Clone()
	ch := core.Change{Entity: core.Entity(core.KindWorker, string(w.ID)), Expected: w.Version, Before: w, State: next}
	for i := range events {
		if err := next.Apply(events[i]); err != nil {
			tb.Fatal(err)
		}
		e, err := events[i].Envelope()
		if err != nil {
			tb.Fatal(err)
		}
		ch.Events = append(ch.Events, e)
	}
	return ch, next
}

// open opens a journal that is closed at the end of the test.
func open(tb testing.TB, cfg Config) *Journal {
	tb.Helper()
	if cfg.Path == "" {
		cfg.Path = filepath.Join(tb.TempDir(), "journal.db")
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	j, err := Open(context.Background(), cfg)
	if err != nil {
		tb.Fatalf("open: %v", err)
	}
	tb.Cleanup(func() {
		if err := j.Close(); err != nil {
			tb.Errorf("close: %v", err)
		}
	})
	return j
}

// must appends or fails the test.
func must(tb testing.TB, j *Journal, changes ...core.Change) entropy.Position {
	tb.Helper()
	p, err := j.Append(context.Background(), changes...)
	if err != nil {
		tb.Fatalf("append: %v", err)
	}
	return p
}

func wantCode(tb testing.TB, err error, code entropy.Code) {
	tb.Helper()
	if got := entropy.ErrorCode(err); got != code {
		tb.Fatalf("got %q (%v), want code %q", got, err, code)
	}
}

// runJob takes a job from submitted to succeeded, one append per event.
func runJob(tb testing.TB, j *Journal, id, worker string, claimSeq uint64) *tracker {
	tb.Helper()
	k := newTracker(id)
	must(tb, j, k.submit(tb, spec()))
	must(tb, j, k.assign(tb, worker, claimSeq))
	must(tb, j, k.ack(tb))
	must(tb, j, k.succeed(tb))
	return k
}

// allEvents reads the whole journal, page by page.
func allEvents(tb testing.TB, r interface {
	Events(context.Context, entropy.EventFilter) (entropy.EventPage, error)
}, limit int,
) []entropy.Event {
	tb.Helper()
	var all []entropy.Event
	f := entropy.EventFilter{Limit: limit}
	for {
		page, err := r.Events(context.Background(), f)
		if err != nil {
			tb.Fatal(err)
		}
		if len(page.Events) == 0 {
			return all
		}
		all = append(all, page.Events...)
		f.After = page.Next
	}
}

func name(format string, args ...any) string { return fmt.Sprintf(format, args...) }
