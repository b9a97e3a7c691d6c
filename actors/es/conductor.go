package es

import (
	"time"

	"github.com/asynkron/protoactor-go/actor"
)

// Conductor is a deterministic goroutine scheduler, which makes a run reproducible from a seed. Under a
// conductor only one goroutine runs at a time. A goroutine that has waited for a turn, a reply or a timer
// resumes only when the conductor lets it. The methods must be safe for concurrent use.
//
// If a conductor also has a method like [time.AfterFunc], it runs the actors' timers. The system then has no
// goroutines between messages, and need not be closed.
type Conductor interface {
	// Enter is called by the running goroutine before it blocks or starts another goroutine. The unblocked or new
	// goroutine then calls wait, which returns when it may run. The conductor must allow for wait never being called.
	Enter() (wait func())
	// Deliver is called just before an actor handles a message. It may let other goroutines run first.
	Deliver(actor string, msg any)
}

// timekeeper is a [Conductor] that runs the actors' timers.
type timekeeper interface {
	AfterFunc(d time.Duration, f func()) *time.Timer
}

// Enter calls [Conductor.Enter] on the system's conductor. Without a conductor, wait does nothing.
func (s *System) Enter() (wait func()) {
	if s.conductor == nil {
		return noWait
	}
	return s.conductor.Enter()
}

func noWait() {}

// unwrap returns msg without this package's wrappers.
func unwrap(msg any) any {
	for {
		switch m := msg.(type) {
		case *numbered:
			msg = m.msg
		case *request:
			msg = m.msg
		default:
			return msg
		}
	}
}

// conducted is a dispatcher that lets an actor process its mailbox only when the conductor allows it.
type conducted struct{ Conductor }

var _ actor.Dispatcher = conducted{}

// Schedule runs turn on a goroutine of its own.
func (c conducted) Schedule(turn func()) {
	wait := c.Enter()
	go func() {
		wait()
		turn()
	}()
}

// Throughput returns how many messages an actor handles before it yields. It is effectively unlimited, because
// [Conductor.Deliver] decides when to yield.
func (conducted) Throughput() int { return 1 << 30 }
