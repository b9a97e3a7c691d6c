package actors

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
)

// savedLiveness caches the Liveness record that is on disk, and serializes writes to it.
type savedLiveness struct {
	writing chan struct{} // a semaphore of size one, held by the writer
	onDisk  atomic.Pointer[Liveness]
}

func newSavedLiveness(l Liveness) *savedLiveness {
	s := &savedLiveness{writing: make(chan struct{}, 1)}
	s.onDisk.Store(&l)
	return s
}

// seen returns the time of a worker's last heartbeat. Records written by earlier releases lack that time, so it falls
// back to when the record was saved.
func (l *Liveness) seen(w entropy.WorkerID) time.Time { return cmp.Or(l.Seen[w], l.SavedAt) }

// idleSaveInterval replaces saveInterval while no job has a lease, to spare flash storage.
const idleSaveInterval = 10 * time.Second

// livenessInterval returns how often the record is saved. An old record cannot end a lease early, because a restart
// sets the listening clock back with it. It could only prolong one, which matters only while there are leases.
func (s *System) livenessInterval() time.Duration {
	if s.tally.anyLeased() {
		return saveInterval
	}
	return idleSaveInterval
}

// maxAbsences is the number of control plane downtimes that are remembered.
const maxAbsences = 32

// absences returns the control plane's downtimes, including the one that ends now.
func absences(l *Liveness, now time.Time) []entropy.Absence {
	away := l.Away
	if !l.SavedAt.IsZero() && now.After(l.SavedAt) {
		now = now.UTC()
		away = append(slices.Clone(away), entropy.Absence{From: l.SavedAt, To: &now})
	}
	return away[max(0, len(away)-maxAbsences):]
}

// Absences returns the control plane's downtimes, oldest first. They are accurate to a few seconds.
func (s *System) Absences() []entropy.Absence { return s.away }

// unsavedSilence returns how much silence a restart could wrongly attribute to a worker that is heard now, given
// the saved record. Restarts do not add to it: each continues from the same record.
func (s *System) unsavedSilence(w entropy.WorkerID) time.Duration {
	l := s.saved.onDisk.Load()
	heard, ok := l.Heard[w]
	if !ok {
		return 0 // a restart assumes that an unlisted worker was just heard from
	}
	return max(0, l.Listening-heard-s.restartSlack())
}

// saveHeard returns once a restart would not overestimate the silence of a worker that was just heard from. A
// restart adds restartSlack to the saved time, so a worker that reports regularly never waits here. One that had
// been silent for longer at the last save waits for one write. The worker treats the reply as a renewal, and its
// leases must not expire here before they do on the worker (L-2, L-3).
func (s *System) saveHeard(ctx context.Context, w entropy.WorkerID) error {
	if s.unsavedSilence(w) == 0 {
		return nil
	}
	return s.saveLiveness(ctx, w)
}

// limitRenewal completes the reply to a heartbeat. While the disk is full, the leases of a worker that was silent
// at the last save cannot be renewed in full, but the reply must still be sent (H-3). It then shortens the
// renewal to the time that would be left after an immediate restart. Each later heartbeat does the same.
func (s *System) limitRenewal(ctx context.Context, w entropy.WorkerID, reply *entropy.HeartbeatReply) error {
	err := s.saveHeard(ctx, w)
	if entropy.ErrorCode(err) != entropy.CodeDiskFull {
		return err
	}
	reply.Deduct = entropy.Duration(s.unsavedSilence(w))
	return nil
}

// saveLiveness writes the workers' last heartbeat times. Writes are serialized. If the sake argument is a worker's ID,
// the write is skipped when an earlier one has covered that worker, because the whole fleet waits here after a network
// outage.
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
		return nil // there are no workers
	}
	l.Seen = make(map[entropy.WorkerID]time.Time, len(l.Heard))
	for id := range l.Heard {
		if w, _ := s.registry.Info(id); w.LastHeartbeat != nil {
			l.Seen[id] = w.LastHeartbeat.UTC().Truncate(time.Millisecond)
		} else if at := s.saved.onDisk.Load().seen(id); !at.IsZero() {
			l.Seen[id] = at
		}
	}
	if err := s.cfg.Journal.SaveLiveness(ctx, l); err != nil {
		return err
	}
	s.saved.onDisk.Store(&l)
	return nil
}
