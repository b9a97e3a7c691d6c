package actors

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/actors/scheduler"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// reaper propagates terminal states through job trees: it cancels the descendants of actors that were canceled or
// have failed, and wakes the sleeping parents of children that have ended. It checks an actor at startup and
// whenever the actor or a related job changes, so it needs no durable state.
type reaper struct {
	s    *System
	busy map[entropy.JobID]bool // actors that are being checked; the value is true if another check must follow
}

type (
	findSleepers    struct{}
	checkActors     []entropy.JobID
	checkedSleepers struct{ err error }
	checkedActor    struct {
		id  entropy.JobID
		err error
	}
)

// Receive handles one message.
func (r *reaper) Receive(c *es.Context) {
	switch m := c.Message().(type) {
	case es.Started:
		r.busy = map[entropy.JobID]bool{}
		r.check(c, r.s.trees.lenders())
		c.Go(r.wakeSleepers)
	case findSleepers:
		c.Go(r.wakeSleepers)
	case checkedSleepers:
		if m.err != nil && !r.s.closing.Load() {
			r.s.cfg.Logger.Warn("cannot check the sleeping actors; retrying later", "error", m.err)
			c.After(rewake, findSleepers{})
		}
	case checkActors:
		r.check(c, m)
	case checkedActor:
		again := r.busy[m.id]
		delete(r.busy, m.id)
		if m.err != nil && !r.s.closing.Load() {
			r.s.cfg.Logger.Warn("cannot wake an actor or cancel its descendants; retrying later", "job", m.id, "error", m.err)
			c.After(rewake, checkActors{m.id})
		} else if again {
			r.check(c, checkActors{m.id})
		}
	}
}

func (r *reaper) check(c *es.Context, ids []entropy.JobID) {
	for _, id := range ids {
		_, running := r.busy[id]
		if r.busy[id] = running; !running {
			c.Go(func() any { return checkedActor{id, r.s.checkActor(id)} })
		}
	}
}

// wakeSleepers wakes the actors whose children ended just before the control plane stopped.
func (r *reaper) wakeSleepers() any {
	var failed error
	for j, err := range pages.Jobs(context.Background(), r.s.cfg.Journal.Jobs, entropy.JobFilter{States: []entropy.State{entropy.Scheduled}, OmitEnv: true}) {
		if err == nil && j.Sleeping() {
			failed = cmp.Or(failed, r.s.wakeParent(j))
		}
		if err != nil || r.s.closing.Load() {
			return checkedSleepers{err}
		}
	}
	return checkedSleepers{failed}
}

// wakeParent wakes a sleeping actor if a child has ended.
func (s *System) wakeParent(j *entropy.Job) error {
	if j.Spec.Named != nil { // it gets a message instead
		return nil
	}
	ctx, stop := context.WithTimeout(context.Background(), replyTimeout)
	defer stop()
	seq, err := s.ends.Waking(ctx, j, *j.Actor.WakeAfter)
	if seq != 0 {
		_, err = s.jobs.Command(ctx, j.ID, &job.Command{Cmd: jobs.Wake{ChildEnded: seq}})
	}
	return err
}

// checkActor wakes an actor or cancels its descendants, if its state calls for that.
func (s *System) checkActor(id entropy.JobID) error {
	actor, err := s.cfg.Journal.Job(context.Background(), id)
	if entropy.ErrorCode(err) == entropy.CodeNotFound { // it was pruned, or lost in a repair
		return nil
	}
	if err == nil && actor.Sleeping() {
		return s.wakeParent(actor)
	}
	if err != nil || !actor.EndsDescendants() {
		return err
	}
	cancel := jobs.Cancel{Message: fmt.Sprintf("its ancestor %s was canceled", id), Principal: core.Entity(entropy.KindJob, string(id))}
	if actor.State == entropy.Failed {
		cancel.Message = fmt.Sprintf("its ancestor %s failed", id)
	}
	for ids := range slices.Chunk(s.trees.uncanceled(id), settleWindow) {
		if err := s.cancelAll(ids, cancel); err != nil {
			return err
		}
	}
	return nil
}

func (s *System) cancelAll(ids []entropy.JobID, cancel jobs.Cancel) (failed error) {
	ctx, stop := context.WithTimeout(context.Background(), replyTimeout)
	defer stop()
	questions := make([]es.Question, len(ids))
	for i, id := range ids {
		questions[i] = s.jobs.Ask(ctx, string(id), &job.Command{Cmd: cancel})
	}
	for i, q := range questions {
		_, err := jobdir.Await(ctx, q)
		if err != nil && s.trees.isUnfinished(ids[i]) {
			failed = err
		}
	}
	return failed
}

// isUnfinished reports whether a descendant has not ended.
func (t *trees) isUnfinished(id entropy.JobID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.lineage[id] != nil
}

// checkTrees asks the reaper to check the actor jobs that a commit affects. It returns, for the scheduler, the actor
// jobs that have started or stopped lending their slot to descendants.
func (s *System) checkTrees(news *treeNews) []scheduler.Loan {
	if ids := news.check; len(ids) > 0 {
		slices.Sort(ids)
		s.reaper.Tell(checkActors(slices.Compact(ids)))
	}
	return news.loans
}
