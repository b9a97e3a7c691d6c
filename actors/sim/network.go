package sim

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/simnet"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// link is the connection of a worker or the client to the control plane.
type link struct {
	simnet.Link
	session entropy.WorkerID
	host    *worker // nil for the client's link
}

// cut disconnects the uplink (side 0), the downlink (1) or both (2) until the given time.
func (l *link) cut(side int, until time.Duration) {
	if side != 1 {
		l.Up.CutUntil = max(l.Up.CutUntil, until)
	}
	if side != 0 {
		l.Down.CutUntil = max(l.Down.CutUntil, until)
	}
}

// request sends body to the control plane and calls answered for each reply that arrives: none, one or several.
func (w *world) request(l *link, body any, answered func(any, error)) {
	if l.host != nil && w.chaos && w.chance(w.shape.forged) {
		w.forge(l.host, body)
	}
	arrive := func() {
		if w.ctl == nil {
			return // the control plane is down
		}
		c := w.ctl
		c.guard(func() {
			w.happens('>', l.Name)
			w.trace.mixString(kindOf(body))
			if w.trace.on {
				w.note("%s> %s", l.Name, describe(body))
			}
			c.receive(c.session(l.session), body, func(v any, err error) { w.respond(l, v, err, answered) })
		})()
	}
	w.net.Send(&l.Up, w.after, arrive)
	if _, ok := body.(*jobs.Registration); ok && w.net.Faults.Late > 0 && w.chance(.2) {
		w.after(w.between(0, w.shape.latest), arrive) // registrations are rare, and a late duplicate is the hardest case
	}
}

// respond sends an answer back.
func (w *world) respond(l *link, v any, err error, answered func(any, error)) {
	w.net.Send(&l.Down, w.after, func() {
		arrive := func() {
			w.happens('<', l.Name)
			w.trace.mixString(string(entropy.ErrorCode(err)))
			if w.trace.on {
				w.note("%s< %s %s", l.Name, describe(v), describeError(err))
			}
			answered(v, err)
		}
		if l.host == nil || w.now >= l.host.frozenUntil {
			arrive()
		} else if w.chance(.5) { // it waits in the suspended host's kernel
			w.at(l.host.frozenUntil, arrive)
		}
	})
}

// forge makes another worker send a copy of victim's message under its own identity.
func (w *world) forge(victim *worker, body any) {
	thief := w.workers[w.rng.IntN(len(w.workers))]
	if thief == victim || thief.agent == nil || thief.agent.inc == 0 {
		return
	}
	inc := thief.agent.inc
	switch m := body.(type) {
	case *jobs.AckRequest:
		body = &jobs.AckRequest{Incarnation: inc, Items: m.Items}
	case *jobs.RefuseRequest:
		body = &jobs.RefuseRequest{Incarnation: inc, Items: m.Items}
	case *jobs.CompleteRequest:
		body = &jobs.CompleteRequest{Incarnation: inc, Items: m.Items}
	case *jobs.Heartbeat:
		thief.agent.beatSeq++
		body = &jobs.Heartbeat{Incarnation: inc, Seq: thief.agent.beatSeq, Held: m.Held}
	default:
		return
	}
	w.tally[Forged]++
	w.note("%s forges:", thief.id)
	w.after(w.between(0, 50*time.Millisecond), func() {
		if c := w.ctl; c != nil {
			c.guard(func() { c.receive(c.session(thief.id), body, func(any, error) {}) })()
		}
	})
}
