package sim

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/invariant"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// checker extends the shared invariant checker with observations that only the simulator has: the exact time of each
// decision, and the control plane's internal state.
type checker struct {
	*invariant.Checker
	w         *world
	times     []*jobTimes                             // by the index of the job
	renewedAt map[*invariant.Assignment]time.Duration // the value of listened() at each lease's last renewal
	beats     map[entropy.WorkerID]lastBeat
	startedAt time.Duration // when the control plane last started

	listenSum  time.Duration // listening time: how long the control plane has been able to receive messages
	listenFrom time.Duration
	hears      bool
}

// jobTimes are the virtual times against which a job's waits are checked.
type jobTimes struct {
	eventAt     time.Duration // time of the newest event
	stuckSince  time.Duration // since when it has been able to progress but has not; 0 if not stuck
	backoff     time.Duration // required delay, counted from backoffFrom
	backoffFrom time.Duration
	queuedFrom  time.Duration
}

// lastBeat is the newest heartbeat from a worker that one control plane process applied.
type lastBeat struct {
	of               *control
	incarnation, seq uint64
	promised         time.Duration // when the renewed leases begin according to the reply, as a value of checker.listened
}

func newChecker(w *world) *checker {
	k := &checker{w: w, renewedAt: make(map[*invariant.Assignment]time.Duration),
		beats: make(map[entropy.WorkerID]lastBeat)}
	k.Checker = invariant.New(invariant.Config{
		Fail:           w.fail,
		Failed:         func() bool { return w.broken != nil },
		Reached:        func(state string) { w.tally[Hard(state)]++ },
		BeforeJobEvent: k.beforeJobEvent,
		AfterOtherEvent: func(at invariant.Place, eventType string) {
			w.note("  %d %s v%d %s", at.Seq, at.Entity, at.Version, eventType)
		},
		Labels:     w.labels,
		RetryLimit: func() int { return w.shape.maxRetrying },
	})
	return k
}

func (w *world) labels(id entropy.WorkerID) (map[string]string, bool) {
	for _, wk := range w.workers {
		if wk.id == id {
			return wk.labels, true
		}
	}
	return nil, false
}

func (k *checker) timesOf(j *invariant.Job) *jobTimes {
	for len(k.times) <= j.Index {
		k.times = append(k.times, new(jobTimes))
	}
	return k.times[j.Index]
}

// beforeJobEvent traces an event, records its time, and counts the hard-to-reach states that it shows.
func (k *checker) beforeJobEvent(at invariant.Place, j *invariant.Job, e jobs.JobEvent) {
	w, a := k.w, &e.Attrs
	if w.trace.on {
		w.note("  %d %s v%d %s %s %s%s", at.Seq, at.Entity, at.Version, e.Type, a.AssignmentID, a.Counted, a.Cause)
	}
	t := k.timesOf(j)
	t.eventAt, t.stuckSince = w.now, 0
	switch canceled := e.Type == entropy.JobCanceled; {
	case canceled && j.CancelAsked && a.Outcome == "":
		w.tally[CanceledByLease]++
	case canceled && j.CancelAsked:
		w.tally[CanceledRunning]++
	case (canceled || e.Type == entropy.JobFailed) && a.Reason == entropy.ReasonDependency:
		w.tally[DependencyFailed]++
	}
}

// starts checks the start of a run. A host that resumes from suspend cannot stop an expired run until a timer fires, so
// it counts as suspended until then.
func (k *checker) starts(wk *worker, a *jobs.Assignment, r *run) {
	k.Started(&invariant.Run{Assignment: a, Worker: entropy.WorkerID(wk.link.Name), Over: func() bool { return r.over },
		Suspended: func() bool { return k.w.now < wk.frozenUntil+2*firstTimer }}, wk.slots)
}

