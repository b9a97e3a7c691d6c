// Package incident groups the alarms that have one cause, so that people get one message when it
// begins and one when it ends. The package is pure.
package incident

import (
	"maps"
	"slices"
	"time"
)

// UnknownEntityHint is the hint of the error about a series whose entity has no series at all.
const UnknownEntityHint = "list anomalies with entropy surprise; use KIND:* for all entities of a kind"

// Rule says how an alarm is grouped with others.
type Rule struct {
	ID string // identifies the alarm; it stays the same when the alarm is raised again
	// Topics are what the alarm is about. The alarm joins an incident that covers one of them, or else begins a new incident.
	Topics []string
	// Covers lists the topics on which later alarms join this alarm's incident. Each value says for how long they may
	// join, counted from the start of the incident.
	Covers map[string]time.Duration
	// Symptom marks an alarm that shows an effect rather than a cause. If it joins an incident that began with an alarm
	// about a cause, it neither adds topics to that incident nor keeps it open.
	Symptom bool
	Lasts   bool          // the alarm stays open until it is resolved; otherwise it is momentary
	Wait    time.Duration // if the alarm begins an incident, how long to collect more alarms before announcing it
	Hold    time.Duration // how long that incident must have no open alarms before it ends
	// Fault identifies an alarm and its repeats. Once a fault is over, a repeat begins a new incident, even if other alarms
	// keep the old one open. A fault is over when its alarms have been closed for Hold. It may be "".
	Fault string
	// Lapse is set for an alarm that may stay open after its fault, as that of a lost order does. Such an alarm counts
	// toward its fault only for this long after it is raised.
	Lapse time.Duration
}

// fault is the state of the alarms in an incident that have the same [Rule.Fault].
type fault struct {
	Open  int       // open alarms without a Lapse
	Until time.Time // when it is over, if Open is 0
}

// Alarm is an alarm in an incident.
type Alarm[T any] struct {
	Rule
	Value   T
	Open    bool
	Outcome string // a human-readable description of how the alarm ended
}

// Incident is a group of alarms.
type Incident[T any] struct {
	Alarms    []*Alarm[T] // the first alarm began the incident
	Announced bool        // the caller has sent the first message, or decided against it
	Sent      bool        // the caller has sent it

	byID           map[string]*Alarm[T]
	faults         map[string]fault
	open           int // the number of open alarms that keep the incident from ending
	began, changed time.Time
	hold           time.Duration
}

// Due reports whether the incident should be announced now.
func (x *Incident[T]) Due(now time.Time) bool {
	return !x.Announced && now.Sub(x.began) >= x.Alarms[0].Wait
}

// Quiet reports whether all alarms that keep the incident open have been resolved.
func (x *Incident[T]) Quiet() bool { return x.open == 0 }

// Ended reports whether the incident has been quiet for long enough.
func (x *Incident[T]) Ended(now time.Time) bool { return x.Quiet() && now.Sub(x.changed) >= x.hold }

// Settle lets the incident end as soon as it is quiet, because no relapse is expected.
func (x *Incident[T]) Settle() { x.hold = 0 }

// Prolongs reports whether an alarm keeps the incident from ending while it is open.
func (x *Incident[T]) Prolongs(a *Alarm[T]) bool { return a.Symptom == x.Alarms[0].Symptom }

// Began returns when the incident's first alarm was raised.
func (x *Incident[T]) Began() time.Time { return x.began }

func (x *Incident[T]) setOpen(a *Alarm[T], open bool, now time.Time) {
	change := 0
	if open && !a.Open {
		change = 1
	} else if !open && a.Open {
		change = -1
	}
	if a.Open = open; !x.Prolongs(a) {
		return
	}
	x.changed, x.open = now, x.open+change
	switch f := x.faults[a.Fault]; {
	case a.Fault == "":
	case a.Lapse == 0:
		x.faults[a.Fault] = fault{f.Open + change, now.Add(a.Hold)}
	case open:
		x.faults[a.Fault] = fault{f.Open, now.Add(a.Lapse)}
	}
}

// takes reports whether a new alarm on a topic that the incident covers may join it.
func (x *Incident[T]) takes(r *Rule, now time.Time) bool {
	f, repeat := x.faults[r.Fault]
	return !x.Ended(now) && (!repeat || f.Open > 0 || now.Before(f.Until))
}

// Tracker groups alarms into incidents for one recipient. Its methods are idempotent. It is not safe for concurrent use.
type Tracker[T any] struct {
	all     []*Incident[T]
	byAlarm map[string]*Incident[T]
	covers  map[string]cover[T] // by topic
}

