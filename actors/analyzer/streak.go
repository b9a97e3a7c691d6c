package analyzer

import (
	"fmt"
	"time"
)

// tally learns how often an event is faulty, and how often one fault follows another. It is a two-state Markov chain,
// so a series whose faults come in bursts needs a longer streak for an alarm. The zero value is ready to use.
type tally struct {
	good, starts, continued float32 // normal events, faults that began a streak, and faults that continued one
	length                  int32   // length of the current streak, which is not learned yet
	calm                    int32   // normal events between the previous fault and the current streak
	p                       float64 // probability of a streak that long
	first                   int64   // start of the period that the counts cover, in seconds since 1970
	since                   time.Time
	all, before             census // exact counts of all events, and of those before the streak

	// The remaining fields are used only to word explanations. They track consecutive faults separately from length,
	// because a mute resets length even if the faults continue.
	row             int32 // faults since the last normal event
	broken          bool  // the faults since t.began were not all consecutive
	rowSince, began int64 // Unix times of the first of the faults counted in row, and of the streak's first fault
}

// census counts events exactly. A tally's other counts decay, and leave out the events during an alarm.
type census struct{ events, faults int }

func (c census) plus(other census) census {
	return census{c.events + other.events, c.faults + other.faults}
}

// count adds an event to the exact counts.
func (t *tally) count(fault bool, at time.Time) {
	if t.all.events++; !fault {
		t.row = 0
		return
	}
	if t.row == 0 {
		t.rowSince, t.broken = at.Unix(), true
	}
	t.all.faults++
	t.row++
}

const (
	// fewEvents is how many events a tally must have learned before it can raise an alarm.
	fewEvents = 10
	// tallyMemory is the number of events at which all counts are halved.
	tallyMemory = 4096
	// burstPrior is the number of imaginary isolated faults that burstiness adds to the real ones, to keep its estimate
	// low while there is little data.
	burstPrior = 4
)

func (t *tally) n() float64   { return float64(t.good + t.starts + t.continued) }
func (t *tally) bad() float64 { return float64(t.starts + t.continued) }

// perDay returns the mean number of events a day.
func (t *tally) perDay(at time.Time) float64 {
	return (t.n() + float64(t.length)) / max(1, float64(at.Unix()-t.first)/86400)
}

// pass learns an event that went well, and the streak that it ends.
func (t *tally) pass(at time.Time) {
	if t.n() == 0 && t.length == 0 {
		t.first = at.Unix()
	}
	if t.good++; t.length > 0 {
		t.starts, t.continued, t.length, t.calm = t.starts+1, t.continued+float32(t.length-1), 0, 0
	}
	t.calm = min(t.calm+1, fewEvents)
	if t.n() >= tallyMemory {
		t.good, t.starts, t.continued, t.first = t.good/2, t.starts/2, t.continued/2, (t.first+at.Unix())/2
	}
}

// fail adds a fault to the streak and updates the streak's probability. If the tally keeps exact counts, call count
// first. The fault rate is estimated with Jeffreys' prior and rises with each fault in the streak, so that a streak
// after a short fault-free history is not very surprising.
func (t *tally) fail(at time.Time) {
	if t.n() == 0 && t.length == 0 {
		t.first = at.Unix()
	}
	if k := float64(t.length); k == 0 {
		t.before = census{t.all.events - int(t.row), t.all.faults - int(t.row)}
		t.began, t.broken = t.rowSince, false
		t.since, t.p = at, min(1, (float64(t.starts)+0.5)/(float64(t.good)+1))
	} else {
		t.p *= max((t.bad()+k+0.5)/(t.n()+k+1), t.burstiness())
	}
	t.length++
}

// burstiness returns the share of bad events that were followed by another.
func (t *tally) burstiness() float64 { return float64(t.continued) / (t.bad() + burstPrior) }

// normalRate estimates the fault rate from n events, of which bad were faulty. It assumes that a new series normally works.
func normalRate(bad, n float64) float64 { return (bad + 0.5) / (n + fewEvents) }

// newRecovery starts the test for the end of an alarm about the current streak. A fault shortly before the streak
// suggests that the trouble is intermittent.
func (t *tally) newRecovery(at time.Time) recovery {
	r := recovery{normal: normalRate(t.bad(), t.n()), all: census{int(t.length), int(t.length)}, lastFault: at}
	if 0 < t.calm && t.calm < fewEvents && t.bad() > 0 {
		r.during = census{events: int(t.calm) + 1, faults: 1}
	}
	return r
}

// usually describes the fault rate before the streak, for an alarm's explanation.
func (t *tally) usually() string {
	if t.before.faults == 0 {
		return fmt.Sprintf("none of the %d before did", t.before.events)
	}
	return fmt.Sprintf("%d of the %d before did", t.before.faults, t.before.events)
}

// faults returns the number of faults since the streak began.
func (t *tally) faults() int { return t.all.faults - t.before.faults }

// streak counts consecutive faults, and holds the episode (lasting alarm) that opens when there are too many.
type streak struct {
	tally
	episode

	alarmed  int32 // the streak's length when the episode opened
	recovery recovery
}

