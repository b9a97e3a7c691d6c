package es

import (
	"sync"

	"github.com/asynkron/protoactor-go/actor"
)

// pool runs actor turns in their order, on as few goroutines as it can: a goroutine that runs a
// thousand turns in a row has its stack in the cache. A turn may block, and no other turn waits
// for it, because one more goroutine is on its way whenever a turn is queued.
type pool struct {
	mu     sync.Mutex
	turns  []func()
	coming bool            // a goroutine was woken, and has not looked at turns yet
	idle   []chan struct{} // of the goroutines without a turn; each has room for one signal
	closed bool
}

// maxIdle is how many goroutines without a turn are kept, with their grown stacks.
const maxIdle = 256

var _ actor.Dispatcher = (*pool)(nil)

// newPool returns a pool whose idle goroutines end when closed is.
func newPool(closed <-chan struct{}) *pool {
	p := new(pool)
	go func() {
		<-closed
		p.mu.Lock()
		defer p.mu.Unlock()
		p.closed = true
		for _, ch := range p.idle {
			close(ch)
		}
		p.idle = nil
	}()
	return p
}

// Schedule queues a turn.
func (p *pool) Schedule(turn func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.turns = append(p.turns, turn)
	p.wake()
}

// Throughput is how many messages a turn handles before it lets others run.
func (p *pool) Throughput() int { return 300 }

// wake has a goroutine come for the queued turns. The caller holds the lock.
func (p *pool) wake() {
	if p.coming || len(p.turns) == 0 {
		return
	}
	p.coming = true
	n := len(p.idle)
	if n == 0 {
		go p.work()
		return
	}
	p.idle[n-1] <- struct{}{}
	p.idle = p.idle[:n-1]
}

func (p *pool) work() {
	signal := make(chan struct{}, 1)
	for open := true; open && p.drain(signal); {
		_, open = <-signal
	}
}

// drain runs turns until none is left. It reports whether it has listed the goroutine as idle.
func (p *pool) drain(signal chan struct{}) bool {
	p.mu.Lock()
	p.coming = false
	for len(p.turns) > 0 {
		turn := p.turns[0]
		p.turns[0], p.turns = nil, p.turns[1:]
		p.wake()
		p.mu.Unlock()
		turn()
		p.mu.Lock()
	}
	defer p.mu.Unlock()
	if p.closed || len(p.idle) >= maxIdle {
		return false
	}
	p.idle = append(p.idle, signal)
	return true
}