type cover[T any] struct {
	by    *Incident[T]
	until time.Time
}

// NewTracker returns a tracker without incidents.
func NewTracker[T any]() *Tracker[T] {
	return &Tracker[T]{byAlarm: make(map[string]*Incident[T]), covers: make(map[string]cover[T])}
}

// Incidents returns the incidents that have not been forgotten, oldest first.
func (t *Tracker[T]) Incidents() []*Incident[T] { return t.all }

// Alarm returns the alarm with the given ID, or nil if it is unknown or forgotten.
func (t *Tracker[T]) Alarm(id string) *Alarm[T] {
	if x := t.byAlarm[id]; x != nil {
		return x.byID[id]
	}
	return nil
}

// Find returns the incident that an alarm belongs to, or nil if it would begin a new incident.
func (t *Tracker[T]) Find(r *Rule, now time.Time) *Incident[T] {
	if x := t.byAlarm[r.ID]; x != nil && !x.Ended(now) {
		return x
	}
	for _, topic := range r.Topics {
		if c := t.covers[topic]; now.Before(c.until) && c.by.began.Sub(now) <= r.Wait+time.Second && c.by.takes(r, now) { // a replay may reorder alarms
			return c.by
		}
	}
	return nil
}

// Raise adds an alarm to its incident. A new incident absorbs any unannounced symptom alarms whose topics it covers.
func (t *Tracker[T]) Raise(r Rule, value T, now time.Time) *Incident[T] {
	a := &Alarm[T]{Rule: r, Value: value}
	if x := t.Find(&r, now); x != nil {
		t.add(x, a, r.Lasts, now)
		return x
	}
	x := &Incident[T]{byID: make(map[string]*Alarm[T]), faults: make(map[string]fault), began: now, hold: r.Hold}
	t.add(x, a, r.Lasts, now)
	if !r.Symptom {
		t.Forget(func(other *Incident[T]) bool {
			first := other.Alarms[0]
			explained := first.Symptom && !other.Announced && slices.ContainsFunc(first.Topics, func(topic string) bool { return r.Covers[topic] > 0 })
			for i := 0; explained && i < len(other.Alarms); i++ {
				t.add(x, other.Alarms[i], other.Alarms[i].Open, now)
			}
			return explained
		})
	}
	t.all = append(t.all, x)
	return x
}

func (t *Tracker[T]) add(x *Incident[T], a *Alarm[T], open bool, now time.Time) {
	if x.byID[a.ID] == nil {
		x.Alarms, x.byID[a.ID], t.byAlarm[a.ID] = append(x.Alarms, a), a, x
	}
	if x.setOpen(x.byID[a.ID], open, now); x.Prolongs(a) {
		for topic, length := range a.Covers {
			if c, until := t.covers[topic], x.began.Add(length); until.After(c.until) || c.by.Ended(now) {
				t.covers[topic] = cover[T]{x, until}
			}
		}
	}
}

// Resolve ends an alarm, if it is open.
func (t *Tracker[T]) Resolve(id, outcome string, now time.Time) {
	if x := t.byAlarm[id]; x != nil && x.byID[id].Open {
		x.byID[id].Outcome = outcome
		x.setOpen(x.byID[id], false, now)
	}
}

// Reopen opens an alarm of the incident x again, and makes it known under the given ID too.
func (t *Tracker[T]) Reopen(x *Incident[T], a *Alarm[T], id string, now time.Time) {
	t.byAlarm[id], x.byID[id], a.Outcome = x, a, ""
	x.setOpen(a, true, now)
}

// ForgetEnded drops the announced incidents that have ended.
func (t *Tracker[T]) ForgetEnded(now time.Time) {
	t.Forget(func(x *Incident[T]) bool { return x.Announced && x.Ended(now) })
}

// Forget drops the incidents for which drop returns true.
func (t *Tracker[T]) Forget(drop func(*Incident[T]) bool) {
	gone := make(map[*Incident[T]]bool)
	t.all = slices.DeleteFunc(t.all, func(x *Incident[T]) bool {
		if drop(x) {
			gone[x] = true
		}
		return gone[x]
	})
	if len(gone) > 0 {
		maps.DeleteFunc(t.byAlarm, func(_ string, x *Incident[T]) bool { return gone[x] })
		maps.DeleteFunc(t.covers, func(_ string, c cover[T]) bool { return gone[c.by] })
	}
}
