package fleet

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/host/evacuation"
)

// mark is a change of the worker's state that the session initiates itself.
type mark struct{ event, reason string }

// appended carries the result of a change back to the session's mailbox.
type appended struct {
	worker *jobs.Worker // after the change; nil when nothing changed
	reply  es.Reply
	answer any
	err    error
	fresh  bool // a new agent process has registered
}

// mutate changes the worker's recorded state. Changes run one at a time on another goroutine, so that heartbeats are
// answered while the journal writes.
func (s *Session) mutate(c *es.Context, w waiting) {
	if s.busy {
		if _, ok := w.msg.(mark); !ok { // drop a change that the session initiated: it will detect the cause again
			s.queued = append(s.queued, w)
		}
		return
	}
	s.busy = true
	now, worker := s.cfg.Now(), s.worker
	switch m := w.msg.(type) {
	case *Register:
		at := circumstances{refusal: s.admit(m), outage: !s.met, now: now}
		c.Go(func() any { return s.register(worker, m, at, w.reply) })
	case *Leave:
		if m.Incarnation == worker.Incarnation {
			s.cfg.Claims.Withdraw(s.id) // a departing worker takes no more jobs
		}
		c.Go(func() any { return s.leave(worker, m, now, w.reply) })
	case *SetMode:
		c.Go(func() any { return s.setMode(worker, m, now, w.reply) })
	case *Judge:
		c.Go(func() any {
			next, err := s.append(worker, worker.Judge(m.Good, m.Why, now), nil)
			return &appended{worker: next, err: err}
		})
	case *Restrict:
		c.Go(func() any {
			next, err := s.append(worker, worker.Restrict(m.Restriction, m.New, now), nil)
			return &appended{worker: next, reply: w.reply, err: err}
		})
	case mark:
		c.Go(func() any { return s.recordMark(worker, m, now) })
	}
}

func (s *Session) onAppended(c *es.Context, m *appended) {
	s.busy = false
	if m.err != nil && !m.reply.Waiting() {
		s.cfg.Logger.Warn("cannot record a worker's state", "worker", s.id, "error", m.err)
	}
	if m.worker != nil {
		was, capacity := s.worker.Schedulable(), s.worker.Capacity()
		s.worker = m.worker
		s.cfg.Registry.set(m.worker)
		s.directives.setEvacuation(m.worker)
		s.directives.setDrain(m.worker.Draining || m.worker.Quarantined)
		if was != m.worker.Schedulable() || capacity != m.worker.Capacity() { // a pending claim was made with the old values
			s.cfg.Claims.Withdraw(s.id)
		}
	}
	if m.fresh {
		s.dropClaim()
		s.beatSeq = 0
		s.heard, s.met = s.cfg.Listening(), true
		s.cfg.Registry.markHeard(s.id, s.heard)
		s.cfg.Registry.admitted(s.worker.Host())
		s.cfg.Registry.Witness(s.id, false) // gossip's verdict was about an earlier process
		s.directives.reset()
	}
	if _, ok := m.answer.(*jobs.Registered); ok && !m.fresh { // a duplicate registration is also a sign of life
		s.heard = s.cfg.Listening()
		s.cfg.Registry.markHeard(s.id, s.heard)
	}
	m.reply.Send(m.answer, m.err)
	if len(s.queued) > 0 {
		next := s.queued[0]
		s.queued = s.queued[1:]
		s.mutate(c, next)
	}
}

// append writes worker events to the journal and returns the resulting state. Without events it returns nil, but still
// records op. It runs on another goroutine than Receive, and must not touch the session's mutable state.
func (s *Session) append(w *jobs.Worker, events []jobs.WorkerEvent, op *core.OperationRecord) (*jobs.Worker, error) {
	if len(events) == 0 {
		return nil, s.recordNoOp(w, op)
	}
	next := w.Clone()
	ch := core.Change{Entity: core.Entity(core.KindWorker, string(w.ID)), Expected: w.Version, Before: w, State: next, Operation: op}
	for i := range events {
		if err := next.Apply(events[i]); err != nil {
			return nil, err
		}
		e, err := events[i].Envelope()
		if err != nil {
			return nil, err
		}
		ch.Events = append(ch.Events, e)
	}
	if _, err := s.cfg.Journal.Append(context.Background(), ch); err != nil {
		return nil, err
	}
	return next, nil
}

