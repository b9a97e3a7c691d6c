package actors

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
)

// savedLiveness is who was heard when, as it is on the disk.
type savedLiveness struct {
	writing chan struct{} // has room for one: who writes
	onDisk  atomic.Pointer[Liveness]
}

func newSavedLiveness(l Liveness) *savedLiveness {
	s := &savedLiveness{writing: make(chan struct{}, 1)}
	s.onDisk.Store(&l)
	return s
}

// maxAbsences is how many absences of the control plane are remembered.
const maxAbsences = 32

// absences returns when the control plane was away until it started now.
func absences(l *Liveness, now time.Time) []entropy.Absence {
	away := l.Away
	if !l.SavedAt.IsZero() && now.After(l.SavedAt) {
		now = now.UTC()
		away = append(slices.Clone(away), entropy.Absence{From: l.SavedAt, To: &now})
	}
	return away[max(0, len(away)-maxAbsences):]
}

// Absences returns when the control plane was away, the newest last, to the second or so.
func (s *System) Absences() []entropy.Absence { return s.away }

// unsavedSilence returns how much silence a restart could wrongly attribute to a worker that is heard now, given
// the saved record. Restarts do not add to it: each continues from the same record.
func (s *System) unsavedSilence(w entropy.WorkerID) time.Duration {
	l := s.saved.onDisk.Load()
	heard, ok := l.Heard[w]
	if !ok {
		return 0 // a restart takes it for heard just before
	}
	return max(0, l.Listening-heard-s.restartSlack())
}

// saveHeard returns once a restart would not overestimate the silence of a worker that was just heard. A restart
// adds restartSlack to the saved time, so a worker that reports regularly never waits here. One that had been
// silent for longer at the last save waits once: the answer renews its trust in its leases, and they must not end
// before that trust does (L-2, L-3).
func (s *System) saveHeard(ctx context.Context, w entropy.WorkerID) error {
	if s.unsavedSilence(w) == 0 {
		return nil
	}
	return s.saveLiveness(ctx, w)
}

// limitRenewal completes the answer to a heartbeat. While the disk is full, the answer cannot renew a whole lease
// of a worker that was silent at the last save, and must not be withheld either (H-3). It then reports how much of
// the lease would be left after an immediate restart. The next heartbeat renews as much again.
func (s *System) limitRenewal(ctx context.Context, w entropy.WorkerID, reply *entropy.HeartbeatReply) error {
	err := s.saveHeard(ctx, w)
	if entropy.ErrorCode(err) != entropy.CodeDiskFull {
		return err
	}
	reply.Deduct = entropy.Duration(s.unsavedSilence(w))
	return nil
}

// saveLiveness writes who was heard when, one writer after the other. A save for the sake
// of one worker is left out when an earlier writer has covered it: after a network outage a
// whole fleet waits here.
func (s *System) saveLiveness(ctx context.Context, sake entropy.WorkerID) error {
	if err := ctx.Err(); err != nil {
		return entropy.Errorf(entropy.CodeUnavailable, "the call was canceled: %v", err)
	}
	wait := s.host.Enter()
	select {
	case s.saved.writing <- struct{}{}:
	case <-ctx.Done():
		wait()
		return entropy.Errorf(entropy.CodeUnavailable, "the call was canceled: %v", ctx.Err())
	}
	wait()
	defer func() { <-s.saved.writing }()
	if sake != "" && s.unsavedSilence(sake) == 0 {
		return nil
	}
	l := Liveness{Listening: s.listening.Now(), Heard: s.registry.Heard(), Away: s.away, Extended: s.extensions.All()}
	if len(l.Heard) == 0 {
		return nil // nobody to lose
	}
	if err := s.cfg.Journal.SaveLiveness(ctx, l); err != nil {
		return err
	}
	s.saved.onDisk.Store(&l)
	return nil
}
