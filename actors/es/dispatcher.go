package es

import (
	"sync"

	"github.com/asynkron/protoactor-go/actor"
)

// pool is a dispatcher that runs turns in FIFO order. In a turn, one actor handles the messages in its mailbox. The
// pool uses as few goroutines as possible, because a goroutine that runs many turns in a row keeps its stack in the CPU
// cache. A turn may block without delaying the others: another goroutine is woken whenever the queue is not empty.
type pool struct {
	mu     sync.Mutex
	turns  []func()
	waking bool            // a goroutine was woken and has not checked the queue yet
	idle   []chan struct{} // wake-up channels of the idle goroutines, each with a buffer of one
	closed bool
}

// maxIdle is the number of idle goroutines kept, so that their grown stacks are reused.
const maxIdle = 256

var _ actor.Dispatcher = (*pool)(nil)

// newPool returns a pool whose idle goroutines exit when the channel is closed.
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

// Throughput returns how many messages an actor handles before it yields to other goroutines.
func (p *pool) Throughput() int { return 300 }

// wake wakes or starts a goroutine to run the queued turns. The caller holds the lock.
func (p *pool) wake() {
	if p.waking || len(p.turns) == 0 {
		return
	}
	p.waking = true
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

// drain runs queued turns until none is left. It then adds the signal channel to p.idle and returns true, or returns
// false if the goroutine should exit.
func (p *pool) drain(signal chan struct{}) bool {
	p.mu.Lock()
	p.waking = false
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
