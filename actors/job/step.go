package job

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// step is a command that is passing through the event-sourcing cycle: load, decide, append, apply, reply.
type step struct {
	cmd jobs.JobCommand
	// op is recorded even if nothing changes, so that a late duplicate is recognized and cannot take effect
	// (J-5).
	op *core.OperationRecord
	// then gets the outcome once it is durable, or an error.
	then func(c *es.Context, out *Outcome, err error)

	out     *Outcome // the outcome, once decided
	noRetry bool     // do not decide again after a journal conflict
}

// execute decides on a command and pauses the actor until the append completes. It must be the last call in a
// message handler.
func (a *Actor) execute(c *es.Context, s step) {
	if err := a.reload(c); err != nil {
		s.then(c, nil, err)
		return
	}
	if a.defersEnd(s.cmd) {
		s.then(c, &Outcome{Job: a.job, Decision: jobs.Decision{Repeat: true}}, nil)
		return
	}
	d, err := a.job.Decide(a.enrich(s.cmd), a.cfg.Now())
	if err != nil {
		s.then(c, nil, err)
		return
	}
	s.out = &Outcome{Job: a.job, Decision: d}
	if len(d.Events) == 0 && s.op == nil {
		a.apply(c, &s)
		return
	}
	change, err := a.change(&s)
	if err != nil {
		s.then(c, nil, err)
		return
	}
	a.step = s
	a.cfg.Journal.AppendThen(change, c.Pause())
}

// change builds the journal change for a step, and stores the job's new state in the outcome.
func (a *Actor) change(s *step) (ch core.Change, err error) {
	events := s.out.Decision.Events
	if len(events) == 0 {
		return core.Change{Entity: s.op.Entity, Expected: a.job.Version, Operation: s.op}, nil
	}
	if s.out.Job, err = a.job.Next(events); err != nil {
		panic(err) // Decide must never emit what Apply refuses
	}
	ch = core.Change{Entity: a.entity, Expected: a.job.Version, Before: a.job, State: s.out.Job, Operation: s.op, Events: make([]entropy.Event, len(events))}
	for i := range events {
		if ch.Events[i], err = events[i].Envelope(); err != nil {
			break
		}
	}
	return ch, err
}

// onAppended continues a step with the result of its append. After an error that leaves the journal's contents
// uncertain, it reloads the state.
func (a *Actor) onAppended(c *es.Context, err error) {
	if a.turns != nil && len(a.turns.group) > 0 {
		a.onFlushed(c, err)
		return
	}
	s := a.step
	a.step = step{}
	switch code := entropy.ErrorCode(err); {
	case err == nil:
		a.apply(c, &s)
	case retry.Unrecorded(err):
		s.then(c, nil, err)
	case code == entropy.CodeConflict && !s.noRetry: // another writer, or a job that was thought new
		a.job, s.noRetry = nil, true
		a.execute(c, s)
	default:
		a.job = nil
		_ = a.reload(c) // the stored state determines whether a timer is needed
		s.then(c, nil, err)
	}
}

func (a *Actor) apply(c *es.Context, s *step) {
	if t := a.turns; t != nil && t.box.Job() == a.job {
		t.box.Follow(s.out.Job, s.out.Decision.Events)
	}
	a.job = s.out.Job
	a.followMail(s.out.Decision.Events)
	a.follow(c, &s.out.Decision)
	a.presume(s.cmd)
	s.then(c, s.out, nil)
}
