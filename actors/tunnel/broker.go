// Package tunnel joins clients that want to reach something at a worker with the
// connection that the worker opens for it: workers are not dialable.
//
// It holds nothing but the tunnels that are being opened, and only in memory: after
// a restart of the control plane both sides ask again.
package tunnel

import (
	"context"
	"io"
	"net"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
)

const (
	// patience is how long a worker may take to answer an order.
	patience = 10 * time.Second
	// again is after how long an order without an answer is given out once more: the
	// reply that held it may be lost.
	again = 2 * time.Second
	// maxWaiting bounds the orders of one worker that are not answered yet.
	maxWaiting = 128
)

// Broker joins tunnels. Its methods may be called from any goroutine.
type Broker struct {
	mu      sync.Mutex
	workers map[entropy.WorkerID]*station
}

// station is where a worker hears of its orders.
type station struct {
	polled bool          // the worker has asked at least once: it knows what tunnels are
	orders []*order      // not answered, the oldest first
	wake   chan struct{} // closed and replaced when an order comes
}

type order struct {
	entropy.TunnelOrder
	told time.Time // when it was last given out
	conn chan io.ReadWriteCloser
}

// New returns a broker that knows no worker.
func New() *Broker { return &Broker{workers: map[entropy.WorkerID]*station{}} }

// station returns that of a worker. The lock is held.
func (b *Broker) station(w entropy.WorkerID) *station {
	s := b.workers[w]
	if s == nil {
		s = &station{wake: make(chan struct{})}
		b.workers[w] = s
	}
	return s
}

// Polled reports whether the worker has asked for orders since the start.
func (b *Broker) Polled(w entropy.WorkerID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.station(w).polled
}

// Waiting reports whether the worker has orders that it has not answered.
func (b *Broker) Waiting(w entropy.WorkerID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.workers[w]
	return s != nil && len(s.orders) > 0
}

// Open orders a tunnel of a worker and returns this side of it.
func (b *Broker) Open(ctx context.Context, w entropy.WorkerID, o entropy.TunnelOrder) (io.ReadWriteCloser, error) {
	o.ID = entropy.NewID()
	mine := &order{TunnelOrder: o, conn: make(chan io.ReadWriteCloser, 1)}
	b.mu.Lock()
	s := b.station(w)
	if len(s.orders) >= maxWaiting {
		b.mu.Unlock()
		return nil, entropy.Errorf(entropy.CodeOverloaded, "%d tunnels to worker %s are already being opened", maxWaiting, w).WithHint("try again in a moment")
	}
	s.orders = append(s.orders, mine)
	s.ring()
	b.mu.Unlock()
	late := time.NewTimer(patience)
	defer late.Stop()
	select {
	case conn := <-mine.conn:
		return conn, nil
	case <-late.C:
	case <-ctx.Done():
	}
	if b.remove(w, o.ID) == nil { // it was answered just now
		return <-mine.conn, nil
	}
	if ctx.Err() != nil {
		return nil, entropy.Errorf(entropy.CodeUnavailable, "the tunnel was canceled: %v", context.Cause(ctx))
	}
	return nil, entropy.Errorf(entropy.CodeUnavailable, "worker %s is not responding", w).WithHint("check its state with entropy workers")
}

// ring wakes who waits for orders. The lock is held.
func (s *station) ring() {
	close(s.wake)
	s.wake = make(chan struct{})
}

// remove takes an order out and returns it; nil when it is not there.
func (b *Broker) remove(w entropy.WorkerID, id string) *order {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.station(w)
	for i, o := range s.orders {
		if o.ID == id {
			s.orders = append(s.orders[:i:i], s.orders[i+1:]...)
			return o
		}
	}
	return nil
}

// Orders waits until a worker has orders that it was not told of, or wait has passed.
func (b *Broker) Orders(ctx context.Context, w entropy.WorkerID, wait time.Duration) []entropy.TunnelOrder {
	over := time.NewTimer(wait)
	defer over.Stop()
	for {
		b.mu.Lock()
		s := b.station(w)
		s.polled = true
		due, next := s.due(time.Now())
		wake := s.wake
		b.mu.Unlock()
		if len(due) > 0 {
			return due
		}
		repeat := time.NewTimer(next)
		select {
		case <-wake:
		case <-repeat.C:
		case <-over.C:
			repeat.Stop()
			return []entropy.TunnelOrder{}
		case <-ctx.Done():
			repeat.Stop()
			return []entropy.TunnelOrder{}
		}
		repeat.Stop()
	}
}

// due returns the orders to give out now, and when to look again. The lock is held.
func (s *station) due(now time.Time) (list []entropy.TunnelOrder, next time.Duration) {
	next = time.Hour
	for _, o := range s.orders {
		if rest := again - now.Sub(o.told); !o.told.IsZero() && rest > 0 {
			next = min(next, rest)
			continue
		}
		o.told = now
		list = append(list, o.TunnelOrder)
	}
	return list, next
}

// Answer returns the worker's side of the tunnel that it was told of.
func (b *Broker) Answer(w entropy.WorkerID, id string) (io.ReadWriteCloser, error) {
	o := b.remove(w, id)
	if o == nil {
		return nil, entropy.Errorf(entropy.CodeNotFound, "no client is waiting for tunnel %.64q", id)
	}
	client, worker := net.Pipe()
	o.conn <- client
	return worker, nil
}
