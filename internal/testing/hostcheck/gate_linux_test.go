package hostcheck

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// gate forwards TCP connections to a target, and can make it look absent, frozen or slow.
type gate struct {
	address string
	target  atomic.Pointer[string]
	slow    atomic.Bool

	mu             sync.Mutex
	changed        *sync.Cond
	absent, frozen bool
	open           []net.Conn
}

// slowDelay is the delay that a slow gate adds in each direction.
const slowDelay = 150 * time.Millisecond

func newGate(t *testing.T) *gate {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	g := &gate{address: l.Addr().String()}
	g.changed = sync.NewCond(&g.mu)
	t.Cleanup(func() { l.Close(); g.setAbsent(true); g.setFrozen(false) })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			g.connect(c)
		}
	}()
	return g
}

func (g *gate) connect(client net.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.absent {
		client.Close()
		return
	}
	server, err := net.Dial("tcp", *g.target.Load())
	if err != nil {
		client.Close()
		return
	}
	g.open = append(g.open, client, server)
	go g.copy(client, server)
	go g.copy(server, client)
}

func (g *gate) copy(to, from net.Conn) {
	defer to.Close()
	for b := make([]byte, 256<<10); ; {
		n, err := from.Read(b)
		g.mu.Lock()
		for g.frozen {
			g.changed.Wait()
		}
		g.mu.Unlock()
		if g.slow.Load() {
			await.Elapse(slowDelay)
		}
		if _, failed := to.Write(b[:n]); err != nil || failed != nil {
			return
		}
	}
}

func (g *gate) setAbsent(absent bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.absent = absent; absent {
		for _, c := range g.open {
			c.Close()
		}
		g.open = nil
	}
}

func (g *gate) setFrozen(frozen bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.frozen = frozen
	g.changed.Broadcast()
}