// granted checks that an acknowledged user request is in the journal.
func (k *checker) granted(j *invariant.Job, cmd jobs.JobCommand) {
	what := "a wish about " + string(j.ID)
	switch cmd.(type) {
	case jobs.Cancel:
		k.Promised("the cancellation of "+string(j.ID), j.CancelAsked || j.Ended == entropy.JobCanceled)
		k.Withdrawn(j)
	case jobs.Hold:
		k.Promised(what, j.Held || j.Ended != "")
		k.Withdrawn(j)
	case jobs.Unhold:
		k.Promised(what, !j.Held || j.Ended != "")
	}
}

// projected compares an entity's stored record with the state replayed from its events.
func (k *checker) projected(entity string, h *head) {
	switch kind, id := entropy.SplitEntity(entity); kind {
	case entropy.KindJob:
		k.sameJob("the record of "+entity, h.job, k.Job(entropy.JobID(id)).Fold)
	case core.KindWorker:
		fold := k.Worker(entropy.WorkerID(id)).Fold
		if fold.Version != h.worker.Version || fold.State != h.worker.State || fold.Incarnation != h.worker.Incarnation {
			k.w.fail(Determinism, "the record of %s is not the fold of its events", entity)
		}
	}
	if h.record != nil {
		k.Record(entity, h.record, h.spec)
	}
}

// sameJob compares a job's most important fields with the state replayed from the journal. Histories that serialize
// their records also compare those in full.
func (k *checker) sameJob(what string, got, want *entropy.Job) {
	same := got.Version == want.Version && got.State == want.State && got.Attempt == want.Attempt && got.Failures == want.Failures &&
		got.Losses == want.Losses && got.LastAcked == want.LastAcked && (got.Lease == nil) == (want.Lease == nil) &&
		got.Held == want.Held && got.Blocked == want.Blocked && got.CancelRequested == want.CancelRequested &&
		got.PreemptRequested == want.PreemptRequested && len(got.Attempts) == len(want.Attempts)
	if !same {
		k.w.fail(Determinism, "%s is version %d (%s), the journal folds to version %d (%s)", what, got.Version, got.State, want.Version, want.State)
	}
}

// recovered checks that a restart recovered every job's state.
func (k *checker) recovered(c *control) {
	k.startedAt = k.w.now
	for _, j := range k.Jobs() {
		if !j.Submitted {
			continue
		}
		a := c.jobs[j.ID]
		if a == nil || a.job.Version < j.Version {
			k.w.fail(Durability, "a restart has lost events of %s", j.ID)
			return
		}
		k.sameJob("after a restart "+string(j.ID), a.job, j.Fold)
	}
}

// beat checks that heartbeats are applied in increasing order.
func (k *checker) beat(s *session, h *jobs.Heartbeat) {
	last, incarnation := k.beats[s.id], k.Worker(s.id).Incarnation
	if last.of != s.c {
		last = lastBeat{}
	}
	if h.Incarnation != incarnation || h.Incarnation < last.incarnation || h.Incarnation == last.incarnation && h.Seq <= last.seq {
		k.w.fail(HeartbeatOrder, "%s: heartbeat (%d, %d) was applied after (%d, %d); the incarnation is %d",
			s.id, h.Incarnation, h.Seq, last.incarnation, last.seq, incarnation)
	}
	k.beats[s.id] = lastBeat{s.c, h.Incarnation, h.Seq, k.listened() - s.overlooked()}
}

// listens records whether the control plane can receive messages from now on.
func (k *checker) listens(hears bool) {
	k.listenSum, k.listenFrom, k.hears = k.listened(), k.w.now, hears
}

// listened returns the total time for which the control plane could receive messages.
func (k *checker) listened() time.Duration {
	if !k.hears {
		return k.listenSum
	}
	return k.listenSum + k.w.now - k.listenFrom
}

// renewed records that a worker's message renewed a lease. The argument at is the value of k.listened() when the
// message arrived.
func (k *checker) renewed(by entropy.WorkerID, h entropy.Held, at time.Duration) {
	m := k.Assignment(h.JobID, h.AssignmentID)
	if m == nil {
		return
	}
	if m.Worker != by {
		k.w.fail(Authority, "%s renewed the lease %s of %s, which is %s's", by, h.AssignmentID, h.JobID, m.Worker)
	}
	k.renewedAt[m] = at
}
