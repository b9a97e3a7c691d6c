package worker

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/condition"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	diskCheckInterval   = 10 * time.Second
	healthCheckInterval = 30 * time.Second
	fitPollInterval     = 100 * time.Millisecond
)

const defaultMinFree = 16 << 20

// newChecks returns the node's health checks. The first one checks the node's directories.
func (n *Node) newChecks() []*condition.Watch {
	var claimed int64
	checks := []*condition.Watch{condition.NewWatch("its work directory", diskCheckInterval, func(_ context.Context, failing bool) string {
		before := claimed
		claimed = n.counters.claimed.Load()
		if reason := n.diskProblem(); reason != "" || n.conf.MinFree < 0 {
			return reason
		}
		if !failing && claimed == before {
			return condition.Touch(n.conf.DataDir)
		}
		return condition.Write(n.conf.DataDir)
	})}
	if n.conf.HealthCheck == "" {
		return checks
	}
	return append(checks, condition.NewWatch("its health check", healthCheckInterval, func(ctx context.Context, _ bool) string {
		return condition.Command(ctx, n.conf.HealthCheck)
	}))
}

func (n *Node) diskCheck() *condition.Watch { return n.checks[0] }

// beatWithoutJobs is called when a heartbeat is due but the node cannot list its assignments. If the disk is the cause,
// it sends a heartbeat that reports only that problem. The leases then expire, but users see the worker as unfit
// instead of lost. For other causes it sends no heartbeat.
func (s *session) beatWithoutJobs(seq uint64, patience time.Duration, cause error) error {
	if s.ctx.Err() != nil {
		return nil //nolint:nilerr // the session has ended
	}
	reason := s.n.diskCheck().ReasonWithin(patience / 2)
	if reason == "" && entropy.ErrorCode(cause) == entropy.CodeUnavailable {
		reason = entropy.AsError(cause).Message
	}
	if reason == "" {
		s.n.counters.withheld.Add(1)
		s.n.log.Error("the executor is not responding; skipping the heartbeat", slog.Any("error", cause))
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	_, err := s.n.conf.Service.Heartbeat(ctx, jobs.Heartbeat{Incarnation: s.reg.Incarnation, Seq: seq, Unfit: reason, Evacuation: s.n.evac.current()})
	if err == nil {
		s.n.noteContact()
	}
	return err
}

func (n *Node) diskProblem() string {
	reason := condition.Disk(n.conf.DataDir, n.conf.MinFree)
	if reason == "" && n.guards.Jobs != "" {
		return condition.Disk(n.guards.Jobs, n.conf.MinFree)
	}
	return reason
}

// conditionChanged logs the new result of a check, and tells the control plane and the supervisor at once.
func (n *Node) conditionChanged(ctx context.Context, reason string) {
	if reason != "" {
		n.log.Error("the worker has stopped accepting jobs", slog.String("reason", reason))
	} else if n.unfit() == "" {
		n.log.Info("the worker is fit again and accepts jobs")
	}
	retry.Wake(n.evac.news)
	n.publishRules(ctx)
}

// unfit returns why the node takes no jobs, according to the latest checks, or "" if it is fit.
func (n *Node) unfit() string {
	for _, c := range n.checks {
		if reason, _ := c.Reason(); reason != "" {
			return reason
		}
	}
	return ""
}

// recheck runs the checks without waiting for their next interval.
func (n *Node) recheck() {
	for _, c := range n.checks {
		c.Wake()
	}
}

// fit reports whether the node may start more jobs. It checks the disk directly instead of relying on the periodic
// checks, because a start that cannot be written to the spool would cost the job an attempt.
func (n *Node) fit() bool {
	for i, c := range n.checks {
		if reason, known := c.Reason(); reason != "" || !known && i > 0 {
			return false
		}
	}
	if n.diskProblem() != "" {
		n.recheck()
		return false
	}
	return true
}

func (n *Node) unfitError() *entropy.Error {
	reason := n.unfit()
	if reason == "" {
		reason = cmp.Or(n.diskProblem(), "a check has just failed")
	}
	return entropy.Errorf(entropy.CodeUnavailable, "worker %s is unfit: %s", n.conf.Name, reason).WithHint("it accepts jobs again once that is fixed")
}

// awaitFit blocks while the node is unfit, and reports false when ctx ends.
func (n *Node) awaitFit(ctx context.Context) bool {
	for !n.fit() {
		if retry.Sleep(ctx, fitPollInterval) != nil {
			return false
		}
	}
	return true
}
