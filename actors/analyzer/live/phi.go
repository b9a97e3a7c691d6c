package live

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
)

// phi tracks the system entropy over time. An event's expected surprisal, given the earlier events, is the entropy
// of the process that produces it. In normal operation, the mean over a minute's events is therefore sum w_k h_k,
// where w_k is kind k's share of the events and h_k its entropy. Anomalies raise the mean. Late and missing events
// add their own surprisal.
//
// It keeps the newest minutes and hours that had events, by kind.
type phi struct {
	minutes, hours ring
}

// The ring sizes (two days of minutes, 90 days of hours) and the maximum number of kinds per slot.
const (
	phiMinutes = 2 * 24 * 60
	phiHours   = 90 * 24
	phiKinds   = 64
)

// amount holds a slot's totals: events, surprisal, and late or missing events.
type amount struct{ events, bits, absent float64 }

func (a *amount) add(b amount) {
	a.events, a.bits, a.absent = a.events+b.events, a.bits+b.bits, a.absent+b.absent
}

// phi returns bits per event.
func (a amount) phi() float64 { return a.bits / max(1, a.events) }

// slot is a minute or an hour.
type slot struct {
	number int64 // minutes or hours since 1970
	all    amount
	kinds  []kindAmount
}

type kindAmount struct {
	kind string
	amount
}

// ring keeps the newest nonempty slots in time order.
//
// Invariant: slot numbers are strictly increasing.
type ring struct {
	width time.Duration
	limit int
	slots []slot
}

func newPhi() *phi {
	return &phi{minutes: ring{width: time.Minute, limit: phiMinutes}, hours: ring{width: time.Hour, limit: phiHours}}
}

// add adds x to a kind's totals for the minute and the hour of at.
func (p *phi) add(kind string, at time.Time, x amount) {
	p.minutes.add(kind, at, x)
	p.hours.add(kind, at, x)
}

func (r *ring) add(kind string, at time.Time, x amount) {
	number := at.Unix() / int64(r.width/time.Second)
	i, found := len(r.slots)-1, false
	if i < 0 || r.slots[i].number != number { // the last slot almost always matches
		i, found = slices.BinarySearchFunc(r.slots, number, func(s slot, n int64) int { return cmp.Compare(s.number, n) })
		if !found {
			if len(r.slots) >= r.limit {
				if i == 0 {
					return // older than every stored slot
				}
				r.slots = slices.Delete(r.slots, 0, 1+r.limit/16) // drop a batch, to amortize the copy
				i = max(0, i-1-r.limit/16)
			}
			r.slots = slices.Insert(r.slots, i, slot{number: number})
		}
	}
	s := &r.slots[i]
	s.all.add(x)
	for k := range s.kinds {
		if s.kinds[k].kind == kind {
			s.kinds[k].add(x)
			return
		}
	}
	if len(s.kinds) >= phiKinds {
		return // counted only in s.all
	}
	s.kinds = append(s.kinds, kindAmount{kind, x})
}

// points returns the newest n slots.
func (r *ring) points(n int) []analysis.PhiPoint {
	points := []analysis.PhiPoint{}
	for _, s := range r.slots[max(0, len(r.slots)-n):] {
		points = append(points, analysis.PhiPoint{At: r.begin(s.number), Phi: s.all.phi(), Events: s.all.events, Absent: s.all.absent})
	}
	return points
}

func (r *ring) begin(number int64) time.Time {
	return time.Unix(number*int64(r.width/time.Second), 0).UTC()
}

// now returns the entropy of the last hour that had events, over all and by kind,
// the most surprising first.
func (p *phi) now() (all float64, kinds []analysis.KindEntropy) {
	kinds = []analysis.KindEntropy{}
	n := len(p.minutes.slots)
	if n == 0 {
		return 0, kinds
	}
	total, by := p.minutes.sum(p.minutes.slots[n-1].number-59, p.minutes.slots[n-1].number)
	for kind, a := range by {
		kinds = append(kinds, analysis.KindEntropy{Kind: kind, Phi: a.phi(), Events: a.events, Absent: a.absent})
	}
	slices.SortFunc(kinds, func(a, b analysis.KindEntropy) int {
		return cmp.Or(cmp.Compare(b.Phi, a.Phi), cmp.Compare(a.Kind, b.Kind))
	})
	return total.phi(), kinds
}

// sum adds up the slots from one number to another, inclusive.
func (r *ring) sum(from, to int64) (total amount, kinds map[string]*amount) {
	kinds = make(map[string]*amount)
	i, _ := slices.BinarySearchFunc(r.slots, from, func(s slot, n int64) int { return cmp.Compare(s.number, n) })
	for ; i < len(r.slots) && r.slots[i].number <= to; i++ {
		total.add(r.slots[i].all)
		for _, k := range r.slots[i].kinds {
			if kinds[k.kind] == nil {
				kinds[k.kind] = new(amount)
			}
			kinds[k.kind].add(k.amount)
		}
	}
	return total, kinds
}

// around compares the entropy in the periods before and after the given time. The touched argument lists the entity kinds
// that an action affected; empty means all. It uses per-minute totals if the periods are short and those totals reach back
// far enough, and otherwise hourly totals. The minute or hour that contains the time belongs to neither period.
func (p *phi) around(touched []string, at time.Time, before, after time.Duration) analysis.EntropyEffect {
	r := &p.minutes
	if len(r.slots) == 0 || at.Add(-before).Before(r.begin(r.slots[0].number)) || min(before, after) >= 12*time.Hour {
		r = &p.hours
	}
	width := int64(r.width / time.Second)
	slotOf := func(t time.Time) int64 { return t.Unix() / width }
	span := func(from, to int64) (t, control amount) {
		total, kinds := r.sum(from, to)
		if len(touched) == 0 {
			return total, amount{}
		}
		for kind, a := range kinds {
			if slices.Contains(touched, kind) {
				t.add(*a)
			}
		}
		return t, amount{total.events - t.events, total.bits - t.bits, total.absent - t.absent}
	}
	moment := slotOf(at)
	t0, c0 := span(min(slotOf(at.Add(-before)), moment-1), moment-1)
	t1, c1 := span(moment+1, max(slotOf(at.Add(after)), moment+1))
	e := analysis.EntropyEffect{Before: t0.phi(), After: t1.phi(), EventsBefore: t0.events, EventsAfter: t1.events,
		ControlBefore: c0.phi(), ControlAfter: c1.phi(), ControlEventsBefore: c0.events, ControlEventsAfter: c1.events}
	e.Change = e.After - e.Before
	if c0.events > 0 && c1.events > 0 {
		e.Change -= e.ControlAfter - e.ControlBefore
	}
	return e
}
