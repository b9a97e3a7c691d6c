package actors

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/actors/internal/failures"
	"github.com/entropy-fabric/entropy/actors/scheduler"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// tally counts the jobs by state, except unfinished named actors, and the events committed since startup. It is safe for concurrent use.
type tally struct {
	mu     sync.Mutex
	states map[entropy.State]int64
	events map[string]uint64
	late   uint64 // completions accepted after their lease had ended

	backlog atomic.Bool // more than longQueue jobs are pending
}

// counted lists the event types whose counters exist from startup, because an alert rule cannot compare against a
// missing time series.
var counted = append(slices.Clone(jobs.JobEventTypes), jobs.WorkerWentLost,
	jobs.WorkerWasQuarantined, jobs.WorkerRestricted, jobs.WorkerUnrestricted,
	actions.ActionRequestedType, actions.ActionSucceededType, actions.ActionFailedType)

// longQueue is the queue length above which the actors of new jobs are evicted immediately.
const longQueue = 20_000

func newTally(states map[entropy.State]int64) *tally {
	return &tally{states: states, events: make(map[string]uint64)}
}

func (t *tally) addAll(batch []core.Change) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range batch {
		t.add(&batch[i])
	}
	t.backlog.Store(t.states[entropy.Pending] > longQueue)
}

func (t *tally) add(ch *core.Change) {
	for i := range ch.Events {
		t.events[ch.Events[i].Type]++
	}
	j, ok := ch.State.(*entropy.Job)
	if !ok {
		return
	}
	b, known := ch.Before.(*entropy.Job)
	if known && b.State != "" && !b.LiveActor() {
		t.states[b.State]--
	}
	if !j.LiveActor() {
		t.states[j.State]++
	}
	if j.State == entropy.Succeeded && (!known || b.State != j.State) {
		if a := j.LastAttempt(); a != nil && a.Late {
			t.late++
		}
	}
}

// anyLeased reports whether a job has a lease.
func (t *tally) anyLeased() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.states[entropy.Assigned]+t.states[entropy.Running] > 0
}

// Removed tells the system that a prune has removed files and finished jobs, with the number of jobs in each state. The
// system then updates the tenants' storage use.
func (s *System) Removed(jobs map[entropy.State]int64) {
	s.disk.Invalidate()
	s.tally.mu.Lock()
	defer s.tally.mu.Unlock()
	for state, n := range jobs {
		s.tally.states[state] -= n
	}
}

// onCommit is the journal's tap: the committer calls it with every committed batch, in order. It must not block,
// except at startup, when it waits until the actors that it notifies exist.
func (s *System) onCommit(batch []core.Change) {
	<-s.spawned
	var plan scheduler.Commit
	var waking []wakeItem
	var deps graphNews
	var news treeNews
	var acts []*actions.Action
	needsMembers := false // an array may need more members
	s.tally.addAll(batch)
	for i := range batch {
		var j *entropy.Job
		switch state := batch[i].State.(type) {
		case *entropy.Job:
			j = state
		case *jobs.Worker:
			plan.Workers = append(plan.Workers, state)
			continue
		case *entropy.Policy:
			s.followPolicy(state)
			plan.Policy = state
			continue
		case *actions.Action:
			before, _ := batch[i].Before.(*actions.Action)
			s.actions.ActionChanged(before, state)
			s.disk.ActionChanged(before, state)
			s.turns.ActionChanged(state)
			acts = append(acts, state)
			continue
		case *jobs.Array:
			before, _ := batch[i].Before.(*jobs.Array)
			needsMembers = s.followArray(&deps, before, state) || needsMembers
			continue
		default:
			s.followDocument(state)
			continue
		}
		before, _ := batch[i].Before.(*entropy.Job)
		s.newMembers.changed(j, batch[i].Events)
		s.followJob(before, j)
		s.followTree(&news, before, j, batch[i].Events)
		s.noteLoss(before, j)
		needsMembers = s.lazyArrays.jobChanged(before, j) || needsMembers
		if scheduler.Concerns(before, j) {
			plan.Jobs = append(plan.Jobs, j)
		}
		if at := j.WakeAt(); !at.IsZero() || before != nil && before.State != "" && !before.WakeAt().IsZero() {
			waking = append(waking, wakeItem{j.ID, at})
		}
		s.followGraph(&deps, before, j)
		s.wakeWaiters(before, j)
	}
	if plan.Loans = s.checkTrees(&news); len(plan.Jobs)+len(plan.Workers)+len(plan.Loans) > 0 || plan.Policy != nil {
		s.scheduler.Tell(&plan)
	}
	if len(waking) > 0 {
		s.waker.Tell(&wakes{waking})
	}
	if len(deps.look)+len(deps.settled) > 0 {
		s.settler.Tell(&deps)
	}
	if needsMembers {
		s.feeder.Tell(feed{})
	}
	s.actions.Dispatch(acts, plan.Policy != nil)
	s.bell.Ring(bell.AnyEvent)
}

