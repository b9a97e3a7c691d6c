package es

import (
	"fmt"
	"runtime/debug"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/entropy-fabric/entropy"
)

// shell adapts an Actor to protoactor. The same shell is reused after the actor crashes, so messages that were stashed
// during a pause are not lost.
type shell struct {
	sys      *System
	name     string
	newActor func() Actor
	inner    Actor
	again    bool // the actor was recreated after a crash
	ctx      Context

	pause *pause // nil unless the actor is paused
	stash []any  // the messages that came during a pause, the oldest first
}

// produce creates the actor, initially and after each crash.
func (s *shell) produce(*actor.ActorSystem) actor.Actor {
	s.again, s.inner, s.pause = s.inner != nil, s.newActor(), nil
	return s
}

// Receive implements protoactor's actor.
func (s *shell) Receive(pc actor.Context) {
	switch m := pc.Message().(type) {
	case *actor.Started:
		s.handle(pc, Started{Again: s.again}, nil)
	case *actor.Stopped:
		s.handle(pc, Stopped{}, nil)
		return
	case *actor.Stopping, *actor.Restarting, *actor.Terminated:
		return
	case *pause:
		if m != s.pause {
			return // the pause predates a crash
		}
		s.pause = nil
		s.handle(pc, &m.Resumed, m.req)
	default:
		if s.pause != nil {
			s.stash = append(s.stash, m)
			return
		}
		s.handle(pc, m, nil)
	}
	for s.pause == nil && len(s.stash) > 0 {
		m := s.stash[0]
		s.stash[0], s.stash = nil, s.stash[1:]
		s.handle(pc, m, nil)
	}
}

// handle gives the actor one message.
func (s *shell) handle(pc actor.Context, msg any, req *request) {
	if r, ok := msg.(*request); ok {
		msg, req = r.msg, r
	}
	c := &s.ctx
	*c = Context{pc: pc, sys: s.sys, shell: s, msg: msg, req: req}
	if s.sys.conductor != nil {
		s.sys.conductor.Deliver(s.name, unwrap(c.msg))
	}
	defer s.crash(c)
	s.inner.Receive(c)
	c.msg, c.req = nil, nil // an idle actor must not keep its last message in memory
}

// crash logs a panic, fails the pending request, and panics again so that protoactor restarts the actor.
func (s *shell) crash(c *Context) {
	r := recover()
	if r == nil {
		return
	}
	s.sys.log.Error("actor crashed", "actor", s.name, "message", fmt.Sprintf("%T", c.msg), "panic", r, "stack", string(debug.Stack()))
	if c.req != nil {
		c.req.answer(nil, entropy.Errorf(entropy.CodeUnknown, "the control plane's actor %s crashed; the outcome is unknown", s.name).
			WithHint("repeat the call with the same identifiers; the stack trace is in the control plane's log"))
	}
	panic(r)
}
