package sim

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// The client's requests. Workers use the request types of package entropy.
type (
	submitRequest struct{ sub entropy.Submission }
	// commandRequest is a user's command for a job.
	commandRequest struct {
		id  entropy.JobID
		cmd jobs.JobCommand
		op  string // operation ID, for deduplication (J-5)
	}
	// operateRequest is an operator's command for a worker or a queue.
	operateRequest struct {
		worker entropy.WorkerID
		event  string // "" pauses the queue, or resumes it
		pause  bool
		op     string
	}
)

// call is a request that has arrived and is not yet answered.
type call struct {
	what string
	by   time.Duration // when the reply is due
}

// receive serves a request. The reply function may be called at any later time; its first call counts as the answer for LIV-4.
func (c *control) receive(from *session, body any, reply func(any, error)) {
	open := &call{what: kindOf(body), by: c.w.now}
	if m, ok := body.(*jobs.ClaimRequest); ok {
		open.by += m.Wait.D()
	}
	c.calls = append(c.calls, open)
	c.serve(from, body, func(v any, err error) {
		c.calls = slices.DeleteFunc(c.calls, func(o *call) bool { return o == open })
		reply(v, err)
	})
}

func (c *control) serve(from *session, body any, reply func(any, error)) {
	switch m := body.(type) {
	case *jobs.Registration:
		from.onRegister(m, reply)
	case *jobs.Heartbeat:
		if r, err := from.onBeat(m); err != nil {
			reply(nil, err)
		} else {
			r.Directives.Recall = from.recalled()
			reply(r, nil)
		}
	case *jobs.ClaimRequest:
		from.onClaim(m, reply)
	case *jobs.AckRequest:
		c.onAck(from, m, reply)
	case *jobs.RefuseRequest:
		c.onRefuse(from, m, reply)
	case *jobs.CompleteRequest:
		c.onComplete(from, m, reply)
	case *saveRequest:
		c.onSave(from, m, reply)
	case *submitRequest:
		c.onSubmit(m, reply)
	case *commandRequest:
		answer := func(v any, err error) { c.awaitRecall(m.id, func() { reply(v, err) }) }
		c.once(m.op, answer, func(reply func(any, error)) {
			c.exec(byClient, m.id, m.cmd, func(_ jobs.Decision, err error) { reply(&entropy.Job{ID: m.id}, err) })
		})
	case *operateRequest:
		c.once(m.op, reply, func(reply func(any, error)) { c.onOperate(m, reply) })
	}
}

// once runs an operation unless its ID is already recorded. The journal records the ID together with the operation's
// events; see write.
func (c *control) once(op string, reply func(any, error), do func(func(any, error))) {
	switch {
	case c.w.mutant(OperationForgotten):
		do(reply)
	case c.w.disk.operations[op]:
		c.w.tally[OperationRepeated]++
		reply(&entropy.Job{}, nil)
	case c.doing[op]:
		reply(nil, entropy.Errorf(entropy.CodeUnavailable, "operation %s is being done", op))
	default:
		c.doing[op] = true
		do(func(v any, err error) {
			delete(c.doing, op)
			if err == nil { // also record operations that produced no events
				c.w.disk.operations[op] = true
			}
			reply(v, err)
		})
	}
}

// sender returns the worker to attribute a request to: its real sender or, under IdentityFromBody, the assignment's
// owner.
func (c *control) sender(s *session, h entropy.Held) entropy.WorkerID {
	if c.w.mutant(IdentityFromBody) {
		if a := c.jobs[h.JobID]; a != nil {
			if t := attemptOf(a.job, h.AssignmentID); t != nil {
				return t.WorkerID
			}
		}
	}
	return s.id
}

func (c *control) onAck(s *session, m *jobs.AckRequest, reply func(any, error)) {
	if err := s.check(m.Incarnation); err != nil {
		reply(nil, err)
		return
	}
	if err := s.onHeard(); err != nil {
		reply(nil, err)
		return
	}
	h, asked := m.Items[0], c.w.check.listened()
	if h.Place != nil {
		c.w.check.Accepted(s.id, h)
		c.join(c.actor(h.JobID), &joiner{s, h, asked, reply})
		return
	}
	if len(m.Ended) > 0 {
		c.confirm(s, m, asked)
	}
	c.exec(string(s.id), h.JobID, jobs.Ack{AssignmentID: h.AssignmentID, WorkerID: c.sender(s, h)}, func(d jobs.Decision, err error) {
		if err != nil && retryable(err) {
			reply(nil, err)
			return
		}
		if err == nil && !d.Repeat {
			c.w.check.renewed(s.id, h, asked)
		}
		reply(&jobs.ItemResult{AssignmentID: h.AssignmentID, Error: entropy.AsError(err)}, nil)
	})
}

