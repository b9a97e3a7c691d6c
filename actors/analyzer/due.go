package analyzer

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// maxScheduledPerDay is the highest rate, in runs per day, at which the analyzer tries to learn the weekdays and time
// of day of a recurring event.
const maxScheduledPerDay = 6

// expectNextRun records a run in the series' calendar and returns the expected gap until the next run. The expectation
// comes from the learned gaps or from the calendar, whichever gives the earlier deadline. For example, the gaps of a
// weekday job include weekends, so only the calendar notices promptly that Tuesday's run is missing.
func (a *Analyzer) expectNextRun(s *series, at time.Time) (baseline.Expectation, bool) {
	e, ok := s.self.ExpectEarly(0)
	if ok {
		e = e.Scheduled(&s.self)
	}
	if s.self.PerDay(at) > maxScheduledPerDay {
		s.days = nil
		return e, ok
	}
	if s.days == nil || s.resolution() > 0 { // dates have no time of day to learn
		s.days = new(baseline.Calendar)
	}
	s.days.Add(at)
	a.followSchedule(s, at)
	if due := s.cadence.months.next(at); due != nil {
		s.wait.by, e = due, due.Expect(at)
		e.Late = e.Missing
		return e, true
	}
	schedule, known := s.days.Schedule(a.config.Zone)
	if !known {
		return e, ok
	}
	due, known := schedule.Next()
	if !known || !due.At.After(at) {
		return e, ok
	}
	if by := due.Expect(at); !ok || at.Add(by.Late).Before(s.rhythm.After(at, min(e.Late, e.Missing))) {
		s.wait.by = &due
		return by, true
	}
	return e, ok
}

// followSchedule reports a daily run that has moved to another time of the day. The new time
// is due from then on.
func (a *Analyzer) followSchedule(s *series, at time.Time) {
	limit := a.chanceAt(1)
	m, ok := s.days.Follow(a.config.Zone, limit)
	if !ok {
		return
	}
	d := Deviation{Entity: s.name(), Step: s.step, Channel: Schedule, Direction: "later", At: at, From: m.Since, To: at,
		Bits: surprisal(m.P), P: m.P, Limit: limit, Bounded: true, N: float64(m.N),
		Why: []string{fmt.Sprintf("the schedule has moved to %s, from %s: %d runs in a row since %s",
			m.To.Format("15:04"), m.From.Format("15:04"), m.Runs, m.Since.Format("Mon 2 Jan"))}}
	if m.To.Before(m.From) {
		d.Direction = "earlier"
	}
	a.found = append(a.found, d)
}

// dueWords describes a scheduled run that is overdue.
func dueWords(w *wait, zone *time.Location) string {
	d := w.by
	if w.series.cadence.months.regular {
		return fmt.Sprintf("%s comes monthly and was due by %s, but has not come by %s", w.series.step,
			d.At.In(zone).Format("Mon 2 Jan"), w.due.In(zone).Format("Mon 2 Jan"))
	}
	days := d.Weekday().String() + "s"
	if d.Pooled {
		days = "the days it runs on"
	}
	from, to := d.From.In(zone).Format("15:04"), d.To.In(zone).Format("15:04")
	usual := "from " + from + " to " + to
	if from == to {
		usual = "in that minute"
	}
	return fmt.Sprintf("%s was due about %s, on %s (80 %% of %d earlier runs came %s), and has not come by %s", w.series.step,
		d.At.In(zone).Format("15:04 on Mon 2 Jan"), days, d.N, usual, w.due.In(zone).Format("15:04 on Mon 2 Jan"))
}

// Due lists the runs of an entity's steps that have a learned schedule. For each step, it returns the last run, the
// runs missed since then, and the next run. An empty entity selects all entities. The result has at most limit entries,
// sorted by due time. Due scans every series.
func (a *Analyzer) Due(entity string, now time.Time, limit int) []analysis.EntropyDue {
	all := []analysis.EntropyDue{}
	for _, s := range a.series.NewestFirst() {
		if s.days == nil || s.paused || entity != "" && s.entity != entity {
			continue
		}
		schedule, ok := s.days.Schedule(a.config.Zone)
		if !ok {
			continue
		}
		for _, r := range schedule.Runs(now) {
			d := analysis.EntropyDue{EntityID: s.entity, Step: s.step, Status: r.Status, DueAt: r.At, From: r.From, To: r.To, Until: r.Until,
				Window: r.Window.Seconds(), Weekday: r.Weekday().String(), N: r.N, Pooled: r.Pooled}
			if !r.Ran.IsZero() {
				ran := r.Ran
				d.RanAt = &ran
			}
			all = append(all, d)
		}
	}
	slices.SortStableFunc(all, func(x, y analysis.EntropyDue) int {
		return cmp.Or(x.DueAt.Compare(y.DueAt), cmp.Compare(x.EntityID, y.EntityID), cmp.Compare(x.Step, y.Step))
	})
	return all[:min(len(all), max(0, limit))]
}