// followDocument updates the index that holds a committed document, if any.
func (s *System) followDocument(state any) {
	switch state := state.(type) {
	case *jobs.ActorKind:
		if s.kinds.KindChanged(state) {
			s.turns.KindChanged(state)
		}
	case *auth.Secret:
		s.turns.SecretChanged(state)
	case *entropy.DeadLetter:
		s.actions.LetterChanged(state)
	case *auth.Enrollment:
		s.machines.EnrollmentChanged(state)
	}
}

// followJob updates the counters and indexes after a job's change is committed.
func (s *System) followJob(before, j *entropy.Job) {
	s.jobs.Callers.JobChanged(j)
	s.kinds.JobChanged(j)
	s.retries.of(j).changed(before, j)
	s.gate.Queued.JobChanged(before, j)
	s.disk.JobChanged(before, j)
	s.refusals.changed(before, j)
	s.directories.Changed(before, j, s.cfg.Now)
	s.holders.Changed(before, j)
	s.lost.changed(before, j)
	s.held.Changed(before, j)
	s.members.changed(before, j)
	s.checkpoints.JobChanged(before, j)
	s.turns.JobChanged(before, j)
	s.judge(before, j)
	s.followLimits(before, j)
	s.failures.Changed(before, j)
}

// wakeWaiters wakes the calls that wait for a job, and watchFailures.
func (s *System) wakeWaiters(before, j *entropy.Job) {
	if j.State.Terminal() || recalled(before) || len(j.Edits) > 0 || j.State == entropy.Running && (before == nil || before.State != entropy.Running) {
		s.bell.Ring(bell.JobKey(j.ID))
	}
	if j.State.Terminal() {
		s.bell.Ring(bell.EndKey(j.ID))
	}
	if failures.Limited(j) && s.failuresDue(j.Spec.Array.Of) {
		retry.Wake(s.failed)
	}
}

// judge reports the outcome of an ended attempt to its workers' sessions, in case a worker is on probation after a
// quarantine. A success counts in the worker's favor, and a lost attempt against it. A job's own failure does not
// count.
func (s *System) judge(before, j *entropy.Job) {
	if before == nil || before.Lease == nil || j.Lease != nil {
		return
	}
	a := j.LastAttempt()
	if a == nil || len(a.Members) == 0 {
		s.judgeHost(j, before.Lease, a)
		return
	}
	for _, h := range a.PerHost() {
		if a.End == entropy.EndLost && h.End != entropy.EndLost {
			continue // this member ended only because another one was lost
		}
		h.Counted = a.Counted
		s.judgeHost(j, &jobs.Lease{AssignmentID: h.AssignmentID, WorkerID: h.WorkerID, GPUs: h.GPUs}, &h)
	}
}

// judgeHost is judge for one worker, the holder of the given lease.
func (s *System) judgeHost(j *entropy.Job, lease *jobs.Lease, a *entropy.Attempt) {
	w := lease.WorkerID
	switch {
	case j.State == entropy.Succeeded:
		s.registry.Judge(w, true, "")
	case a != nil && a.AssignmentID == lease.AssignmentID && a.Counted == jobs.CountLoss && !j.ActorHeld():
		s.registry.Judge(w, false, "job "+string(j.ID)+" was lost on it")
	}
}
