package analyzer

import "time"

// episode tracks a lasting fault of one series, from its alarm until its end. Each channel (category of deviation) has
// its own episode, and learns nothing into its baseline while that episode is open. The zero value is closed.
type episode struct {
	opened      time.Time // when the alarm was raised; zero if closed
	from        time.Time // time of the first faulty event
	faulty      int       // number of faulty events counted in the episode
	clean       int       // normal events in a row
	escalations int       // further alarms, because it got worse
	size        float64   // Deviation.Size of the last alarm
	ended       time.Time // when the previous episode ended
}

const (
	// recurrence is how soon an episode must follow the previous one to count as a recurring pattern. The events of a
	// recurring episode are learned as normal. The value covers a weekly pattern, with a day to spare.
	recurrence = 8 * 24 * time.Hour
	// escalation is the factor by which an episode must get worse to raise another alarm.
	escalation = 3
	// adoptEvents is how many faulty events an episode needs to become the new normal. The episode must also have
	// lasted for Config.Adopt.
	adoptEvents = 20
)

func (e *episode) isOpen() bool { return !e.opened.IsZero() }

// recurs reports whether the episode began soon after the previous one.
func (e *episode) recurs() bool { return !e.ended.IsZero() && e.from.Sub(e.ended) <= recurrence }

// raise reports an alarm that opens an episode or, if it is open, escalates it. It returns false if a mute prevents the escalation.
func (a *Analyzer) raise(e *episode, d Deviation) bool {
	if e.isOpen() {
		if a.muted(d.Entity, d.Step, d.At) {
			return false
		}
		e.escalations++
	} else {
		*e = episode{opened: d.At, from: d.From, ended: e.ended}
		a.open++
	}
	e.size = max(d.Size, escalation*e.size)
	d.Size = e.size
	d.From, d.To, d.Bits, d.Bounded, d.Repeats = e.from, d.At, surprisal(d.P), true, e.escalations
	a.found = append(a.found, d)
	return true
}

// finish ends an episode, if it is open.
func (a *Analyzer) finish(e *episode, entity, step, channel string, at time.Time, how string) {
	if !e.isOpen() {
		return
	}
	end := Ended{Entity: entity, Step: step, Channel: channel, From: e.from, At: at, How: how, Repeats: e.escalations}
	if channel != Value { // an alarm about numbers keeps its own text
		end.Why = a.Present(entity, step, channel)
	}
	a.ended = append(a.ended, end)
	*e = episode{ended: at}
	a.open--
}

// outlasted reports whether an episode has lasted long enough to be the new normal.
func (a *Analyzer) outlasted(e *episode, at time.Time) bool {
	return e.isOpen() && e.faulty >= adoptEvents && at.Sub(e.opened) >= a.config.Adopt
}

// finishStreaks ends the series' episodes of consecutive faults, except those that opened earlier than the since
// argument. It also resets the counts of consecutive faults, including those that have not raised an alarm yet.
func (a *Analyzer) finishStreaks(s *series, since, at time.Time, how string) {
	end := func(t *streak, channel string) {
		if t.length = 0; !t.opened.Before(since) {
			a.finish(&t.episode, s.name(), s.step, channel, at, how)
		}
	}
	if s.outcomes != nil {
		end(&s.outcomes.failures, Outcome)
	}
	if s.stalls != nil {
		end(&s.stalls.streak, Stalled)
	}
	if s.needs != nil {
		for i := range s.needs.steps {
			s.needs.steps[i].length = 0
		}
		if !s.needs.opened.Before(since) {
			a.finish(&s.needs.episode, s.name(), s.step, Skipped, at, how)
		}
	}
	if s.members != nil {
		end(s.members, Absent)
	}
	if r := s.runs; r != nil {
		r.log.dropSince(since)
		if r.streak = (slowRuns{}); !r.opened.Before(since) {
			a.runEnded(s, at, how)
		}
	}
}

// chanceAfter returns the significance level for a series with n earlier observations and perDay tests a day. A short
// history cannot produce small p-values, so a new series gets a looser level: 100/n² times the daily false alarm
// budget. The extra false alarms are bounded, because from n = 10 on these terms add up to ten days' budget.
func (a *Analyzer) chanceAfter(n, perDay float64) float64 {
	return max(a.chanceAt(perDay), a.chanceAt(n*n/100))
}

// stamp formats a time for an alarm's explanation.
func (a *Analyzer) stamp(at time.Time) string { return at.In(a.config.Zone).Format("2 Jan 15:04") }