// recordNoOp records an operation that changed nothing, so that its late duplicate
// changes nothing either (J-5).
func (s *Session) recordNoOp(w *jobs.Worker, op *core.OperationRecord) error {
	if op == nil {
		return nil
	}
	_, err := s.cfg.Journal.Append(context.Background(), core.Change{Entity: op.Entity, Expected: w.Version, Operation: op})
	return err
}

// circumstances holds the session's context for a registration.
type circumstances struct {
	now      time.Time
	refusal  error // another host has the name and may be alive
	outage   bool  // first contact since the control plane started, so its downtime may explain any lost jobs
	moved    bool  // the host does not resemble the previous one, even allowing for a reboot
	unproven bool  // the boot ID or data directory differs, so the previous agent may still be running jobs
}

func (s *Session) register(w *jobs.Worker, m *Register, at circumstances, reply es.Reply) *appended {
	fail := func(err error) *appended { return &appended{reply: reply, err: err} }
	if at.refusal != nil {
		return fail(at.refusal)
	}
	r, decide := &m.Registration, w.Register
	if m.Successor && w.KeyHash != r.KeyHash {
		decide = w.Replace
	}
	at.unproven = !m.Host().Same(w.Host()) && (!m.Local || !at.outage)
	at.moved = at.unproven && !m.Host().Resembles(w.Host())
	at.unproven = at.unproven || len(w.Displaced) > 0 && !m.Local // a clone that took over the name may register again
	events, rebooted, err := decide(*r, at.now)
	if err != nil {
		return fail(err)
	}
	next, err := s.append(w, events, nil)
	if err != nil {
		return fail(err)
	}
	state := next
	if state == nil {
		state = w // a duplicate registration
	} else {
		// End the previous agent's claim first, so that it cannot take the jobs that reconcile requeues. A claim that is still
		// on its way to the scheduler is ended by onAppended.
		s.cfg.Claims.Withdraw(s.id)
	}
	held, err := s.reconcile(state, r.Inventory, rebooted, at)
	if err != nil {
		return &appended{worker: next, reply: reply, err: err, fresh: next != nil}
	}
	return &appended{worker: next, reply: reply, fresh: next != nil, answer: &jobs.Registered{
		Epoch: s.cfg.Epoch, ClusterID: s.cfg.ClusterID, WorkerID: w.ID, Incarnation: state.Incarnation,
		LeaseTTL: entropy.Duration(s.cfg.LeaseTTL), Heartbeat: entropy.Duration(s.cfg.Heartbeat), Held: held,
	}}
}

