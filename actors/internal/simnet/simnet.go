// Package simnet simulates the network for the simulator and the harness. It drops, duplicates and delays
// messages, as determined by the run's seed.
package simnet

import "time"

// fastest is the shortest time that a message takes, unless it is late.
const fastest = 100 * time.Microsecond

// Faults are the probabilities of what can happen to a message. The zero value is a
// reliable network.
type Faults struct {
	Drop, Duplicate, Late float64
	Latest                time.Duration // the longest that a late message takes
}

// Network carries the messages of one simulation run. Its functions use the run's seeded generator, so
// reordering the calls in [Network.Send] changes the run that a seed produces.
type Network struct {
	Faults  Faults
	Slowest time.Duration // the longest that a message takes, unless it is late

	Now     func() time.Duration                        // virtual time
	Chance  func(p float64) bool                        // true with probability p
	Between func(low, high time.Duration) time.Duration // draws from [low, high)
}

// Link connects a worker or a client with the control plane.
type Link struct {
	Name     string
	Up, Down Path // to the control plane, and back
}

// Path is one direction of a link.
type Path struct {
	CutUntil time.Duration // the path is down until this time, and messages that arrive earlier are lost
}

// Heal ends the cuts in both directions.
func (l *Link) Heal() { l.Up, l.Down = Path{}, Path{} }

// Send sends a message along a path. It calls arrive once for each copy that arrives: never, once or twice. The after
// argument schedules a delayed function call at the receiver.
func (n *Network) Send(p *Path, after func(time.Duration, func()), arrive func()) {
	copies := 1
	if n.happens(n.Faults.Duplicate) {
		copies = 2
	}
	for range copies {
		if n.happens(n.Faults.Drop) {
			continue
		}
		took := n.Between(fastest, n.Slowest)
		if n.happens(n.Faults.Late) {
			took = n.Between(0, n.Faults.Latest)
		}
		after(took, func() {
			if n.Now() >= p.CutUntil {
				arrive()
			}
		})
	}
}

// happens returns true with probability p. It consumes no random number if p is 0.
func (n *Network) happens(p float64) bool { return p > 0 && n.Chance(p) }
