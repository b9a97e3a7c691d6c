package worker

import (
	"context"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
)

// setupBeat is the heartbeat interval during a setup, so that the members of a job start close together.
const setupBeat = time.Second

// followSetups starts the commands of the multi-node members listed in proceed, which were waiting for the other
// members' setup. It also records whether any held assignment is still in its setup.
func (s *session) followSetups(ctx context.Context, held []entropy.Held, proceed []entropy.AssignmentID) {
	for _, h := range held {
		s.settingUp = s.settingUp || h.Phase == entropy.PhaseSetup || h.Phase == entropy.PhaseReady
		if h.Phase == entropy.PhaseReady && !s.reg.Samples { // an older control plane would never tell the member to proceed
			proceed = append(proceed, h.AssignmentID)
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
