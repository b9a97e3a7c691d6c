package analyzer

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
)

// Adopt accepts the open anomalies of an entity's step as normal, or else its recent ones, at a user's request: in its durations,
// outcomes, timing, reported values or number of occurrences per case. Whatever has no anomaly keeps its baseline, so a change
// in it is still reported. Adopt returns false if the series is not tracked.
func (a *Analyzer) Adopt(entity, step string, at time.Time) bool {
	class, _ := entropy.SplitEntity(entity)
	if k := a.kinds[class]; k != nil {
		a.adoptWays(k, step, at)
	}
	id := seriesOf(entity, step)
	a.adoptFailures(id)
	s, ok := a.series.Peek(id)
	if !ok {
		return false
	}
	ended := len(a.ended)
	a.adoptDurations(s, at)
	if x := s.outcomes; x != nil && !x.opened.IsZero() {
		a.adoptOutcomes(s, at)
	}
	a.adoptStreaks(s, at)
	if w, ok := a.values.Peek(id); ok && w.isOpen() {
		a.valuesEnded(w, at, EndedAdopted)
		a.values.Remove(id) // relearned from the next value
	}
	if a.adoptAbsences(s, at); len(a.ended) == ended {
		a.adoptSpikes(id, s)
	}
	return true
}

// adoptFailures accepts that a failing series may never succeed. That includes an unknown series, because the history that
// is replayed after a restart may have kept the adoption, but not the runs before it.
func (a *Analyzer) adoptFailures(id seriesID) {
	if s, ok := a.series.Peek(id); !ok || s.outcomes != nil && (s.outcomes.failures.isOpen() || s.outcomes.failures.length > 0) {
		a.mayFail.Put(id, struct{}{})
	}
}

// adoptSpikes relearns the runs or values of a series if they had an alarm recently. A spike is over before a user can adopt it.
func (a *Analyzer) adoptSpikes(id seriesID, s *series) {
	if r := s.runs; r != nil && !r.ended.IsZero() && s.latestWindow().Sub(r.ended) < a.config.Adopt {
		*r = runs{}
	}
	if w, ok := a.values.Peek(id); ok && w.latest.Sub(w.reported) < a.config.Adopt {
		a.values.Remove(id)
	}
}

// adoptDurations ends a series' alarms about its durations. The runs since the alarm start the new baseline.
func (a *Analyzer) adoptDurations(s *series, at time.Time) {
	if !s.deviating() && !s.slow() {
		return
	}
	next := s.adoptedRuns()
	if s.deviating() || s.runs.faulty > 2 {
		a.adopt(s, at)
	} else { // so few runs do not change a window, which keeps its baseline
		a.runEnded(s, at, EndedAdopted)
	}
	if s.runs != nil {
		*s.runs = next
	}
}

// adoptedRuns returns what a series knows about its runs once its open alarms about durations are adopted.
func (s *series) adoptedRuns() runs {
	if s.runs == nil || s.runs.sinceAlarm == nil {
		return runs{}
	}
	from := s.from
	if s.slow() {
		from = s.runs.from
	}
	return runs{took: *s.runs.sinceAlarm, log: s.runs.log.adoptedSince(from)}
}

// adoptStreaks ends a series' open episodes of consecutive faults, and resets their statistics so that they are relearned.
func (a *Analyzer) adoptStreaks(s *series, at time.Time) {
	end := func(e *episode, channel string) bool {
		open := e.isOpen()
		a.finish(e, s.name(), s.step, channel, at, EndedAdopted)
		return open
	}
	if x := s.outcomes; x != nil && end(&x.failures.episode, Outcome) {
		if x.tested {
			a.tested--
		}
		x.relearn()
	}
	if s.stalls != nil && end(&s.stalls.episode, Stalled) {
		s.stalls, s.missed = nil, at.Unix()
	}
	if s.needs != nil && end(&s.needs.episode, Skipped) {
		s.needs = nil
	}
	if s.members != nil && end(&s.members.episode, Absent) {
		s.members = nil
	}
}

// adoptAbsences accepts missing events as normal. It applies to the given series or, if that covers a whole kind, to
// the series of all the kind's entities. In each series where a missing event has lately raised an alarm, it stops waiting and
// discards the learned gaps between events. It then records one case as having ended at this step, so that the new
// statistics allow for that.
func (a *Analyzer) adoptAbsences(named *series, at time.Time) {
	relearned := map[*series]bool{}
	for _, s := range a.series.NewestFirst() {
		if s != named && s.above != named || s.missed == 0 {
			continue
		}
		relearned[s] = true
		if _, own := s.next.Expect(); !own { // too little data or too many unfinished cases, so its deadlines come from its kind
			relearned[s.above] = true
		}
		a.waits.disarm(&s.wait)
		a.absentEnded(&s.wait, at, EndedAdopted)
		s.wait, s.self, s.rhythm, s.days = wait{}, baseline.Gaps{}, nil, nil
		s.latest, s.absent, s.repeats, s.missed = time.Time{}, time.Time{}, 0, 0
	}
	for s := range relearned {
		s.next, s.then, s.mayEnd = baseline.Gaps{}, nil, true
		s.ceased()
	}
	clear(a.mixed)
	for _, c := range a.cases.NewestFirst() {
		if w := &c.wait; relearned[w.level] && !w.of.settled {
			a.absentEnded(w, at, EndedAdopted)
			w.stage = idle // expect no next step; the case simply ends at its deadline
		}
	}
}

// adoptWays accepts as normal each trait whose last alarm named step. If a case was unusual because of step, it also accepts
// any number of its occurrences in a case.
func (a *Analyzer) adoptWays(k *kind, step string, at time.Time) {
	s, known := k.model.Symbol(step)
	reported := false
	for t, u := range k.traits.NewestFirst() {
		if u.named == step {
			u.adopted = forever
		}
		reported = reported || u.named == step || t.of == hadStep && t.to == s && u.crowd != (crowd{})
	}
	if !known {
		return
	}
	for id := range k.ways {
		if id.step == s {
			reported = true
			a.endRareReports(k, id, at)
		}
	}
	if k.normal == nil {
		k.normal = make(map[sequence.Symbol]bool)
	}
	k.normal[s] = k.normal[s] || reported
}
