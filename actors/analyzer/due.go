package analyzer

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
)

// rarely is how often a day what recurs by itself may come to have a due time of the day.
const rarely = 6

// again returns until when a series that ran at a time is expected to run again: by its
// gaps, or by its calendar where that knows it sooner, as of what runs on working days
// only, whose longest usual gap is a weekend.
func (a *Analyzer) again(s *series, at time.Time) (baseline.Expectation, bool) {
	e, ok := s.self.ExpectEarly(0)
	if ok {
		e = e.Scheduled(&s.self)
	}
	if s.self.PerDay(at) > rarely {
		s.days = nil
		return e, ok
	}
	if s.days == nil {
		s.days = new(baseline.Calendar)
	}
	s.days.Add(at)
	a.followSchedule(s, at)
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

// dueWords says what was due, and when.
func dueWords(w *wait, zone *time.Location) string {
	d := w.by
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

// Due returns, of the entity's series that have learned due times, the last one that
// ran, those since that did not, and the next, as of now; of all entities when it is
// empty. At most limit, in order of the due time. It looks at every series.
func (a *Analyzer) Due(entity string, now time.Time, limit int) []entropy.EntropyDue {
	all := []entropy.EntropyDue{}
	for _, s := range a.series.NewestFirst() {
		if s.days == nil || entity != "" && s.entity != entity {
			continue
		}
		schedule, ok := s.days.Schedule(a.config.Zone)
		if !ok {
			continue
		}
		for _, r := range schedule.Runs(now) {
			d := entropy.EntropyDue{EntityID: s.entity, Step: s.step, Status: r.Status, DueAt: r.At, From: r.From, To: r.To, Until: r.Until,
				Window: r.Window.Seconds(), Weekday: r.Weekday().String(), N: r.N, Pooled: r.Pooled}
			if !r.Ran.IsZero() {
				ran := r.Ran
				d.RanAt = &ran
			}
			all = append(all, d)
		}
	}
	slices.SortStableFunc(all, func(x, y entropy.EntropyDue) int {
		return cmp.Or(x.DueAt.Compare(y.DueAt), cmp.Compare(x.EntityID, y.EntityID), cmp.Compare(x.Step, y.Step))
	})
	return all[:min(len(all), max(0, limit))]
}
