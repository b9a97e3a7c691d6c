package worker

import (
	"context"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// labelSupervisor is a worker label whose value is "outdated" while the worker waits to replace its supervisor.
const labelSupervisor = "supervisor"

// awaitSupervisor blocks while an outdated supervisor still runs jobs, and reports whether the session may claim more.
// After replacing the supervisor it ends the session, so that the worker registers its new capabilities.
func (s *session) awaitSupervisor(ctx context.Context) bool {
	r := s.n.exec
	if r == nil {
		return true
	}
	if !s.n.toldOutdated.Load() {
		return !s.gainFeatures(ctx)
	}
	s.n.log.Warn("the worker accepts no new jobs until its running jobs finish: " +
		"their supervisor is from an earlier release, or was started with other --run-as settings, umask or limits")
	for !r.replaceOutdated(ctx) {
		if retry.Sleep(ctx, time.Second) != nil { // poll until the supervisor's last job ends
			return false
		}
	}
	s.end(errChanged)
	return false
}

// gainFeatures replaces a supervisor of an earlier release once the worker is idle, and reports whether it did. Until
// then, the old supervisor keeps getting the jobs that it supports, as advertised by the worker's labels. The function
// is called between two claims, so no assignment is about to start.
func (s *session) gainFeatures(ctx context.Context) bool {
	r := s.n.exec
	if s.n.slots.used() > 0 || s.n.supervisorHello().Homes {
		return false
	}
	c, err := r.connected(ctx)
	if err != nil || !c.Hello().Homes && c.Shutdown(ctx) != nil {
		return false
	}
	if _, err := r.connected(ctx); err != nil {
		s.n.log.Warn("cannot start a new supervisor yet", slog.Any("error", err))
	}
	s.end(errChanged)
	return true
}

// outdated reports whether the supervisor would run new jobs wrongly: without features of this
// release, under the worker's account although they should have another, or with the umask,
// limits or open files of an earlier agent.
func (r *remote) outdated() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.client == nil {
		return false // not connected; the next job start reports the error
	}
	h := r.client.Hello()
	return !h.Complete() || !r.supportsAccounts(&h) || r.takeover != nil && r.takeover.Impossible
}

// supportsAccounts reports whether a supervisor can run jobs under the configured accounts.
func (r *remote) supportsAccounts(h *supervisor.Hello) bool {
	return r.accounts.who == RunAsWorker || h.Jobs == r.jobs && (h.Homes || r.accounts.who != RunAsUserAccount)
}

// replaceOutdated replaces an outdated supervisor if it is idle, and reports whether the
// supervisor is now up to date.
func (r *remote) replaceOutdated(ctx context.Context) bool {
	c, err := r.connected(ctx)
	if err == nil && r.outdated() && c.Shutdown(ctx) == nil { // Shutdown fails while jobs are running
		_, err = r.connected(ctx)
	}
	return err == nil && !r.outdated()
}
