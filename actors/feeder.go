package actors

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/admission"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// feedBelow is the number of waiting members of a large array below which the feeder creates more.
const feedBelow = 2 * jobs.ArrayPiece

// lazyArrays tracks the large arrays whose members have not all been created yet. It is updated on each commit, and is
// safe for concurrent use.
type lazyArrays struct {
	mu     sync.Mutex
	arrays map[entropy.JobID]*lazyArray
}

type lazyArray struct {
	array     *jobs.Array
	waiting   int  // members that have been created, are unfinished and are not on a worker
	scheduled bool // the most recently changed member is waiting for its start time or a dependency
}

// state returns the state of the members that have not been created yet.
func (r *lazyArray) state() entropy.State {
	if r.scheduled {
		return entropy.Scheduled
	}
	return entropy.Pending
}

// arrayChanged records an array's new state, and reports whether to wake the feeder.
func (r *lazyArrays) arrayChanged(a *jobs.Array) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch known := r.arrays[a.ID]; {
	case a.Unmade() == 0:
		delete(r.arrays, a.ID)
		return false
	case known == nil:
		r.arrays[a.ID] = &lazyArray{array: a}
	default:
		known.array = a
	}
	return true
}

// jobChanged records a job's new state, and reports whether to wake the feeder.
func (r *lazyArrays) jobChanged(before, j *entropy.Job) bool {
	if j.Spec.Array == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	known := r.arrays[j.Spec.Array.Of]
	if known == nil {
		return false
	}
	if admission.Waits(j) {
		known.scheduled = j.State == entropy.Scheduled
	}
	switch {
	case admission.Waits(before) == admission.Waits(j):
		return false
	case admission.Waits(j):
		known.waiting++
		return false
	}
	known.waiting--
	return known.waiting < feedBelow
}

// all returns the arrays sorted by ID, so that runs are reproducible.
func (r *lazyArrays) all() (all []lazyArray) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(r.arrays)) {
		all = append(all, *r.arrays[id])
	}
	return all
}

// loadLazyArrays loads the arrays whose members have not all been created yet. The graph and the quotas must be loaded
// first.
func (s *System) loadLazyArrays(ctx context.Context) error {
	s.lazyArrays.arrays = make(map[entropy.JobID]*lazyArray)
	arrays, err := s.cfg.Journal.UnmadeArrays(ctx)
	for _, a := range arrays {
		t, err := s.cfg.Journal.Members(ctx, a.ID)
		if err != nil {
			return err
		}
		n := t.States
		s.lazyArrays.arrays[a.ID] = &lazyArray{array: a, scheduled: n[entropy.Scheduled] > 0,
			waiting: int(n[entropy.Scheduled] + n[entropy.Pending] + n[entropy.Lost] + n[entropy.Retrying])}
		s.graph.array(a.ID, a.Unmade())
		s.gate.Queued.ArrayChanged(nil, a)
	}
	return err
}

// followArray applies a committed change of an array, and reports whether to wake the feeder.
func (s *System) followArray(t *graphNews, before, a *jobs.Array) bool {
	s.gate.Queued.ArrayChanged(before, a)
	switch {
	case before == nil:
		s.graph.array(a.ID, a.Count)
	case a.Rest != nil && a.Rest.CanceledAt != nil:
		look, ended := s.graph.canceled(a.ID, before.Unmade())
		s.notifyDependents(t, look, ended)
	}
	return s.lazyArrays.arrayChanged(a)
}

// feeder is the only actor that changes arrays. It creates the members of large arrays as earlier ones start,
// and applies a [jobOperation] to the members that do not exist yet.
type feeder struct {
	s      *System
	paused bool // an append failed, and a retry timer is running
}

type (
	feed      struct{} // an array may need more members
	feedAgain struct{} // the pause is over
)

// Receive handles one message.
func (f *feeder) Receive(c *es.Context) {
	switch m := c.Message().(type) {
	case es.Started, feed:
		f.feedAll(c)
	case feedAgain:
		f.paused = false
		f.feedAll(c)
	case *arrayEdit:
		c.Reply(f.edit(context.Background(), m))
	case *jobOperation:
		c.Reply(nil, f.operateOnUnmade(c.Defer().Context(), m))
	}
}

// feedAll creates one batch of members for each array that needs more. Each commit wakes the feeder again.
func (f *feeder) feedAll(c *es.Context) {
	if f.paused {
		return
	}
	for _, r := range f.s.lazyArrays.all() {
		if r.waiting >= feedBelow {
			continue
		}
		if err := f.makePiece(context.Background(), r.array); err != nil && !f.paused {
			f.s.cfg.Logger.Warn("cannot create the next members of an array; retrying later", "array", r.array.ID, "error", err)
			f.paused = true
			c.After(rewake, feedAgain{})
		}
	}
}

// makePiece creates the next batch of members and removes them from the array's Rest, in one append.
func (f *feeder) makePiece(ctx context.Context, array *jobs.Array) error {
	members, left, err := array.NextPiece(jobs.ArrayPiece)
	if err != nil {
		return err
	}
	a := f.s.newAcceptance(&jobs.Group{Jobs: members}, nil, admission.Tickets{array.ID: admission.OfArray(array)})
	switch err := a.checkJobs(ctx); {
	case entropy.ErrorCode(err) == entropy.CodeConflict: // an older job has the ID of a member
		return f.operateOnUnmade(ctx, &jobOperation{id: array.ID, cmd: jobs.Cancel{Message: entropy.AsError(err).Message}})
	case err != nil:
		return err
	}
	if a.at, err = f.s.jobs.Standings(ctx, a.group.Upstream()); err != nil {
		return err
	}
	if err := a.addJobs(ctx); err != nil {
		return err
	}
	shorter, err := array.ChangeRest(left, f.s.cfg.Now())
	if err == nil {
		_, err = f.s.cfg.Journal.Append(ctx, append(a.changes, shorter)...)
	}
	return err
}

// operateOnUnmade applies an operation to the members that do not exist yet, unless it is a duplicate.
func (f *feeder) operateOnUnmade(ctx context.Context, o *jobOperation) error {
	s := f.s
	a, err := s.jobs.Array(ctx, o.id)
	if err != nil || a.Unmade() == 0 {
		return err
	}
	record, done, err := s.ops.Lookup(ctx, partOf(ctx, o.op, a.ID), o.verb, core.Entity(jobs.KindArray, string(a.ID)))
	if err != nil || done {
		return err
	}
	next, err := a.Rest.Decide(o.cmd, s.cfg.Now())
	if err != nil {
		return err
	}
	ch, err := a.ChangeRest(next, s.cfg.Now())
	if err == nil {
		ch.Operation = record
		_, err = s.cfg.Journal.Append(context.WithoutCancel(ctx), ch)
	}
	return err
}
