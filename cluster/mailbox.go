package cluster

import (
	"sync"

	"github.com/entropy-fabric/entropy/internal/retry"
)

// mailbox queues notifications from memberlist's callbacks. It is unbounded, because the callbacks run under
// memberlist's lock and blocking one would stall gossip.
type mailbox struct {
	mu    sync.Mutex
	items []sighting
	ready chan struct{} // signaled when items are added
}

func newMailbox() *mailbox { return &mailbox{ready: make(chan struct{}, 1)} }

// put adds a notification to the queue. It never blocks.
func (m *mailbox) put(s sighting) {
	m.mu.Lock()
	m.items = append(m.items, s)
	m.mu.Unlock()
	retry.Wake(m.ready)
}

// take returns everything that was put since the last call, in order.
func (m *mailbox) take() []sighting {
	m.mu.Lock()
	defer m.mu.Unlock()
	items := m.items
	m.items = nil
	return items
}
