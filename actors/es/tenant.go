package es

// numbered wraps a message with a sequence number, which starts at 1 whenever the entity is brought into memory.
type numbered struct {
	n   uint64
	msg any
}

// entityHost wraps an entity to count its messages and to report to Shards when it is idle.
type entityHost struct {
	Idler
	life    *resident
	all     *Shards
	handled uint64
}

// Receive unwraps a numbered message. Messages from the entity's own timers are not numbered.
func (t *entityHost) Receive(c *Context) {
	if n, ok := c.msg.(*numbered); ok {
		t.handled = n.n
		c.msg = n.msg
		if r, ok := n.msg.(*request); ok {
			c.msg, c.req = r.msg, r
		}
	}
	t.Idler.Receive(c)
	if _, stopped := c.msg.(Stopped); stopped {
		if t.all.removeCrashed(t.life) {
			t.all.keeper.Tell(givenUp{t.life.id})
		}
		return
	}
	if t.handled == 0 || c.shell.pause != nil {
		return
	}
	if idle, now := t.Idle(); idle {
		t.all.idle(t.life, t.handled, now)
	}
}

// keeper is the actor that evicts idle entities and restarts those that their supervisor gave up on.
type keeper struct{ all *Shards }

type sweep struct{}

// givenUp reports that an entity crashed too often and was stopped. The next message recreates it. Because its
// timers are gone and no message may come, the keeper sends it Started after a delay.
type givenUp struct{ id string }

type startAgain struct{ id string }

// Receive handles one message.
func (k *keeper) Receive(c *Context) {
	switch m := c.Message().(type) {
	case Started:
		c.After(k.all.cfg.IdleAfter, sweep{})
	case sweep:
		k.all.sweep()
		c.After(k.all.cfg.IdleAfter/2, sweep{})
	case givenUp:
		c.After(restartWindow, startAgain(m))
	case startAgain:
		k.all.Tell(m.id, Started{Again: true})
	}
}
