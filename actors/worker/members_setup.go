package worker

import (
	"context"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// shortBeat is the heartbeat interval while a job's setup command runs, or an upload holds a slot. The members of a
// multi-node job learn through heartbeats that all setups have finished, and so start at nearly the same time.
const shortBeat = time.Second

// followSetups lets members of multi-node jobs start their commands once all members have finished their setup. The
// proceed argument lists the members that may start. It also records whether any held assignment is still in its setup.
func (s *session) followSetups(ctx context.Context, held []entropy.Held, proceed []entropy.AssignmentID) {
	for _, h := range held {
		if h.Phase == jobs.PhaseSetup || h.Phase == jobs.PhaseReady {
			s.beatSoon = true
			s.n.slots.restartTerms(h.AssignmentID, boottime.Now())
		}
	}
	if len(proceed) == 0 || s.n.exec == nil {
		return
	}
	c, err := s.n.exec.connected(ctx)
	if err == nil {
		err = c.Proceed(ctx, proceed)
	}
	if err != nil {
		s.n.log.Warn("cannot start a member after its setup; retrying", slog.Any("error", err))
	}
}
