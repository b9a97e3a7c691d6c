package incident

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"
)

// saved is the stored form of an incident. Its field names, and those of the types in it, are a file format.
type saved[T any] struct {
	Alarms          []savedAlarm[T]
	Announced, Sent bool
	Faults          map[string]fault
	Covers          map[string]time.Time
	Began, Changed  time.Time
	Hold            time.Duration
}

type savedAlarm[T any] struct {
	Alarm[T]
	KnownAs []string // the IDs under which the tracker finds it
}

// MarshalJSON encodes all incidents. Equal states give equal bytes.
func (t *Tracker[T]) MarshalJSON() ([]byte, error) {
	ids := make(map[*Alarm[T]][]string)
	for _, id := range slices.Sorted(maps.Keys(t.byAlarm)) {
		ids[t.Alarm(id)] = append(ids[t.Alarm(id)], id)
	}
	all, covers := make([]saved[T], len(t.all)), make(map[*Incident[T]]map[string]time.Time)
	for i, x := range t.all {
		covers[x] = make(map[string]time.Time)
		all[i] = saved[T]{Announced: x.Announced, Sent: x.Sent, Faults: x.faults, Covers: covers[x], Began: x.began, Changed: x.changed, Hold: x.hold}
		for _, a := range x.Alarms {
			all[i].Alarms = append(all[i].Alarms, savedAlarm[T]{*a, ids[a]})
		}
	}
	for topic, c := range t.covers {
		covers[c.by][topic] = c.until
	}
	return json.Marshal(all)
}

// UnmarshalJSON replaces the tracker's incidents with those that [Tracker.MarshalJSON] encoded.
func (t *Tracker[T]) UnmarshalJSON(data []byte) error {
	var all []saved[T]
	if err := json.Unmarshal(data, &all); err != nil {
		return err
	}
	*t = *NewTracker[T]()
	for i := range all {
		s := &all[i]
		if len(s.Alarms) == 0 || s.Faults == nil {
			return errors.New("an incident is incomplete")
		}
		t.restore(s)
	}
	return nil
}

func (t *Tracker[T]) restore(s *saved[T]) {
	x := &Incident[T]{Announced: s.Announced, Sent: s.Sent, byID: make(map[string]*Alarm[T]), faults: s.Faults, began: s.Began, changed: s.Changed, hold: s.Hold}
	for i := range s.Alarms {
		a := &s.Alarms[i].Alarm
		if x.Alarms = append(x.Alarms, a); a.Open && x.Prolongs(a) {
			x.open++
		}
		for _, id := range s.Alarms[i].KnownAs {
			t.byAlarm[id], x.byID[id] = x, a
		}
	}
	for topic, until := range s.Covers {
		t.covers[topic] = cover[T]{x, until}
	}
	t.all = append(t.all, x)
}
