// Package tunnel brokers reverse tunnels from clients to workers. Workers accept no connections, so a worker polls
// for tunnel requests ("orders") and opens a connection for each, which the broker joins to the client's.
//
// The broker holds only pending requests, and only in memory. After a restart of the control plane, both sides
// retry.
package tunnel

import (
	"context"
	"io"
	"net"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

const (
	// answerTimeout is how long a worker may take to answer an order.
	answerTimeout = 10 * time.Second
	// resendInterval is the interval at which an unanswered order is resent, in case the reply that carried it was lost.
	resendInterval = 2 * time.Second
	// maxWaiting bounds the orders of one worker that are not answered yet.
	maxWaiting = 128
)

// Broker pairs the client and worker ends of tunnels. It is safe for concurrent use.
type Broker struct {
	mu      sync.Mutex
	workers map[entropy.WorkerID]*station
}

// station holds the pending orders of one worker.
type station struct {
	orders []*order      // not answered, the oldest first
	wake   chan struct{} // closed and replaced when an order comes
}

type order struct {
	jobs.TunnelOrder
	sentAt time.Time // when it was last sent to the worker
	conn   chan io.ReadWriteCloser
}

// New returns an empty broker.
func New() *Broker { return &Broker{workers: map[entropy.WorkerID]*station{}} }

// station returns a worker's station, creating it if necessary. The caller holds the lock.
func (b *Broker) station(w entropy.WorkerID) *station {
	s := b.workers[w]
	if s == nil {
		s = &station{wake: make(chan struct{})}
		b.workers[w] = s
	}
	return s
}

// Waiting reports whether the worker has orders that it has not answered.
func (b *Broker) Waiting(w entropy.WorkerID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.workers[w]
	return s != nil && len(s.orders) > 0
}

// Open requests a tunnel from a worker and returns the client's end.
func (b *Broker) Open(ctx context.Context, w entropy.WorkerID, o jobs.TunnelOrder) (io.ReadWriteCloser, error) {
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
	late := time.NewTimer(answerTimeout)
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

// ring wakes the calls that are waiting for orders. The caller holds the lock.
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

// Orders returns a worker's new orders and those due for a resend. It blocks for up to wait if there are none.
func (b *Broker) Orders(ctx context.Context, w entropy.WorkerID, wait time.Duration) []jobs.TunnelOrder {
	over := time.NewTimer(wait)
	defer over.Stop()
	for {
		b.mu.Lock()
		s := b.station(w)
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
			return []jobs.TunnelOrder{}
		case <-ctx.Done():
			repeat.Stop()
			return []jobs.TunnelOrder{}
		}
		repeat.Stop()
	}
}

// due returns the orders to send now, and the time until the next resend. The caller holds the lock.
func (s *station) due(now time.Time) (list []jobs.TunnelOrder, next time.Duration) {
	next = time.Hour
	for _, o := range s.orders {
		if rest := resendInterval - now.Sub(o.sentAt); !o.sentAt.IsZero() && rest > 0 {
			next = min(next, rest)
			continue
		}
		o.sentAt = now
		list = append(list, o.TunnelOrder)
	}
	return list, next
}

// Answer accepts the order with the given ID and returns the worker's end of its tunnel.
func (b *Broker) Answer(w entropy.WorkerID, id string) (io.ReadWriteCloser, error) {
	o := b.remove(w, id)
	if o == nil {
		return nil, entropy.Errorf(entropy.CodeNotFound, "no client is waiting for tunnel %.64q", id)
	}
	client, worker := net.Pipe()
	o.conn <- client
	return worker, nil
}
