package actors

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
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

// livenessInterval returns how often the [Liveness] record is saved. A stale record cannot end a lease early, because
// the clock that measures leases is restored from the same record. It can only prolong a lease, so frequent saves
// matter only while some job has one.
func (s *System) livenessInterval() time.Duration {
	if s.tally.anyLeased() {
		return saveInterval
	}
	return idleSaveInterval
}

// maxAbsences is the number of control plane downtimes that are remembered.
const maxAbsences = 32

// absences returns the control plane's downtimes, including the one that ends now.
func absences(l *Liveness, now time.Time) []jobs.Absence {
	away := l.Away
	if !l.SavedAt.IsZero() && now.After(l.SavedAt) {
		now = now.UTC()
		away = append(slices.Clone(away), jobs.Absence{From: l.SavedAt, To: &now})
	}
	return away[max(0, len(away)-maxAbsences):]
}

// Absences returns the control plane's downtimes, oldest first. They are accurate to a few seconds.
func (s *System) Absences() []jobs.Absence { return s.away }

// unsavedSilence returns how long worker w would seem to have been silent if the control plane restarted now from the
// saved [Liveness] record. The caller has just heard from w, so any such silence would be wrong. Repeated restarts do
// not add to it, because each starts from the same record.
func (s *System) unsavedSilence(w entropy.WorkerID) time.Duration {
	l := s.saved.onDisk.Load()
	heard, ok := l.Heard[w]
	if !ok {
		return 0 // a restart assumes that an unlisted worker was just heard from
	}
	return max(0, l.Listening-heard-s.restartSlack())
}

// saveHeard is called before replying to a worker. It saves the [Liveness] record if a restart would otherwise count
// the worker as having been silent. The worker treats the reply as a lease renewal, and its leases must not expire on
// the control plane before they do on the worker (L-2, L-3). A worker that reports regularly needs no write, because a
// restart adds restartSlack to its saved heartbeat time.
func (s *System) saveHeard(ctx context.Context, w entropy.WorkerID) error {
	if s.unsavedSilence(w) == 0 {
		return nil
	}
	return s.saveLiveness(ctx, w)
}

// limitRenewal makes sure that a heartbeat reply promises no more lease time than a restart would honor. Normally
// saveHeard ensures that. While the disk is full it cannot write, but the reply must still be sent (H-3). limitRenewal
// then shortens the renewal to the time that would be left after an immediate restart, and does so again for each later
// heartbeat.
func (s *System) limitRenewal(ctx context.Context, w entropy.WorkerID, reply *jobs.HeartbeatReply) error {
	err := s.saveHeard(ctx, w)
	if entropy.ErrorCode(err) != entropy.CodeDiskFull {
		return err
	}
	reply.Deduct = entropy.Duration(s.unsavedSilence(w))
	return nil
}

// saveLiveness writes the workers' last heartbeat times. Writes are serialized. The sake argument is the worker that
// needs the write, or "" to write unconditionally. The write is skipped if another call has already saved that worker's
// heartbeat. Otherwise a fleet that returns from a network outage would cause one write per worker.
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
