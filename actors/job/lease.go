package job

import (
	"cmp"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// arm sets the timer to the earliest possible expiry of the lease, or to the ACK deadline if that is sooner.
// Renewals do not reset the timer; onTick rechecks the deadline when it fires.
func (a *Actor) arm(c *es.Context) {
	a.stopTimer()
	left := a.leaseLeft()
	switch ack := a.ackBy - a.cfg.Listening(); {
	case a.job.Granted():
		if ack > 0 || len(a.presumed) > 0 { // wake when the grant expires; see defersEnd
			left = ack
		}
	case a.ackBy != 0:
		left = min(left, ack)
	}
	a.timer = c.After(max(left, time.Millisecond), tick{a.assignment})
}

// leaseTTL returns the TTL of a new lease. It is recorded with the lease and never changes, so the
// worker and any later control plane count with the same value.
func (a *Actor) leaseTTL(usual time.Duration) time.Duration {
	if a.cfg.MinTTL == nil {
		return usual
	}
	return max(usual, a.cfg.MinTTL(&a.job.Spec))
}

func (a *Actor) leaseLeft() time.Duration {
	if id, _ := a.leastRecentlyRenewed(); a.job.Spec.Nodes != nil && a.multiNode.of == a.assignment && id != "" {
		return min(a.memberLeft(id), a.job.Lease.TTL.D()) // recheck after one TTL, because an extended lease can end early
	}
	return a.renewedAt + a.job.Lease.TTL.D() - a.cfg.Listening()
}

func (a *Actor) stopTimer() {
	if a.timer != nil {
		a.timer.Stop()
		a.timer = nil
	}
}

func (a *Actor) onTick(c *es.Context, m tick) {
	if m.assignment != a.assignment || a.assignment == "" {
		return // a stale timer from an earlier lease
	}
	if err := a.reload(c); err != nil || a.assignment != m.assignment {
		a.postpone(c, err)
		return
	}
	var end jobs.JobCommand
	switch granted := a.job.Granted(); {
	case granted && a.ackBy > a.cfg.Listening():
		a.arm(c)
		return
	case a.leaseLeft() <= 0, granted && len(a.presumed) > 0:
		end = a.expiry(a.leastRecentlyRenewed())
	case !granted && a.ackBy != 0 && a.ackBy <= a.cfg.Listening():
		id := cmp.Or(a.multiNode.gathering.Missing(a.job.Members()), a.assignment)
		worker := a.job.Holder(id)
		end = jobs.GiveBack{AssignmentID: id, WorkerID: worker, Cause: jobs.CauseNoAck,
			Message: "no ACK from " + string(worker) + " within " + a.job.AckTimeout().String()}
	default:
		a.arm(c)
		return
	}
	a.execute(c, step{cmd: end, then: func(c *es.Context, _ *Outcome, err error) { a.postpone(c, err) }})
}

// heardAt returns when the silent worker of an assignment was last heard.
func (a *Actor) heardAt(id entropy.AssignmentID, w entropy.WorkerID) string {
	return cmp.Or(a.seen[id].heard, a.cfg.Now().Add(-a.cfg.Fleet.Silence(w, a.cfg.Listening()))).UTC().Format(time.RFC3339)
}

// sighting holds the times of an assignment's last heartbeats. Unlike a lease renewal, it uses wall-clock time, so it
// stays correct after an outage of the control plane.
type sighting struct {
	heard   time.Time // the last heartbeat
	running time.Time // the last heartbeat before the program ended, which shows how long the attempt ran
}

// noteHeartbeat records a heartbeat for an assignment, and whether its program was still running.
func (a *Actor) noteHeartbeat(id entropy.AssignmentID, at time.Time, running bool) {
	if a.seen == nil {
		a.seen = make(map[entropy.AssignmentID]sighting)
	}
	s := a.seen[id]
	if s.heard = at.UTC().Truncate(time.Millisecond); running {
		s.running = s.heard
	}
	a.seen[id] = s
}

// postpone schedules another attempt to expire the lease if err is not nil.
func (a *Actor) postpone(c *es.Context, err error) {
	if err != nil {
		a.cfg.Logger.Warn("lease expiry postponed", "job", a.id, "assignment", a.assignment, "error", err)
		a.stopTimer()
		a.timer = c.After(journalRetryDelay, tick{a.assignment})
	}
}

func (a *Actor) onOffer(c *es.Context, m *Offer) {
	a.forgetAbsence()
	a.execute(c, step{cmd: m.Assign, then: func(_ *es.Context, _ *Outcome, err error) { m.ReplyTo.Tell(m.Answer(a.id, a.job, err)) }})
}

func (a *Actor) onPreview(c *es.Context, m *Preview) (any, error) {
	a.forgetAbsence()
	if err := a.reload(c); err != nil {
		return nil, err
	}
	if a.job.Spec.Disconnect.Worker == jobs.DisconnectStop && a.leaseTTL(m.Assign.TTL) != m.Assign.TTL {
		return nil, nil // no prefetching: the job needs a longer lease, which must be recorded first
	}
	if assignment, ok := a.job.Preview(m.Assign, a.cfg.Now()); ok {
		return &assignment, nil
	}
	return nil, nil
}

// onRenew renews the live lease. For any other assignment, it decides whether to reattach or stop it.
func (a *Actor) onRenew(c *es.Context, m *Renew) {
	if a.assignment != "" && strings.HasPrefix(string(m.AssignmentID), string(a.assignment)) && a.reload(c) != nil {
		return
	}
	if a.renew(m) {
		delete(a.presumed, m.AssignmentID)
		a.noteHeartbeat(m.AssignmentID, a.cfg.Now(), !m.Spooled)
		if granted := a.job.Granted(); granted && m.Spooled || !granted && !a.job.Ending() { // a spooled result will report the start too
			return
		}
	} else if m.Spooled && (a.reload(c) != nil || !a.awaitsUpload(&m.Held)) {
		return // the attempt has ended, and its completion will report the outcome
	}
	cmd := jobs.Reattach{AssignmentID: m.AssignmentID, WorkerID: m.WorkerID, Incarnation: m.Incarnation, TTL: a.cfg.TTL}
	a.execute(c, step{cmd: cmd, then: func(_ *es.Context, out *Outcome, err error) {
		if err != nil {
			return // the next heartbeat asks again
		}
		d := &out.Decision
		if m.Spooled && d.Verdict == jobs.VerdictStop {
			return // there is nothing left to stop, and its result may still count
		}
		if d.Verdict != jobs.VerdictKeep || d.Stop != "" {
			m.ReplyTo.Tell(m.Answer(m.AssignmentID, d.Verdict, d.Stop))
		}
	}})
}

// awaitsUpload reports whether a lost attempt that has ended should try to regain its lease. The lease keeps the job
// from running again while the worker uploads the result.
func (a *Actor) awaitsUpload(h *entropy.Held) bool {
	return h.Phase == jobs.PhaseSent && a.job.Spec.Disconnect.LateResult != jobs.LateDiscard || a.job.AwaitsCheckpoint(h.AssignmentID)
}

// renew records a heartbeat for the live lease or one of its members. It reports false if the assignment is not
// live.
func (a *Actor) renew(m *Renew) bool {
	switch {
	case a.job == nil || !a.job.Holds(m.AssignmentID):
		return false
	case a.job.Spec.Nodes != nil:
		return a.renewMember(m)
	case a.job.Lease.WorkerID != m.WorkerID:
		return false
	}
	a.renewedAt = max(a.renewedAt, m.At)
	return true
}

func (a *Actor) onMayAccept(c *es.Context, m *MayAccept) error {
	if err := a.reload(c); err != nil {
		return err
	}
	return a.job.MayAccept(m.AssignmentID, m.WorkerID)
}

// onRevive arms the timers of a job that was leased when the control plane stopped. The ACK timeout restarts,
// but the lease continues from its last renewal.
func (a *Actor) onRevive(c *es.Context, m *Revive) {
	if a.assignment != "" || a.reload(c) != nil || a.job.Lease == nil {
		return
	}
	a.renewedAt = m.RenewedAt
	if m.Members != nil {
		a.multiNode.heard = m.Members
	}
	for id, at := range m.SeenAt {
		a.noteHeartbeat(id, at, true)
	}
	a.arm(c)
}
