package worker

import (
	"context"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// awaitSupervisor blocks while an outdated supervisor still runs jobs, and reports whether the session may claim more.
// After replacing the supervisor it ends the session, so that the worker registers its new level.
func (s *session) awaitSupervisor(ctx context.Context) bool {
	r := s.n.exec
	if r == nil {
		return true
	}
	if !s.n.toldOutdated.Load() {
		if int64(s.n.level()) != s.n.toldLevel.Load() { // the supervisor has exited, and was replaced
			s.end(errChanged)
			return false
		}
		return !r.earlier() || !s.renewSupervisor(ctx)
	}
	s.n.log.Warn("the worker accepts no new jobs until its running jobs finish: " +
		"their supervisor is from an earlier release, or was started with other --run-as settings, umask or limits")
	for !r.replaceOutdated(ctx) && (r.outdated() || s.n.renewal.pauses(time.Now())) {
		if retry.Sleep(ctx, time.Second) != nil { // poll until the supervisor's last job ends
			return false
		}
	}
	s.n.renewal.reset()
	s.end(errChanged)
	return false
}

// renewSupervisor replaces a supervisor of an earlier release if the worker is idle, or else begins a pause if one is
// due. It reports whether it has ended the session for either. The function is called between two claims, so no
// assignment is about to start.
func (s *session) renewSupervisor(ctx context.Context) bool {
	r := s.n.exec
	if s.n.slots.used() == 0 && r.replaceOutdated(ctx) {
		s.n.renewal.reset()
	} else if !s.n.renewal.begin(s.n.slots.runningOn(r), time.Now()) {
		return false
	}
	s.end(errChanged)
	return true
}

// The bounds on the limit of a pause in claiming jobs. A longer one costs too much to begin unasked.
const (
	leastPause   = time.Minute
	longestPause = 24 * time.Hour
)

// renewal decides when a worker that is never idle pauses, so that it can replace a supervisor of an earlier release. It
// first watches the running jobs until all have ended, and then pauses for at most twice the time that this took. So a job
// that never ends cannot keep the other slots empty. It is safe for concurrent use.
type renewal struct {
	mu      sync.Mutex
	watched map[entropy.AssignmentID]entropy.JobID
	since   time.Time
	until   time.Time // the end of the pause
}

// begin starts a pause if none of the watched jobs is among the running ones, and reports whether it did.
func (r *renewal) begin(running map[entropy.AssignmentID]entropy.JobID, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.watched) == 0 {
		r.watched, r.since = running, now
		return false
	}
	for id := range r.watched {
		if running[id] != "" {
			return false
		}
	}
	pause := max(2*now.Sub(r.since), leastPause)
	if pause > longestPause {
		r.watched, r.since = running, now
		return false
	}
	r.until = now.Add(pause)
	return true
}

func (r *renewal) pauses(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return now.Before(r.until)
}

func (r *renewal) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.watched, r.until = nil, time.Time{}
}

// earlier reports whether the supervisor is of another release. It still gets the jobs of its level.
func (r *remote) earlier() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.client == nil {
		return false
	}
	h := r.client.Hello()
	return h.PID != r.spawned && (h.Level != core.Level || h.Version != r.conf.Version)
}

// outdated reports whether the supervisor would run new jobs wrongly: because its release is too
// old, under the worker's account although they should have another, or with the umask
// or limits of an earlier agent.
func (r *remote) outdated() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.client == nil {
		return false // not connected; the next job start reports the error
	}
	h := r.client.Hello()
	return h.Level < core.OldestLevel || !r.supportsAccounts(&h) || r.takeover != nil && r.takeover.Impossible
}

// supportsAccounts reports whether a supervisor can run jobs under the configured accounts.
func (r *remote) supportsAccounts(h *supervisor.Hello) bool {
	return r.accounts.who == RunAsWorker || h.Jobs == r.jobs
}

// replaceOutdated replaces an outdated or earlier supervisor if it is idle, and reports whether the
// supervisor is now up to date.
func (r *remote) replaceOutdated(ctx context.Context) bool {
	c, err := r.connected(ctx)
	if err == nil && (r.outdated() || r.earlier()) && c.Shutdown(ctx) == nil { // Shutdown fails while jobs are running
		_, err = r.connected(ctx)
	}
	return err == nil && !r.outdated() && !r.earlier()
}
