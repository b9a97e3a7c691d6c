package analyzer

import (
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
)

// wait is something expected until a time. It belongs to an open case, or to a
// series that recurs by itself.
type wait struct {
	due     time.Time
	index   int // in the heap, from 1; 0: not in it
	since   time.Time
	stage   stage
	told    stage // late or missing: a deviation says so; idle: none does
	expect  baseline.Expectation
	of      *openCase     // nil: of the series
	source  string        // by whose time it is due
	excused time.Time     // since when a mute has postponed it; zero: none has
	sure    bool          // it was an alarm that it is missing
	series  *series       // whose gap it is
	level   *series       // from which the expectation was taken
	by      *baseline.Due // the calendar says it, not gaps; nil: gaps do
}

type stage uint8

const (
	idle    stage = iota // nothing is expected; a case is closed when due
	patient              // something is expected, and not late
	late                 // it is late, and not missing
	missing              // it is missing, as one in a thousand is for a while
	certain              // it is missing beyond what chance gives all waits together
)

// waits are the armed ones by source, as each source has a time of its own.
type waits map[string]*queue

// arm sets or moves a wait. Its source is not changed while it is armed.
func (w waits) arm(v *wait, due time.Time) {
	v.due = due
	q := w[v.source]
	switch {
	case v.index > 0:
		q.place(v.index-1, slotOf(v))
		return
	case q == nil:
		q = new(queue)
		w[v.source] = q
	}
	*q = append(*q, slot{})
	q.place(len(*q)-1, slotOf(v))
}

func (w waits) disarm(v *wait) {
	if v.index > 0 {
		w[v.source].remove(v.index - 1)
	}
}

// next returns the wait of a source that is due at now, or nil.
func (w waits) next(source string, now time.Time) *wait {
	q := w[source]
	if q == nil || len(*q) == 0 || (*q)[0].wait.due.After(now) {
		return nil
	}
	return q.remove(0)
}

// first returns the wait that is due at now before all others, of any source; of
// those due at once the one of the first source by name.
func (w waits) first(now time.Time) *wait {
	var best *wait
	for source, q := range w {
		if len(*q) == 0 || (*q)[0].wait.due.After(now) {
			continue
		}
		v := (*q)[0].wait
		if best == nil || v.due.Before(best.due) || v.due.Equal(best.due) && source < best.source {
			best = v
		}
	}
	if best != nil {
		w[best.source].remove(0)
	}
	return best
}

// excuse lets the time of a source stand still for a while that nothing was heard of
// it: what is waited for is due that much later.
func (w waits) excuse(source string, gap time.Duration) {
	q := w[source]
	if q == nil {
		return
	}
	for i, s := range *q { // all alike, so that their order stays
		v := s.wait
		v.due = v.due.Add(gap)
		(*q)[i] = slotOf(v)
		if v.stage <= patient {
			v.since = v.since.Add(gap)
		}
	}
}

// elsewhere moves a wait that is due to the source that states what is expected next,
// if that is another, and reports whether it did: late is what is late by its time.
func (a *Analyzer) elsewhere(w *wait) bool {
	if w.of == nil || w.stage > patient {
		return false
	}
	k := a.kinds[w.of.class]
	if k == nil {
		return false
	}
	next := k.model.Expect(w.of.context, 1)
	if len(next) == 0 {
		return false
	}
	s, ok := a.series.Peek(seriesID{w.of.class, next[0].Step, true})
	if !ok {
		return false
	}
	by := s.by
	if by == "" || by == w.source {
		return false
	}
	w.source = by
	a.waits.arm(w, w.due)
	return true
}

// queue is a binary heap of the waits of one source, the next due first.
type queue []slot

// slot is a wait with a copy of its time, so that a comparison touches no case.
type slot struct {
	seconds int64
	nanos   int
	wait    *wait
}

func slotOf(v *wait) slot { return slot{v.due.Unix(), v.due.Nanosecond(), v} }

func (s slot) before(o slot) bool {
	return s.seconds < o.seconds || s.seconds == o.seconds && s.nanos < o.nanos
}

// place puts s into the hole at i, or as far below or above it as its time demands.
func (q *queue) place(i int, s slot) {
	h := *q
	fill := func(from int) {
		h[i] = h[from]
		h[i].wait.index, i = i+1, from
	}
	for child := 2*i + 1; child < len(h); child = 2*i + 1 {
		if child+1 < len(h) && h[child+1].before(h[child]) {
			child++
		}
		if !h[child].before(s) {
			break
		}
		fill(child)
	}
	for i > 0 && s.before(h[(i-1)/2]) {
		fill((i - 1) / 2)
	}
	h[i], s.wait.index = s, i+1
}

// remove takes the wait at i out.
func (q *queue) remove(i int) *wait {
	h, n := *q, len(*q)-1
	v, last := h[i].wait, h[n]
	if h[n], *q = (slot{}), h[:n]; i < n {
		q.place(i, last)
	}
	v.index = 0
	return v
}
