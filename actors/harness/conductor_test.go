package harness

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync"
	"testing/synctest"
	"time"
)

// conductor lets one goroutine run at a time. Each runnable goroutine waits at a gate. The loop opens one gate, waits
// until all goroutines are blocked, and opens the next.
type conductor struct {
	mu    sync.Mutex
	next  uint64
	gates []*gate       // closed gates at which a goroutine is waiting
	bell  chan struct{} // signals that a goroutine may have reached a gate
	rng   *rand.Rand    // used only by the running goroutine, or by the loop when none runs
	order order
	lag   float64 // probability of a delay before the next gate opens
	turns int
	step  func(g *gate) // called for every gate that opens
	over  bool          // the history has ended: everything is dead
}

// gate blocks a goroutine that has finished waiting for something, until the conductor lets it run. Goroutines that
// wake at the same instant reach their gates in any order. To keep runs deterministic, a gate therefore gets its number
// earlier: before the goroutine starts to wait, while it is the only one running.
type gate struct {
	number uint64
	plane  *plane
	open   chan struct{}
}

// plane is a simulated process or machine, whose goroutines are paused and killed together.
type plane struct {
	name   string
	parent *plane // pausing or killing the parent also affects this plane
	dead   bool
	paused bool
}

func (p *plane) isDead() bool { return p != nil && (p.dead || p.parent.isDead()) }

func (p *plane) isPaused() bool { return p != nil && (p.paused || p.parent.isPaused()) }

// order is the conductor's strategy for choosing among runnable goroutines.
type order int

const (
	anyOrder    order = iota // uniformly at random
	oldestFirst              // usually the goroutine that began to wait first
	newestFirst              // usually the goroutine that began to wait last
	orders
)

func newConductor(rng *rand.Rand) *conductor {
	return &conductor{bell: make(chan struct{}, 1), rng: rng, step: func(*gate) {}}
}

// enter creates a gate for a goroutine of the simulated process p. Call it before the goroutine blocks or starts. The
// goroutine calls the returned function when it wakes. That function blocks until it is the goroutine's turn, and
// reports whether p is still alive.
func (c *conductor) enter(p *plane) (wait func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isDead(p) {
		return func() bool { return false }
	}
	c.next++
	g := &gate{number: c.next, plane: p, open: make(chan struct{})}
	return func() bool { return c.pass(g) }
}

// pass waits at a gate until it is opened. Goroutines of a killed plane pass immediately.
func (c *conductor) pass(g *gate) bool {
	c.mu.Lock()
	if c.isDead(g.plane) {
		c.mu.Unlock()
		return false
	}
	c.gates = append(c.gates, g)
	c.mu.Unlock()
	c.ring()
	<-g.open
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.isDead(g.plane)
}

func (c *conductor) ring() {
	select {
	case c.bell <- struct{}{}:
	default:
	}
}

func (c *conductor) isDead(p *plane) bool { return c.over || p.isDead() }

// kill kills p, or every plane if p is nil. Its goroutines then run uncontrolled, which is harmless because they no
// longer touch shared state.
func (c *conductor) kill(p *plane) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p == nil {
		c.over = true
	} else {
		p.dead = true
	}
	c.gates = slices.DeleteFunc(c.gates, func(g *gate) bool {
		if c.isDead(g.plane) {
			close(g.open)
			return true
		}
		return false
	})
}

// alive reports whether p lives.
func (c *conductor) alive(p *plane) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.isDead(p)
}

// pause stops a plane, or lets it go on. Only the running goroutine may call it.
func (c *conductor) pause(p *plane, paused bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p.paused = paused
}

// run opens gates until done returns true. It calls done when all goroutines are blocked. Call run from the goroutine
// that created the synctest bubble.
func (c *conductor) run(done func() bool) {
	for {
		synctest.Wait()
		if done() {
			return
		}
		g := c.pick()
		if g == nil {
			<-c.bell // virtual time passes
			continue
		}
		if c.lag > 0 && c.rng.Float64() < c.lag {
			<-time.After(time.Duration(c.rng.Int64N(int64(3 * time.Millisecond))))
			synctest.Wait()
		}
		c.turns++
		c.step(g)
		close(g.open)
	}
}

// pick chooses a random gate of a running plane. It returns nil if there is none.
func (c *conductor) pick() *gate {
	c.mu.Lock()
	defer c.mu.Unlock()
	slices.SortFunc(c.gates, func(a, b *gate) int { return cmp.Compare(a.number, b.number) })
	var runnable []int
	for i, g := range c.gates {
		if !g.plane.isPaused() {
			runnable = append(runnable, i)
		}
	}
	if len(runnable) == 0 {
		return nil
	}
	i := runnable[c.draw(len(runnable))]
	g := c.gates[i]
	c.gates = slices.Delete(c.gates, i, i+1)
	return g
}

func (c *conductor) draw(n int) int {
	if n == 1 {
		return 0
	}
	if c.order != anyOrder && c.rng.IntN(10) > 0 {
		if c.order == oldestFirst {
			return 0
		}
		return n - 1
	}
	return c.rng.IntN(n)
}
