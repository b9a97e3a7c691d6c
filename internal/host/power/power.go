// Package power reads a UPS or a laptop's battery, and decides when the machine has lost
// mains power for long enough to act.
package power

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

// DefaultDelay is how long a switch between mains and battery power must last before it starts or ends an evacuation.
const DefaultDelay = 10 * time.Second

// Time limits for an evacuation.
const (
	longestWindow = 2 * time.Minute
	unknownWindow = time.Minute      // the remaining runtime is unknown
	lowWindow     = 15 * time.Second // the host is about to be shut down
)

// Reading is the state of a power supply.
type Reading struct {
	OnBattery bool
	Low       bool          // on battery, and about to run out or be switched off
	Runtime   time.Duration // the remaining time on battery; 0 means unknown
}

// window returns the time allowed for an evacuation. It uses half of the battery's runtime, because such estimates are
// optimistic.
func (r Reading) window() time.Duration {
	w := min(cmp.Or(r.Runtime/2, unknownWindow), longestWindow)
	if r.Low {
		return min(w, lowWindow)
	}
	return w
}

// Source is a power supply.
type Source interface {
	Read(context.Context) (Reading, error)
	// String returns the source's name for use in messages, such as "UPS rack@nas".
	String() string
}

// State is the evacuation decision derived from a source's readings.
type State struct {
	Reason   string    // why to evacuate, or "" if there is no need
	Deadline time.Time // the evacuation's deadline; it only moves earlier
	Warning  string    // "" unless the source cannot be read
}

// Monitor turns readings into a [State]. It has no clock and does no I/O.
type Monitor struct {
	Name  string        // the source's name
	Delay time.Duration // shorter power changes and read failures are ignored

	state   State
	last    Reading
	changed time.Time // when last.OnBattery got its value
	silent  time.Time // when the current series of failed readings began
}

// Observe processes a reading or a read error. An unreadable source is assumed to be unchanged, because the network
// often fails together with the power.
func (m *Monitor) Observe(now time.Time, r Reading, err error) State {
	if err == nil {
		if r.OnBattery != m.last.OnBattery {
			m.changed = now
		}
		m.last, m.silent, m.state.Warning = r, time.Time{}, ""
	} else {
		if m.silent.IsZero() {
			m.silent = now
		}
		if now.Sub(m.silent) >= m.Delay {
			m.state.Warning = fmt.Sprintf("cannot read %s, so a change of power would go unnoticed: %v", m.Name, err)
		}
	}
	settled := now.Sub(m.changed) >= m.Delay
	switch urgent := m.last.Low || m.last.Runtime > 0 && m.last.Runtime < 2*m.Delay; {
	case m.last.OnBattery && (settled || urgent):
		if by := now.Add(m.last.window()); m.state.Reason == "" || by.Before(m.state.Deadline) {
			m.state.Reason, m.state.Deadline = m.Name+" is on battery", by
		}
	case !m.last.OnBattery && settled:
		m.state.Reason, m.state.Deadline = "", time.Time{}
	}
	return m.state
}
