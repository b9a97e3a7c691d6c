package entropytest

import (
	"runtime"
	"sync"
	"time"
	"weak"
)

// conductor runs the actors of a [Memory] so that they need no explicit shutdown. An actor has a goroutine only while
// it processes messages, and the runtime's timers hold only weak references to the actors. The actors therefore live
// exactly as long as the Memory or a call to it.
//
// runtime.AddCleanup could not do this: it may run during the last call, and it runs outside
// of a testing/synctest bubble.
type conductor struct {
	mu      sync.Mutex
	pending map[*func()]bool // the functions of the timers that have not fired
}

func newConductor() *conductor { return &conductor{pending: make(map[*func()]bool)} }

// Enter never blocks, so all goroutines run concurrently. The function that it returns keeps c, and thus its timers,
// alive while a call waits for an answer.
func (c *conductor) Enter() (wait func()) { return func() { runtime.KeepAlive(c) } }

// Deliver does nothing.
func (c *conductor) Deliver(string, any) {}

// AfterFunc is [time.AfterFunc], except that the timer does not keep f alive: only c does.
func (c *conductor) AfterFunc(d time.Duration, f func()) *time.Timer {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending[&f] = true
	owner, callback := weak.Make(c), weak.Make(&f)
	return time.AfterFunc(d, func() {
		if c, f := owner.Value(), callback.Value(); c != nil && f != nil {
			c.mu.Lock()
			delete(c.pending, f)
			c.mu.Unlock()
			(*f)()
		}
	})
}
