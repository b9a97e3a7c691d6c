package analyzer

import (
	"slices"
	"time"
)

// missedStarts is how many periods a frequent job must not start before it is missing. A source
// that has died is known to be silent by then.
const missedStarts = 3

// starts gives a step that begins cases the rhythm of an event without a case, so that a job
// whose runs are cases is missed when it stops starting. Any of several parallel steps may be the
// first, so the step counts wherever it comes in a case. Entropy's own schedules have the step "fired".
func (a *Analyzer) starts(o *Observation, c *openCase, own *series) {
	if len(c.steps) == 0 && own.begun < 2 {
		own.begun++
	}
	// Most entities have only one case.
	if own.begun < 2 || o.Source == ownSource || o.Open || !o.At.After(own.latest) || slices.Contains(c.steps, o.Step) {
		return
	}
	start := *o // the gap is not the duration of the step
	a.recur(&start, own)
	switch w := &own.wait; {
	case w.stage == idle || w.by != nil:
	case !own.self.Regular() || own.cadence.usual() < apart: // cases that arrive at random may pause at any time
		a.waits.disarm(w)
		w.stage = idle
	case own.days == nil:
		w.expect.Missing = max(w.expect.Missing, missedStarts*w.expect.P99)
		w.expect.Late = w.expect.Missing
		a.waits.arm(w, w.after(w.expect.Missing))
	}
}

// hold lets a case rest until its next step: nothing is expected, and the pause is not learned.
func (a *Analyzer) hold(id string, at time.Time) {
	c, ok := a.cases.Peek(id)
	if !ok {
		return
	}
	a.waits.disarm(&c.wait)
	a.absentEnded(&c.wait, at, EndedGivenUp)
	c.wait.stage, c.wait.excused = idle, at
}
