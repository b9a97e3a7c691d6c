package worker

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// limitAnswers holds a session's answers to new time limits until its next heartbeat.
type limitAnswers struct {
	applying sync.Mutex // directives arrive in several goroutines
	mu       sync.Mutex
	list     []jobs.TimeLimit
}

func (a *limitAnswers) add(l jobs.TimeLimit) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !slices.Contains(a.list, l) {
		a.list = append(a.list, l)
	}
}

func (a *limitAnswers) take() (list []jobs.TimeLimit) {
	a.mu.Lock()
	defer a.mu.Unlock()
	list, a.list = a.list, nil
	return list
}

// applyLimits changes the time limits of running assignments. The control plane repeats a request until it has the
// answer, so an assignment that is just starting gets its limit later. One that has ended accepts any limit.
func (s *session) applyLimits(limits []jobs.TimeLimit) {
	if len(limits) == 0 {
		return
	}
	s.limits.applying.Lock()
	defer s.limits.applying.Unlock()
	for _, l := range limits {
		if last := s.n.slots.lastLimit(l.AssignmentID); last.Edit >= l.Edit {
			s.limits.add(last)
		} else if l.Refused = s.n.refuseLimit(l.RunTimeout); l.Refused != "" || s.n.setLimitInFetch(l) || s.n.out.has(l.AssignmentID) || s.n.setLimit(s.ctx, l) {
			s.limits.add(l)
			if s.n.slots.noteLimit(l) {
				retry.Wake(s.n.evac.news) // send a heartbeat now
			}
		}
	}
}

// refuseLimit returns why the allowlist forbids a time limit, or "".
func (n *Node) refuseLimit(limit entropy.Duration) string {
	if n.allow == nil {
		return ""
	}
	switch p, err := n.allow.Policy(); {
	case err != nil:
		return err.Error()
	case p.MaxTime > 0 && (limit == 0 || limit > p.MaxTime):
		return "its allowlist permits at most " + p.MaxTime.String()
	}
	return ""
}

// setLimit reports whether an executor has applied the limit.
func (n *Node) setLimit(ctx context.Context, l jobs.TimeLimit) bool {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return slices.ContainsFunc(n.executors(), func(ex executor) bool {
		set, err := ex.setLimit(ctx, l.AssignmentID, l.RunTimeout.D())
		if err != nil {
			n.log.Warn("cannot change a time limit; retrying", slog.Any("error", err))
		}
		return set
	})
}

func (r *remote) setLimit(ctx context.Context, id entropy.AssignmentID, limit time.Duration) (bool, error) {
	c, err := r.connected(ctx)
	if err != nil {
		return false, err
	}
	return c.SetTimeLimit(ctx, id, limit)
}

func (h *handlers) setLimit(_ context.Context, id entropy.AssignmentID, limit time.Duration) (bool, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r, at := h.runs[id], time.Duration(0)
	if r == nil {
		return false, nil
	}
	if limit > 0 {
		at = r.began + limit
	}
	return h.watch.MoveTimeout(id, at, func() { r.limit.Store(int64(limit)) }), nil
}

// lastLimit returns the latest answer for an assignment, or the zero value.
func (s *slots) lastLimit(id entropy.AssignmentID) (l jobs.TimeLimit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.held[id]; h != nil {
		l = h.limit
	}
	return l
}

// noteLimit records an answer, and reports false if the assignment is unknown.
func (s *slots) noteLimit(l jobs.TimeLimit) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.held[l.AssignmentID]
	if h == nil {
		return false
	}
	if h.limit = l; l.Refused == "" {
		h.terms.RunTimeout = l.RunTimeout.D()
	}
	return true
}
