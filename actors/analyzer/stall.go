package analyzer

import (
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
)

// Stalled is the channel for many consecutive cases that are overdue after the same step. Unlike the alarms for the
// individual cases, it is not withdrawn when they continue.
const Stalled = "stalled"

// stalls tracks whether a series' cases continue on time.
type stalls struct {
	streak

	counted time.Time     // when the last case counted in the streak began to wait
	newest  time.Time     // of the cases that have continued, when the newest began to wait
	limit   time.Duration // during an alarm, only a wait shorter than this counts toward recovery
	adopted time.Time     // when slow cases last became normal
	overdue int           // overdue cases in the streak, including those too close in time to be independent evidence
	unended float64       // cases that had ended at this step before the streak; the count is restored afterwards
}

// apart is the minimum interval between events that count as independent evidence. Closer ones tend to share a
// cause, like the jobs of one batch.
const apart = 30 * time.Second

// stalling reports whether the series has an open episode of overdue cases.
func (s *series) stalling() bool { return s.stalls != nil && s.stalls.isOpen() }

// explains reports whether a known stall accounts for the overdue wait w, so that w needs no alarm of its own. That
// requires the stalled cases to be slow rather than lost: either one of them has continued, or the slowness was
// accepted as normal after w began.
func (t *stalls) explains(w *wait) bool {
	return t != nil && (t.isOpen() && t.faulty > 0 || w.since.Before(t.adopted))
}

// doubtful returns the number of overdue cases in the current streak. They may only be stalled, so they are no evidence
// that cases normally end at this step.
func (s *series) doubtful() float64 {
	if s.stalls == nil || s.stalls.length == 0 {
		return 0
	}
	return float64(s.stalls.overdue)
}

// wentOn records that a case continued after the series' step, late or on time.
func (a *Analyzer) wentOn(s *series, late bool, gap time.Duration, at time.Time) {
	if s.stalls == nil {
		if s.next.Continued() == 0 {
			return // allocate nothing for the first case, because most entities never have a second
		}
		s.stalls = new(stalls)
	}
	t := s.stalls
	if since := at.Add(-gap); since.After(t.newest) {
		t.newest = since
	}
	switch {
	case !late && (!t.isOpen() || gap < t.limit):
		if a.passed(&t.streak, s, Stalled, at) {
			s.next.Restore(t.unended)
		}
	case t.isOpen():
		t.recovery.addFault(at)
		if t.faulty++; a.outlasted(&t.episode, at) {
			t.length, t.adopted = 0, at
			a.finish(&t.episode, s.name(), s.step, Stalled, at, EndedAdopted)
			s.next.Restore(t.unended)
		}
	}
}

// stall counts a case whose next step is missing. During an open episode, such cases are not learned as normal ends.
func (a *Analyzer) stall(w *wait) {
	s := w.level
	t := s.stalls
	if w.of == nil || t == nil || s.place == nil || w.since.Before(t.ended) {
		return
	}
	if t.length == 0 {
		t.overdue, t.unended = 0, s.next.Unended()
	}
	t.overdue++
	if t.length == 0 || w.since.Sub(t.counted).Abs() >= apart {
		t.counted = w.since
		if !t.failed(w.since) {
			w.alarmed = true
			return
		}
		if limit, yes := a.alarming(&t.tally, 3, w.due); yes {
			s.missed, t.limit = w.due.Unix(), w.expect.P99
			a.raiseStreak(&t.streak, Deviation{Entity: s.name(), Step: s.step, Channel: Stalled, At: w.due, Limit: limit, Cases: examples(w.of.id),
				Why: []string{fmt.Sprintf("%d cases in a row since %s have waited over %s for %s; usually it takes %s",
					t.overdue, a.stamp(t.since), detect.Words(w.due.Sub(w.since)), a.awaited(w), w.series.words(w.expect.P50))}})
		}
	}
	w.alarmed = w.alarmed || t.isOpen()
}

// jam raises a single alarm when many cases are overdue at once, even if other cases continue on time.
func (a *Analyzer) jam(w *wait, one *Deviation) {
	s := w.level
	if s.stalls == nil || s.stalls.isOpen() || s.place == nil || w.since.Before(s.stalls.ended) {
		return
	}
	s.missed, s.stalls.unended, s.stalls.limit = w.due.Unix(), s.next.Unended(), w.expect.Missing
	s.stalls.recovery = s.stalls.newRecovery(w.due)
	a.raise(&s.stalls.episode, Deviation{Entity: s.name(), Step: s.step, Channel: Stalled,
		At: w.due, From: w.since, P: one.P, Limit: one.Limit, N: one.N, Cases: examples(w.of.id),
		Why: []string{fmt.Sprintf("%d cases or more have waited over %s for %s, since %s; usually it takes %s",
			w.series.crowd.alarms, detect.Words(w.due.Sub(w.since)), a.awaited(w), a.stamp(w.since), w.series.words(w.expect.P50))}})
}

// awaited names the step that a case is waiting for, if one is likelier than all others together.
func (a *Analyzer) awaited(w *wait) string {
	if k := a.kinds[w.of.class]; k != nil {
		for _, e := range k.model.Expect(w.of.context, 2) {
			if _, known := k.model.Symbol(e.Step); known && e.P >= 0.5 {
				return e.Step
			}
		}
	}
	return "the step after " + w.series.step
}
