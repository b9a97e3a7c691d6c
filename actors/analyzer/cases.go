package analyzer

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// openCase is a case that may continue.
type openCase struct {
	id, class  string
	entity     string // of its first step
	from, at   time.Time
	last       *series // of its last step
	context    sequence.Context
	steps      []string          // the first maxSteps
	since      []float32         // when they came, in seconds since the first
	symbols    []sequence.Symbol // of the same
	place      int               // among the cases that its kind's order is compared over, from 1
	counted    bool              // among the cases of its kind
	settled    bool              // it seems to have ended; when it goes on after all, that is taken back
	open       bool              // its source will say when it ends, and has not
	closed     bool              // its source has said that it ended
	odd        bool              // it was reported as rare
	lacking    *Ended            // it was reported for what it had not by its end
	retracted  int               // how many such reports were taken back
	set        uint64            // the hash of its steps, whatever their order; see mark
	resumed    bool              // it went on after it was complete
	mixed      bool              // its steps are of several kinds, whose symbols differ
	fresh      bool              // its newest step came for the first time
	loose      bool              // the order of its two newest steps means nothing
	overlapped bool              // a step began before the previous one ended
	fanned     bool              // and it has had a step that comes in any order
	wait       wait
	surprise
}

// maxSteps bounds what is kept of a case for the test of its order.
const maxSteps = 256

// fewSteps is how many steps a new case has room for.
const fewSteps = 4

// The bits from which a single transition is a deviation, and how often its
// context must have been seen for that.
const (
	unseenBits = 12
	unseenSeen = 50
)

// follow learns that a step came after the others of its case.
func (a *Analyzer) follow(o *Observation, class string, own, all *series, r *Reading) {
	k := a.kind(class)
	c, ok := a.cases.Get(o.Case)
	if !ok {
		c = &openCase{id: o.Case, class: class, entity: o.Entity, from: o.At, at: o.At}
		c.steps, c.since, c.symbols = make([]string, 0, fewSteps), make([]float32, 0, fewSteps), make([]sequence.Symbol, 0, fewSteps)
		c.wait.of = c
		a.cases.Put(o.Case, c)
		if k != nil {
			k.counts.Begin()
		}
	} else if o.At.Before(c.at) {
		a.health.Reordered++
		r.Reordered = true
		return
	}
	if c.settled {
		a.resume(k, c, o.At)
	}
	a.starts(o, c, own)
	c.open = o.Open && !o.Last
	c.mixed = c.mixed || class != c.class
	if k != nil {
		r.Order = a.order(k, c, o, own, all)
	}
	if len(c.steps) < maxSteps {
		c.steps = append(c.steps, own.step) // the series' own, which is kept anyway
		c.since = append(c.since, float32(o.At.Sub(c.from).Seconds()))
	}
	if ok {
		gap := o.At.Sub(c.at)
		if !o.Timed && c.wait.excused.IsZero() {
			o.Latency, o.Timed = gap, true
		}
		a.arrived(c, o.Step, o.At, gap)
	}
	c.at, c.last, c.closed = o.At, own, o.Last
	if o.Last {
		a.closeCase(c, o.At)
		return
	}
	c.wait.source = o.Source
	a.expect(c, own, all, o.At)
}

// order learns the place of a step in its case, and returns how surprising that is.
func (a *Analyzer) order(k *kind, c *openCase, o *Observation, own, all *series) float64 {
	before := c.context
	seen := k.model.Seen(before)
	symbol, bits := k.model.Step(before, o.Step, true)
	first, overlap := !slices.Contains(c.symbols, symbol), overlaps(o, c)
	loose := k.unordered(c, symbol, first)
	c.fanned = c.fanned || k.parallel[symbol] && (overlap || o.Timed && k.spans.Continued() >= fewRuns)
	c.overlapped = c.overlapped || overlap || c.fanned
	if c.overlapped {
		k.spans.Learn(o.At, max(o.Latency, o.At.Sub(c.from)))
	}
	if first && len(c.symbols) < maxSteps && !c.mixed {
		level := own
		if !own.inCase { // the entity may never come again
			level, own.inCase = all, true
		}
		a.checkNeeds(k, c, o, level, symbol)
	}
	if a.tried != nil && seen >= unseenSeen {
		a.try(Transition, exp2(-bits))
	}
	if !loose && !c.loose {
		c.transition(k.model, before, o.Step, bits)
		if bits >= unseenBits && seen >= unseenSeen && !c.overlapped {
			a.unseen(o, c, k.model.Count(before, symbol), bits, seen)
			c.tied = c.tied || len(c.steps) > 0 && o.At.Equal(c.at)
		}
	}
	c.resumed = c.resumed || k.isComplete(c)
	c.context, c.fresh, c.loose, c.set = before.Then(symbol), first, loose, c.set+mark(symbol)
	a.came(k, c, symbol, o.At)
	return bits
}

