package turns

import (
	"cmp"
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/internal/format/actorid"
)

const (
	retryInterval = 2 * time.Second
	maxRounds     = 64 // that run at once
)

// courier is the actor that schedules rounds of delivery, at most one at a time for each named actor. It needs no durable
// state: when it starts, it visits every actor that may have work left.
type courier struct {
	s       *Service
	actors  map[entropy.JobID]*agenda
	ready   []entropy.JobID // actors that are due and have no round running
	running int
}

// agenda is the work for an actor's next round.
type agenda struct {
	due, running bool
	retrying     bool            // a retry message is on its way
	children     []entropy.JobID // those that may have ended, or must be canceled
	allChildren  bool            // any child may have ended
}

// The courier's messages.
type (
	visit struct {
		actor, child entropy.JobID
		allChildren  bool
	}
	revisit   entropy.JobID
	roundOver struct {
		actor    entropy.JobID
		children []entropy.JobID
		stalled  bool
		err      error
	}
	search     struct{}
	searchOver struct{ err error }
)

// Receive handles one message.
func (x *courier) Receive(c *es.Context) {
	switch m := c.Message().(type) {
	case es.Started:
		x.actors = map[entropy.JobID]*agenda{}
		x.search(c)
	case search:
		x.search(c)
	case searchOver:
		if x.failed(m.err) {
			c.After(retryInterval, search{})
		}
	case visit:
		x.add(m)
	case revisit:
		x.add(visit{actor: entropy.JobID(m)}).retrying = false
	case roundOver:
		x.onRoundOver(c, m)
	case es.Stopped:
		return
	}
	x.startRounds(c)
}

func (x *courier) failed(err error) bool {
	if err != nil && x.s.cfg.Operations.Writable() == nil {
		x.s.cfg.Logger.Warn("cannot deliver the effects of turns; retrying later", "error", err)
	}
	return err != nil
}

func (x *courier) search(c *es.Context) {
	self, cfg := c.Self(), &x.s.cfg
	c.Go(func() any {
		return searchOver{cmp.Or(cfg.EachWake(context.Background(), func(id entropy.JobID, _ time.Time) error {
			if actorid.Reserved(id) {
				self.Tell(visit{actor: id, allChildren: true})
			}
			return nil
		}), cfg.Actions.EachOpenAction(func(a *actions.Action) { // its actor may have been canceled just before a crash
			if v, ok := visitFor(a); ok {
				self.Tell(v)
			}
		}))}
	})
}

func (x *courier) add(v visit) *agenda {
	a := x.actors[v.actor]
	if a == nil {
		a = new(agenda)
		x.actors[v.actor] = a
	}
	if !a.due && !a.running {
		x.ready = append(x.ready, v.actor)
	}
	if a.due, a.allChildren = true, a.allChildren || v.allChildren; v.child != "" {
		a.children = append(a.children, v.child)
	}
	return a
}

func (x *courier) startRounds(c *es.Context) {
	for ; len(x.ready) > 0 && x.running < maxRounds; x.ready = x.ready[1:] {
		id, s := x.ready[0], x.s
		work := *x.actors[id]
		*x.actors[id] = agenda{running: true, retrying: work.retrying}
		x.running++
		c.Go(func() any {
			stalled, err := s.runRound(id, work.children, work.allChildren)
			return roundOver{id, work.children, stalled, err}
		})
	}
}

func (x *courier) onRoundOver(c *es.Context, m roundOver) {
	a := x.actors[m.actor]
	if a == nil || !a.running { // the courier was restarted
		return
	}
	x.running--
	if a.running = false; m.err != nil {
		a.allChildren, a.children = true, append(a.children, m.children...) // a canceled actor no longer lists its children
	}
	if (x.failed(m.err) || m.stalled) && !a.retrying {
		a.retrying = true
		c.After(retryInterval, revisit(m.actor))
	}
	if a.due {
		x.ready = append(x.ready, m.actor)
	} else if !a.retrying {
		delete(x.actors, m.actor)
	}
}