func (c *control) onRefuse(s *session, m *jobs.RefuseRequest, reply func(any, error)) {
	if err := s.check(m.Incarnation); err != nil {
		reply(nil, err)
		return
	}
	x := m.Items[0]
	cause := jobs.CauseRefused
	if x.Transient || c.w.mutant(RefusalForgotten) {
		cause = jobs.CauseTransient
	}
	h := entropy.Held{JobID: x.JobID, AssignmentID: x.AssignmentID}
	cmd := jobs.GiveBack{AssignmentID: x.AssignmentID, WorkerID: c.sender(s, h), Cause: cause, Message: x.Message}
	c.exec(string(s.id), x.JobID, cmd, func(d jobs.Decision, err error) {
		if err != nil && retryable(err) {
			reply(nil, err)
			return
		}
		reply(&jobs.ItemResult{AssignmentID: x.AssignmentID, Error: entropy.AsError(err)}, nil)
	})
}

func (c *control) onComplete(s *session, m *jobs.CompleteRequest, reply func(any, error)) {
	if err := s.check(m.Incarnation); err != nil {
		reply(nil, err)
		return
	}
	item := m.Items[0]
	h := entropy.Held{JobID: item.JobID, AssignmentID: item.AssignmentID}
	c.exec(string(s.id), item.JobID, jobs.Complete{Completion: item, WorkerID: c.sender(s, h)}, func(d jobs.Decision, err error) {
		out := &jobs.CompletionReply{AssignmentID: item.AssignmentID, Verdict: d.Verdict, Repeat: d.Repeat}
		switch {
		case err != nil && retryable(err):
			out.Verdict, out.Message = jobs.VerdictRetry, err.Error()
		case err != nil:
			out.Verdict, out.Message = jobs.VerdictRefused, err.Error()
			if entropy.ErrorCode(err) == entropy.CodeForbidden {
				c.w.tally[ForgeryRefused]++
			}
		case d.Repeat:
			c.w.tally[FirstAnswerAgain]++
		}
		reply(out, nil)
	})
}

func (c *control) onSubmit(m *submitRequest, reply func(any, error)) {
	s := &m.sub.Spec
	hash, err := s.SpecHash()
	if err == nil {
		err = c.acceptable(s)
	}
	if err != nil {
		reply(nil, err)
		return
	}
	cmd := jobs.Submit{Spec: *s, SpecHash: hash, Principal: byClient}
	if settle := c.dependencyStatus(s); settle.Open > 0 || settle.Broken != "" {
		cmd.Blocked = true
	}
	c.exec(byClient, m.sub.ID, cmd, func(d jobs.Decision, err error) {
		if err != nil && retryable(err) {
			reply(nil, err)
			return
		}
		reply(&entropy.SubmitResult{ID: m.sub.ID, Created: !d.Repeat, Error: entropy.AsError(err)}, nil)
	})
}

// acceptable rejects a spec with an unknown dependency, or with the stop policy and a grace period too long for the
// lease (L-2).
func (c *control) acceptable(s *entropy.JobSpec) error {
	for _, d := range s.After {
		if up := c.jobs[d.Job]; up == nil || up.job.State == "" {
			return entropy.Errorf(entropy.CodeNotFound, "there is no job %s to wait for", d.Job)
		}
	}
	if s.Disconnect.Worker == jobs.DisconnectStop && s.Grace.D() > c.w.shape.ttl/3 {
		return entropy.Errorf(entropy.CodeInvalid, "a grace of %s is over a third of the lease's %s", s.Grace, c.w.shape.ttl)
	}
	return nil
}

func (c *control) onOperate(m *operateRequest, reply func(any, error)) {
	if m.event == "" {
		c.w.pauseQueue(m.pause)
		c.planner.SetPolicy(&c.w.policy, c.now())
		c.wantMatch()
		reply(&entropy.Job{}, nil)
		return
	}
	s := c.session(m.worker)
	s.exclusively(func(release func()) {
		s.append(s.worker.Mark(m.event, "by request", entropy.Operation{ID: m.op}, c.now()), func(err error) {
			reply(&entropy.Job{}, err)
			release()
		})
	})
}