// arrived learns how long the step before waited for this one, unless that was
// a deviation.
func (a *Analyzer) arrived(c *openCase, step string, at time.Time, gap time.Duration) {
	w := &c.wait
	a.waited(w, at)
	a.waits.disarm(w)
	a.absentEnded(w, at, EndedCame)
	if !w.excused.IsZero() {
		w.excused = time.Time{}
		return
	}
	all := a.parent(c.last)
	if all != nil {
		c.waited(all.gapsTo(step), gap)
	}
	a.wentOn(c.last, w.stage >= missing, gap, at)
	if all != nil {
		a.wentOn(all, w.stage >= missing, gap, at)
	}
	if !a.teaches(c.last, w.stage, at) || w.stage != idle && w.level.stalling() {
		return
	}
	c.last.next.Begin()
	c.last.followed(step, at, gap)
	if all != nil {
		all.next.Begin()
		all.followed(step, at, gap)
	}
}

// teaches reports whether a gap that ended in a stage may be learned from: when
// it was in time, when it was the only one late, as the tail of every
// distribution is now and then, and when all have been late for so long that
// this is the new normal.
func (a *Analyzer) teaches(s *series, st stage, at time.Time) bool {
	if st != certain {
		s.repeats, s.absent = 0, time.Time{}
		return true
	}
	return at.Sub(s.absent) >= a.config.Adopt
}

// expect arms the wait for what comes after a step, by the entity's own gaps
// when they are known and else by its kind's; where steps differ in how long
// they are waited for, by those that may come in this case.
func (a *Analyzer) expect(c *openCase, own, all *series, at time.Time) {
	w := &c.wait
	w.since, w.series, w.stage, w.told, w.sure = at, own, idle, idle, false
	if c.fanned { // which step finishes next, and when, says nothing
		a.waits.arm(w, a.setEnd(c, at))
		return
	}
	for _, level := range [2]*series{own, all} {
		if e, ok := level.next.ExpectEarly(level.doubtful()); ok {
			e = a.branched(c, level, all, e).WithNever(level.next.Never(&all.next))
			if own.mayEnd {
				e = e.WithNever(own.next.Never(&all.next))
			}
			w.expect, w.level, w.stage = e, level, patient
			a.waits.arm(w, at.Add(a.patience(e)))
			return
		}
	}
	if c.overlapped && all.next.Continued() < baseline.Young {
		a.waits.arm(w, a.setEnd(c, at))
		return
	}
	a.waits.arm(w, at.Add(a.lifetime(all)))
}

// lifetime returns how long a case is silent after a step when it has ended, as far as
// other cases went on after that step: as long as hardly any gap is.
func (a *Analyzer) lifetime(all *series) time.Duration {
	if all.next.Continued() < baseline.Young {
		return a.config.Idle
	}
	return max(Least, time.Duration(baseline.Patience*float64(all.next.Quantile(0.99))))
}

// Least is how long a case is silent at least before it may have ended.
const Least = time.Minute

// recur learns that a step came again by itself, and expects the next.
func (a *Analyzer) recur(o *Observation, own *series) {
	if o.At.Before(own.latest) {
		a.health.Reordered++
		return
	}
	w := &own.wait
	a.waited(w, o.At)
	a.waits.disarm(w)
	a.absentEnded(w, o.At, EndedCame)
	w.source = o.Source
	if own.rhythm == nil {
		own.rhythm, own.cadence = new(baseline.Rhythm), new(cadence)
	}
	excused := !w.excused.IsZero()
	if !own.latest.IsZero() {
		own.cadence.came(w, o.At.Sub(own.latest), o.At)
		if !o.Timed && !excused && (!o.Valued || o.At.After(own.latest)) { // two readings of one moment have no gap
			o.Latency, o.Timed = o.At.Sub(own.latest), true
		}
		if !excused && a.teaches(own, w.stage, o.At) {
			own.self.Learn(o.At, own.rhythm.Between(own.latest, o.At))
		} else {
			own.self.Forgive()
		}
	}
	own.rhythm.Add(o.At, excused || w.stage == certain)
	own.latest, w.excused = o.At, time.Time{}
	own.self.Begin()
	w.since, w.series, w.level, w.stage, w.told, w.by, w.sure = o.At, own, own, idle, idle, nil, false
	if e, ok := a.again(own, o.At); ok {
		w.expect, w.stage = e, patient
		a.waits.arm(w, w.after(a.patience(e)))
	}
}

