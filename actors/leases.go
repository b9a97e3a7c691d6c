package actors

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/leases"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// outageLeaseTTL is long enough for a 30 s outage of the control plane, plus one heartbeat interval before it, two
	// after it, and a job's grace period.
	outageLeaseTTL = time.Minute
	// maxAnnouncement limits how long AnnounceStop waits for heartbeats, so that a shutdown fits the 30 s that the
	// systemd unit allows.
	maxAnnouncement = 15 * time.Second
)

// minLeaseTTL returns the shortest lease that a job may get, or 0 if it needs no longer lease than usual. A multi-node
// job needs a lease that outlasts a crash of the control plane. If there is a standby, a job that must not run twice
// needs one that outlasts a failover.
//
// If Config.LeaseTTL is below the default, the operator wants losses to be noticed early, so leases are not lengthened
// to outageLeaseTTL.
func (s *System) minLeaseTTL(spec *entropy.JobSpec) (ttl time.Duration) {
	var long time.Duration
	if s.cfg.LeaseTTL >= DefaultLeaseTTL {
		long = outageLeaseTTL
	}
	if spec.Nodes != nil {
		ttl = cmp.Or(s.policy.Load().MultiNodeLease.D(), long)
	}
	if once := spec.Disconnect.Worker == jobs.DisconnectStop || spec.Retry.NoRetry; once && s.cfg.Paired != nil && s.cfg.Paired() {
		return max(ttl, long)
	}
	return ttl
}

// AnnounceStop extends the leases of multi-node jobs, so that they outlast a restart. Call it before an orderly stop,
// while heartbeats still arrive. It waits for the next heartbeat from each member's worker.
func (s *System) AnnounceStop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, min(s.cfg.Heartbeat+2*time.Second, maxAnnouncement))
	defer cancel()
	err := s.cfg.Journal.EachLeased(ctx, func(j *entropy.Job) error {
		s.extensions.Offer(j)
		return nil
	})
	awaited := func() bool {
		return slices.ContainsFunc(s.extensions.Untold(), func(id entropy.WorkerID) bool {
			w, _ := s.registry.Info(id)
			return w.State == jobs.WorkerAlive
		})
	}
	if awaited() {
		s.cfg.Logger.Info("extending the leases of multi-node jobs before the stop")
	}
	for err == nil && awaited() {
		err = retry.Sleep(ctx, 20*time.Millisecond)
	}
	if err != nil {
		s.cfg.Logger.Warn("some leases of multi-node jobs were not extended", "workers", s.extensions.Untold(), "error", err)
	}
}

// extendLeases fills in the lease extensions of a heartbeat reply. After AnnounceStop, it extends the leases of the
// worker's multi-node jobs, and saves the extensions before it reports them. After the control plane has restarted, it
// asks the worker to give them up.
func (s *System) extendLeases(ctx context.Context, w entropy.WorkerID, h *jobs.Heartbeat, reply *jobs.HeartbeatReply) {
	reply.Extend = s.extensions.Withdraw(w, h)
	if granted := s.extensions.Grant(w, h.Held, s.listening.Now()); len(granted) > 0 {
		if err := s.saveLiveness(ctx, ""); err != nil {
			s.cfg.Logger.Warn("cannot save extended leases", "worker", w, "error", err)
			return
		}
		reply.Extend = granted
		s.extensions.Told(w)
	}
}

// restoreExtensions reloads the lease extensions that the members of a multi-node job got before a shutdown. A control
// plane that was restored from a backup or promoted from standby may have lost the record of an extension, so it
// assumes that every member has one.
func (s *System) restoreExtensions(j *entropy.Job, l *Liveness) {
	for _, m := range j.Members() {
		s.extensions.Restore(m.AssignmentID, m.WorkerID, l.Extended[m.AssignmentID])
		if s.cfg.TakenOver[m.AssignmentID] {
			s.extensions.Restore(m.AssignmentID, m.WorkerID, l.Listening+leases.Extension(j.Lease))
		}
	}
}

// explainMembers adds the unresponsive members that keep a multi-node attempt from ending.
func (s *System) explainMembers(ctx context.Context, j *entropy.Job, x *entropy.Explanation) error {
	if j.State != entropy.Running || j.Spec.Nodes == nil {
		return nil
	}
	v, err := s.jobs.Ask(ctx, string(j.ID), leases.Query{}).Await(ctx)
	members, _ := v.([]leases.Member)
	for _, m := range members {
		if w, _ := s.registry.Info(m.Worker); w.State != jobs.WorkerLost && m.Silence <= 2*s.cfg.Heartbeat {
			continue
		}
		lease := "its lease of " + j.Lease.TTL.String()
		if m.Extended {
			lease = "its lease, which was extended for a restart of the control plane,"
		}
		x.Causes = append(x.Causes, jobs.Hurdle{Code: jobs.HurdleLost, Text: fmt.Sprintf(
			"member %d on worker %s is not responding and may still run; no replacement starts until %s ends in %s",
			m.Rank, m.Worker, lease, max(0, m.Left).Round(time.Second))})
		x.Summary = x.Causes[0].Text
	}
	return err
}
