package actors

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// graphNews is a message to the settler. The look field lists the blocked jobs whose dependencies must be checked
// again, and the settled field the jobs that are no longer blocked.
type graphNews struct{ look, settled []entropy.JobID }

// settleTick is the timer message that rechecks the jobs that were notified but are still blocked.
type settleTick struct{}

const (
	// settleWindow limits the number of outstanding notifications, because each keeps a job actor in memory
	// until its append completes.
	settleWindow = 512
	// settleBatch is the number of jobs checked in one batch.
	settleBatch = 256
)

// settler is the actor that notifies blocked jobs of the outcome of their dependencies. The graph decides when to
// check a job, and the states are read from the journal. Terminal states never change, so an early check is
// merely incomplete, and another check follows it.
type settler struct {
	log       *slog.Logger
	now       func() time.Time
	graph     *graph
	standings func(ctx context.Context, ids []entropy.JobID) (map[entropy.JobID]jobs.Standing, error)
	settle    func(id entropy.JobID, s jobs.Settle)

	queue    []entropy.JobID // jobs to check, in order
	queued   map[entropy.JobID]bool
	notified map[entropy.JobID]time.Time // when each job was notified
	timer    *time.Timer
}

// Receive handles one message.
func (s *settler) Receive(c *es.Context) {
	switch m := c.Message().(type) {
	case es.Started: // also after a crash: rebuild all pending work from the graph
		s.queue, s.queued, s.notified = nil, make(map[entropy.JobID]bool), make(map[entropy.JobID]time.Time)
		s.push(s.graph.all())
	case *graphNews:
		for _, id := range m.settled {
			delete(s.notified, id)
		}
		s.push(m.look)
	case settleTick:
		s.timer = nil
		s.requeueStale()
	case es.Stopped:
		if s.timer != nil {
			s.timer.Stop()
		}
		return
	}
	s.pump()
	s.arm(c)
}

func (s *settler) push(ids []entropy.JobID) {
	for _, id := range ids {
		if _, told := s.notified[id]; !told && !s.queued[id] {
			s.queued[id] = true
			s.queue = append(s.queue, id)
		}
	}
}

// requeueStale requeues the jobs that were notified but are still blocked. The journal may have been full.
func (s *settler) requeueStale() {
	for _, id := range slices.Sorted(maps.Keys(s.notified)) { // sorted, so that runs are reproducible
		at := s.notified[id]
		_, waits := s.graph.after(id)
		if !waits || s.now().Sub(at) >= rewake {
			delete(s.notified, id)
		}
		if waits && s.now().Sub(at) >= rewake {
			s.push([]entropy.JobID{id})
		}
	}
}

// pump checks queued jobs until none is left or settleWindow notifications are outstanding.
func (s *settler) pump() {
	for len(s.queue) > 0 && len(s.notified) < settleWindow {
		n := min(len(s.queue), settleBatch)
		again, err := s.check(s.queue[:n])
		if err != nil {
			s.log.Error("cannot check job dependencies", "jobs", n, "error", err)
			return // arm schedules a retry
		}
		for _, id := range s.queue[:n] {
			delete(s.queued, id)
		}
		if s.queue = s.queue[n:]; len(s.queue) == 0 {
			s.queue = nil
		}
		s.push(again)
	}
}

// check notifies the jobs whose dependencies are all met or can no longer be met. It returns the jobs that must be
// checked again.
func (s *settler) check(ids []entropy.JobID) (again []entropy.JobID, err error) {
	after := make(map[entropy.JobID][]entropy.Dependency, len(ids))
	seen := make(map[entropy.JobID]bool)
	var up []entropy.JobID
	for _, id := range ids {
		deps, waits := s.graph.after(id)
		if !waits {
			continue
		}
		after[id] = deps
		for _, d := range deps {
			if !seen[d.Job] {
				seen[d.Job] = true
				up = append(up, d.Job)
			}
		}
	}
	at, err := s.standings(context.Background(), up)
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		deps, waits := after[id]
		if !waits {
			continue
		}
		if how := jobs.Settlement(deps, at); how.Open == 0 || how.Broken != "" {
			s.notified[id] = s.now()
			s.settle(id, how)
			continue
		}
		if s.graph.prune(id, at) {
			again = append(again, id)
		}
	}
	return again, nil
}

// arm keeps a retry timer running while any check or notification is outstanding.
func (s *settler) arm(c *es.Context) {
	if s.timer == nil && len(s.notified)+len(s.queue) > 0 {
		s.timer = c.After(rewake, settleTick{})
	}
}

// settle sends a job the outcome of its dependencies.
func (s *System) settle(id entropy.JobID, how jobs.Settle) {
	s.jobs.Tell(string(id), &job.Command{Cmd: how})
}

// loadGraph loads the dependency graph from the journal.
func (s *System) loadGraph(ctx context.Context) error {
	err := s.cfg.Journal.EachBlocked(ctx, func(j *entropy.Job) error {
		s.graph.wait(j.ID, j.Spec.After)
		return nil
	})
	if err != nil {
		return err
	}
	return s.cfg.Journal.EachOpenArray(ctx, func(id entropy.JobID, open int) error {
		s.graph.array(id, open)
		return nil
	})
}

// followGraph applies a job's committed change to the dependency graph. Calls must be in commit order.
func (s *System) followGraph(t *graphNews, before, j *entropy.Job) {
	was := before != nil && before.State != "" && before.Blocked
	switch {
	case j.Blocked && !was:
		s.graph.wait(j.ID, j.Spec.After)
		t.look = append(t.look, j.ID) // a dependency may already have ended
	case was && !j.Blocked:
		s.graph.settled(j.ID)
		t.settled = append(t.settled, j.ID)
	}
	if !j.State.Terminal() || before != nil && before.State.Terminal() { // only the transition to a terminal state counts
		return
	}
	look, array := s.graph.ended(j)
	s.notifyDependents(t, look, array)
}

// notifyDependents queues jobs for the settler, and wakes the calls that wait for an array that has ended.
func (s *System) notifyDependents(t *graphNews, look []entropy.JobID, array entropy.JobID) {
	t.look = append(t.look, look...)
	if array != "" {
		s.bell.Ring(bell.JobKey(array))
		s.bell.Ring(bell.EndKey(array))
	}
}