// after returns when a gap that a wait is in is so long, in hours in which what is waited
// for comes.
func (w *wait) after(gap time.Duration) time.Time {
	if w.of != nil || w.by != nil {
		return w.since.Add(gap)
	}
	return w.series.rhythm.After(w.since, gap)
}

// gap returns how long a wait has lasted, in the same hours.
func (w *wait) gap() time.Duration {
	if w.of != nil || w.by != nil {
		return w.due.Sub(w.since)
	}
	return w.series.rhythm.Between(w.since, w.due)
}

// patience returns how long is waited before something is called late.
func (a *Analyzer) patience(e baseline.Expectation) time.Duration { return min(e.Late, e.Missing) }

// overdue moves a wait that is due to its next stage. Late and missing are what is said of
// each run by its own gaps, wrongly of about one in a thousand. What is waited for still
// longer becomes certain: so long that it happens by chance as rarely as an alarm may.
func (a *Analyzer) overdue(w *wait) {
	if a.elsewhere(w) || a.postpone(w) {
		return
	}
	switch w.stage {
	case idle:
		a.settle(w.of, w.due)
	case patient:
		if c := w.of; c != nil && a.kinds[c.class] != nil && a.kinds[c.class].awaitsNothing(c) {
			w.stage = idle
			a.waits.arm(w, w.after(max(Least, w.expect.Missing)))
			return
		}
		w.stage = late
		if w.series.repeats++; w.series.absent.IsZero() {
			w.series.absent = w.due
		}
		if w.expect.Late < w.expect.Missing {
			a.absent(w, Late, false)
			a.waits.arm(w, w.after(w.expect.Missing))
			return
		}
		fallthrough
	case late:
		w.stage = missing
		a.stall(w)
		at := a.certainAt(w)
		a.absent(w, Missing, !at.After(w.due))
		if at.After(w.due) {
			a.waits.arm(w, at)
			return
		}
		a.ascertain(w)
	case missing:
		a.absent(w, Missing, true)
		a.ascertain(w)
	case certain:
		a.absentEnded(w, w.due, EndedGivenUp)
		a.settle(w.of, w.due)
	}
}

// ascertain ends the waiting: of a case, but for what comes after all.
func (a *Analyzer) ascertain(w *wait) {
	w.stage = certain
	if w.of == nil {
		return
	}
	if w.sure {
		a.waits.arm(w, w.due.Add(max(a.config.Idle, w.expect.Missing)))
		return
	}
	a.absentEnded(w, w.due, EndedGivenUp) // cases end there now and then
	a.settle(w.of, w.due)
}

// chance is how often a wait may be an alarm by chance: as many in a day of one series as
// the configuration allows, but not more than one in a thousand.
func (a *Analyzer) chance(w *wait) float64 {
	gaps := &w.level.next
	if w.of == nil {
		gaps = &w.level.self
	}
	if w.of == nil && w.by == nil && w.series.self.Regular() {
		return a.chanceAfter(w.expect.N, gaps.PerDay(w.since))
	}
	return a.chanceAt(gaps.PerDay(w.since))
}

// chanceAt is the same for any test that a series takes so often a day.
func (a *Analyzer) chanceAt(perDay float64) float64 {
	return min(0.001, a.config.singles().FalseAlarms/max(1, perDay))
}

// certainAt returns when a missing one is certain.
func (a *Analyzer) certainAt(w *wait) time.Time {
	at := w.after(max(w.expect.Missing, min(w.expect.Certain(a.chance(w)), maxPatience*w.expect.P99)))
	if w.of == nil && w.since.Add(w.series.cadence.tolerated).After(at) {
		return w.since.Add(w.series.cadence.tolerated)
	}
	return at
}

// maxPatience times the 99 % gap is when anything missing is certain.
const maxPatience = 50

// caseShare is the share of the cases that may end at a step for the next one to be
// missing: one in a thousand.
const caseShare = 0.001