// reconcile compares a new agent's inventory with its leases in the journal. It returns a verdict for each item
// (keep, reattach, stop or report) and ends the leases that the agent no longer holds.
func (s *Session) reconcile(w *jobs.Worker, inventory []entropy.Held, rebooted bool, at circumstances) ([]jobs.HeldVerdict, error) {
	ctx := context.Background()
	has := make(map[entropy.AssignmentID]bool, len(inventory))
	var verdicts []jobs.HeldVerdict
	for _, h := range inventory {
		has[h.AssignmentID] = true
		v := jobs.VerdictReport
		if !h.Spooled {
			verdict, stop, err := s.cfg.Jobs.Reattach(ctx, h, w)
			if err != nil {
				return nil, err
			}
			// In a registration reply, VerdictStop means that the attempt is superseded. A stop for another reason,
			// such as a cancel, is sent after the first heartbeat instead.
			if verdict != jobs.VerdictStop || stop == "" {
				v = verdict
			}
		}
		verdicts = append(verdicts, jobs.HeldVerdict{AssignmentID: h.AssignmentID, Verdict: v})
	}
	leased, err := s.cfg.Jobs.Leased(ctx, w.ID)
	if err != nil {
		return nil, err
	}
	end := jobs.EndLease{Cause: jobs.CauseForgotten,
		Message: "worker " + string(w.ID) + " registered again without the job, which may never have started", Uncounted: at.outage,
		Before: w.Incarnation, Unproven: at.unproven}
	if rebooted {
		end.Cause, end.Message = jobs.CauseRebooted, "the host of "+string(w.ID)+" rebooted"
		s.cfg.Registry.rebooted(w.ID, at.now) // each job decides whether that is part of an outage
	}
	if at.moved {
		end.Message = "worker " + string(w.ID) + " now runs on " + w.Host().String() + " and does not have the job"
	}
	for _, h := range leased {
		if has[h.AssignmentID] {
			continue
		}
		end := end
		if end.AssignmentID = h.AssignmentID; s.cfg.TakenOver[h.AssignmentID] {
			end.Message = "worker " + string(w.ID) + " no longer has the job; it may have finished before the control plane was restored or promoted"
		}
		if err := s.cfg.Jobs.EndLease(ctx, h.JobID, end); err != nil {
			return nil, err
		}
	}
	return verdicts, nil
}

func (s *Session) leave(w *jobs.Worker, m *Leave, now time.Time, reply es.Reply) *appended {
	if w.State == "" || m.Incarnation != w.Incarnation {
		return &appended{reply: reply, err: entropy.Errorf(entropy.CodeStale, "incarnation %d of worker %s is out of date", m.Incarnation, w.ID)}
	}
	var events []jobs.WorkerEvent
	if m.Final {
		events = w.Mark(jobs.WorkerDeparted, "it shut down cleanly", entropy.Operation{}, now)
	}
	next, err := s.append(w, events, nil)
	return &appended{worker: next, reply: reply, err: err}
}

var modeEvents = map[entropy.WorkerMode]string{
	jobs.WorkerDrain:      jobs.WorkerDrained,
	jobs.WorkerEvacuate:   jobs.WorkerDrained,
	jobs.WorkerResume:     jobs.WorkerResumed,
	evacuation.End:        jobs.WorkerResumed,
	jobs.WorkerQuarantine: jobs.WorkerWasQuarantined,
	jobs.WorkerForget:     jobs.WorkerDeviceRemoved,
}

func (s *Session) setMode(w *jobs.Worker, m *SetMode, now time.Time, reply es.Reply) *appended {
	event, ok := modeEvents[m.Mode]
	switch {
	case !ok:
		return &appended{reply: reply, err: entropy.Errorf(entropy.CodeInvalid, "invalid mode %q: must be drain, evacuate, resume, quarantine or forget", m.Mode)}
	case w.State == "":
		return &appended{reply: reply, err: entropy.Errorf(entropy.CodeNotFound, "worker %s not found", w.ID).WithHint("list workers with entropy workers")}
	}
	var events []jobs.WorkerEvent
	var err error
	switch {
	case m.Mode == jobs.WorkerEvacuate:
		events, err = w.Evacuate(m.Op, now)
	case m.Mode == evacuation.End && m.Op.Device != "":
		err = entropy.Errorf(entropy.CodeInvalid, "a single GPU has no evacuation to end").WithHint("resume the GPU instead")
	case m.Op.Device != "" || m.Mode == jobs.WorkerForget:
		events, err = w.MarkDevice(m.Mode, m.Op, now)
	case w.EvacuateBy != nil:
		events, err = s.markEvacuated(w, m.Mode, m.Op, now)
	case m.Mode != evacuation.End:
		events = w.Mark(event, m.Op.Reason, m.Op, now)
	}
	if err != nil {
		return &appended{reply: reply, err: err}
	}
	for i := range events {
		events[i].Attrs.Principal = m.Principal
	}
	next, err := s.append(w, events, m.Operation)
	return &appended{worker: next, reply: reply, err: err}
}
