package supervisor

import (
	"context"
	"errors"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// run runs the job's setup. For a member of a multi-node job, it then waits until the other members have
// finished theirs. Otherwise this member's program could start early and time out while waiting for them.
func (s *setup) run(c *jobs.Completion, log *workspace.Log) (err error) {
	if s.place.plan.Setup == nil {
		return nil
	}
	began := boottime.Now()
	s.clock.setInSetup(true)
	defer func() {
		if s.took = boottime.Now() - began; err == nil { // a failed setup must not release the other members
			s.phase.Store(nil)
			s.clock.setInSetup(false)
		}
	}()
	if err := s.ensureBuilt(c, log); err != nil {
		return err
	}
	if err := s.activate(c, log); err != nil || !s.item.AwaitMembers {
		return err
	}
	s.phase.Store(new(jobs.PhaseReady))
	select {
	case <-s.proceed:
		return nil
	case <-s.stop.halted:
		return errors.New("stopped before it started")
	case <-s.e.closing:
		return errClosing
	}
}

// setupPhase returns the phase of a run whose command waits for a setup, or "".
func (e *Engine) setupPhase(id entropy.AssignmentID) jobs.Phase {
	if r, ok := e.runs.Load(id); ok {
		if phase := r.(*run).setup.phase.Load(); phase != nil {
			return *phase
		}
	}
	return ""
}

// Proceed starts the commands of members that are in [jobs.PhaseReady].
func (c *Client) Proceed(ctx context.Context, ids []entropy.AssignmentID) error {
	return c.call(ctx, opProceed, ids, nil)
}

func (e *Engine) proceed(ids []entropy.AssignmentID) (any, error) {
	for _, id := range ids {
		if r, ok := e.runs.Load(id); ok {
			retry.Wake(r.(*run).setup.proceed)
		}
	}
	return nil, nil
}