// absent reports that something expected is not there.
func (a *Analyzer) absent(w *wait, channel string, certain bool) {
	p, limit := w.expect.Surprise(w.gap()), a.chance(w)
	if w.of != nil {
		limit = caseShare // of the cases, whose tail is within the chance when it is certain
	}
	d := Deviation{
		Entity: w.series.name(), Step: w.series.step, Channel: channel, At: w.due, From: w.since, To: w.due,
		Bits: surprisal(p), P: p, Limit: limit, Bounded: certain && p <= 1.01*limit, N: w.expect.N, Repeats: w.series.repeats - 1,
	}
	if d.Bounded {
		w.sure, w.series.missed = true, true
	}
	tells := w.series.crowd.tells(w.due, d.Bounded)
	if d.Bounded && w.of != nil && w.series.crowd.alarms > smallCrowd {
		d.Bounded = false // one alarm stands for the crowd
		a.jam(w, &d)
	}
	if w.of != nil && w.level.stalls.explains(w) {
		d.Bounded = false
	}
	if !tells {
		a.untold = append(a.untold, Untold{d.Entity, d.At, d.Bits})
		return
	}
	if w.told = late; channel == Missing {
		w.told = missing
	}
	expect := w.expect
	d.Expected = &expect
	waited := detect.Words(w.due.Sub(w.since))
	switch {
	case w.by != nil:
		d.Why = []string{dueWords(w, a.config.Zone)}
	case w.of == nil:
		d.Why = []string{fmt.Sprintf("%s has not come again in %s, since %s; it usually comes every %s",
			w.series.step, waited, a.stamp(w.since), detect.Words(w.series.cadence.usual()))}
	default:
		d.Cases = []string{w.of.id}
		d.Why = []string{fmt.Sprintf("%s has not come in %s, since %s; half come within %s, 99 %% within %s", a.awaited(w), waited, a.stamp(w.since),
			detect.Words(w.expect.P50), detect.Words(w.expect.P99))}
	}
	a.found = append(a.found, d)
}

// waited tells of what was expected and came at a time.
func (a *Analyzer) waited(w *wait, at time.Time) {
	if a.tried == nil || w.stage == idle {
		return
	}
	due := w.due
	w.due = at
	a.try(Missing, w.expect.Surprise(w.gap()))
	w.due = due
}

// unseen reports a single transition that is all but impossible.
func (a *Analyzer) unseen(o *Observation, c *openCase, count, bits, seen float64) {
	d := Deviation{
		Entity: o.Entity, Step: o.Step, Channel: Unseen, At: o.At, From: c.at, To: o.At,
		Bits: bits, P: exp2(-bits), N: seen, Cases: []string{o.Case},
	}
	after := "at the start of a case"
	if len(c.steps) > 0 {
		after = "after " + c.steps[len(c.steps)-1]
	}
	if count > 1 {
		d.Channel = Transition
		d.Why = []string{fmt.Sprintf("%s came %s at %s, as in only %.0f of %.0f times", o.Step, after, a.stamp(o.At), count, seen+1)}
	} else {
		d.Why = []string{fmt.Sprintf("%s came %s at %s; it never did in %.0f times before", o.Step, after, a.stamp(o.At), seen)}
	}
	a.found = append(a.found, d)
}

// kind returns what is known of a kind of entities, nil when there are too
// many kinds.
func (a *Analyzer) kind(class string) *kind {
	k := a.kinds[class]
	if k == nil && len(a.kinds) < a.config.Kinds {
		k = &kind{model: sequence.New(sequence.Config{}), drift: sequence.NewDrift(sequence.DriftConfig{})}
		a.kinds[class] = k
	} else if k == nil {
		a.health.Unlearned++
	}
	return k
}

// Rank orders deviations by their bits, the most surprising first; of equal
// ones the oldest.
func Rank(d []Deviation) {
	slices.SortStableFunc(d, func(x, y Deviation) int {
		switch {
		case x.Bits > y.Bits:
			return -1
		case x.Bits < y.Bits:
			return 1
		}
		return x.At.Compare(y.At)
	})
}

func exp2(x float64) float64 { return math.Exp2(x) }

// confidence is 1 - 1/sqrt(n).
func confidence(n float64) float64 { return max(0, 1-1/math.Sqrt(max(1, n))) }

func surprisal(p float64) float64 { return stat.Surprisal(p) }
