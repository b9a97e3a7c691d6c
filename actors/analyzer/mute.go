package analyzer

import "time"

// Mute sets the function that reports whether an entity's step is muted at a given time, as for maintenance or a
// holiday. During a mute, no event is due and no episode escalates. A fault that outlasts it is reported again.
func (a *Analyzer) Mute(muted func(entity, step string, at time.Time) bool) { a.muted = muted }

// followMute tracks whether a series is muted. At the first event after a mute, it ends the deviations that began
// during the mute and drops the unfinished windows, so that only later events can raise an alarm.
func (a *Analyzer) followMute(s *series, at time.Time) {
	from := s.mutedAt
	if a.muted(s.name(), s.step, at) {
		if from.IsZero() {
			s.mutedAt = at
		}
		return
	}
	if from.IsZero() || at.Before(from) {
		return
	}
	s.mutedAt, s.now, s.lastP = time.Time{}, window{}, 0
	s.windows++
	if !s.opened.Before(from) {
		a.windowEnded(s, at, EndedGivenUp)
	}
	a.finishStreaks(s, from, at, EndedGivenUp)
	if s.runs != nil {
		s.runs.short.length = 0
	}
	if w, ok := a.values.Peek(s.seriesID); ok && (!w.isOpen() || !w.opened.Before(from)) {
		a.valuesEnded(w, at, EndedGivenUp)
		w.detector.Restart()
	}
	if x := s.outcomes; x != nil {
		if x.now, x.cases, x.lastP = nil, nil, 0; !x.opened.Before(from) {
			a.outcomesEnded(s, at, EndedGivenUp)
		}
	}
}

// postpone restarts a wait whose event was expected, or becomes overdue, during a mute. It reports whether it did.
func (a *Analyzer) postpone(w *wait) bool {
	if w.stage == idle || w.stage == certain {
		return false
	}
	s, since := w.series, w.due
	if !a.muted(s.name(), s.step, since) {
		if since = w.after(w.expect.P50).Add(-s.resolution()); w.stage != expecting || !a.muted(s.name(), s.step, since) {
			return false
		}
	}
	a.absentEnded(w, w.due, EndedGivenUp)
	if w.excused.IsZero() {
		w.excused = since
	}
	// The longer the mute has lasted, the further the wait is pushed back, so that a long mute needs few restarts.
	w.since, w.stage = since.Add(max(time.Second, since.Sub(w.excused)/16)), expecting
	if w.by != nil {
		if schedule, ok := s.days.Schedule(a.config.Zone); ok {
			if due, ok := schedule.After(w.by); ok {
				w.since, w.expect, w.by = w.by.At, due.Expect(w.by.At), &due
			}
		}
	}
	a.waits.arm(w, w.after(a.lateAfter(w.expect)))
	return true
}