// alarming returns the significance level, and whether the streak is significant and has the given minimum length.
func (a *Analyzer) alarming(t *tally, least int32, at time.Time) (limit float64, yes bool) {
	limit = a.chanceAfter(t.n(), t.perDay(at))
	return limit, t.n() >= fewEvents && t.length >= least && t.p <= limit
}

// raiseStreak opens the episode of a streak.
func (a *Analyzer) raiseStreak(t *streak, d Deviation) {
	d.From, d.P, d.N = t.since, t.p, t.n()
	a.raise(&t.episode, d)
	t.alarmed, t.recovery = t.length, t.newRecovery(d.At)
}

// passed counts a normal event and reports whether it ended an episode. The episode's faults are learned as normal only if it
// came soon after another episode. Even then, at most twice as many faults are learned as it took to raise the alarm.
func (a *Analyzer) passed(t *streak, s *series, channel string, at time.Time) bool {
	if t.count(false, at); !t.isOpen() {
		t.pass(at)
		return false
	}
	if !t.recovery.addGood(at) {
		return false
	}
	if t.length = min(t.length, 2*t.alarmed); !t.recurs() {
		t.length = 0
	}
	a.finish(&t.episode, s.name(), s.step, channel, at, EndedNormal)
	t.pass(at)
	return true
}

// failed counts an event that went wrong, and reports whether the streak may raise an alarm.
func (t *streak) failed(at time.Time) bool {
	t.count(true, at)
	t.fail(at)
	if t.isOpen() {
		t.recovery.addFault(at)
	}
	return !t.isOpen()
}

// monthly is the highest rate, in runs per day, at which a job counts as monthly. If such a job has never failed, its
// first failure raises an alarm, because waiting for a second would take weeks.
const monthly = 1.0 / 20

// A streak of failures needs no history to raise an alarm if it is longer, by hopelessLead, than all the series' successes
// together. It must also span hopelessSpan, which excludes a user's first tries and a single batch.
const (
	hopelessLead = 3
	hopelessSpan = time.Hour
)

// hopeless reports whether the streak of failures that o continues shows that the series has hardly ever worked. Its own
// past then makes no failure surprising. The outcome must be recognizable as a failure without that past.
func (a *Analyzer) hopeless(o *Observation, s *series, kind *outcomes) bool {
	x := s.outcomes
	successes := x.seen.total() - x.seen.bad(x.goodWord)
	if float64(x.failures.length) < successes+hopelessLead || o.At.Sub(x.failures.since) < hopelessSpan {
		return false
	}
	_, accepted := a.mayFail.Peek(s.seriesID)
	return !accepted && (kind.explicit || namesFailure(o.Outcome))
}

// failure updates a series' streak of failures. Such a streak is never adopted as normal automatically.
func (a *Analyzer) failure(o *Observation, s *series, kind *outcomes) {
	x := s.outcomes
	t := &x.failures
	if good := x.good(kind); good != x.goodWord { // the existing counts treated a different outcome as success
		a.finish(&t.episode, s.name(), s.step, Outcome, o.At, EndedGivenUp)
		x.goodWord, t.tally = good, tally{}
	}
	failed := !wellEnded[o.Outcome] && o.Outcome != x.goodWord
	if !x.opened.IsZero() {
		t.count(failed, o.At)
		return // closeOutcomes has already raised an alarm about the failure rate
	}
	if !failed {
		a.passed(t, s, Outcome, o.At)
		return
	}
	if !t.failed(o.At) {
		a.escalateFailures(o, s)
		return
	}
	limit, yes := a.alarming(&t.tally, 2, o.At)
	if t.n() >= fewEvents && t.bad() == 0 && t.perDay(o.At) <= monthly || a.hopeless(o, s, kind) {
		limit, yes = max(limit, t.p), true
	}
	if !yes || a.duplicatesEpisode(o.Case, s, Outcome, &t.episode, o.At) {
		return
	}
	test := x.test(x.now, kind)
	a.raiseStreak(t, Deviation{Entity: s.name(), Step: s.step, Channel: Outcome, Direction: "worse", At: o.At, Limit: limit, Cases: examples(o.Case), Size: 1,
		Entropy: test.entropy, Normal: test.normal, JSD: test.divergence, Why: []string{a.failureWords(s), "now: " + o.Outcome}})
}

// escalateFailures raises another alarm if a new outage begins before the series has recovered from earlier failures.
func (a *Analyzer) escalateFailures(o *Observation, s *series) {
	t := &s.outcomes.failures
	p, limit := t.recovery.rowChance(), a.chanceAt(t.perDay(o.At))
	if p <= limit && a.raise(&t.episode, Deviation{Entity: s.name(), Step: s.step, Channel: Outcome, Direction: "worse", At: o.At, P: p, Limit: limit,
		N: t.n(), Cases: examples(o.Case), Why: []string{a.failureWords(s), fmt.Sprintf("now: %s, %d in a row", o.Outcome, t.row)}}) {
		t.recovery.rowRate = 0
	}
}

// examples returns the list of example cases for an alarm about the case id.
func examples(id string) []string {
	if id == "" {
		return nil
	}
	return []string{id}
}
