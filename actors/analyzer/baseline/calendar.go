package baseline

import (
	"math"
	"slices"
	"time"
)

// Calendar records the last calendarRuns times of an event that occurs about once a day, or on certain weekdays.
// The zero value is an empty calendar.
type Calendar struct {
	runs []uint32 // minutes since the epoch, the oldest first
}

const (
	calendarRuns = 168              // 24 weeks of daily runs
	minWindow    = 15 * time.Minute // minimum Due.Window
	recentDays   = 56               // days of history used to decide on which weekdays a run is due
)

// Add records a run.
func (c *Calendar) Add(at time.Time) {
	if len(c.runs) == calendarRuns {
		copy(c.runs, c.runs[1:])
		c.runs = c.runs[:calendarRuns-1]
	}
	c.runs = append(c.runs, uint32(max(0, min(math.MaxUint32, at.Unix()/60))))
}

// Schedule holds the weekdays and local times at which a run is due, as inferred from a Calendar.
type Schedule struct {
	zone *time.Location
	cut  int // minute of the day at which a "schedule day" begins, chosen to be farthest from all runs
	next int // 1 if midnight lies between the start of a schedule day and its run; otherwise 0
	days [7]dayTimes
	slow float64 // 99th percentile of the delay after the weekday's median, in minutes
	last int     // the day of the last run
	ran  time.Time
}

// dayTimes holds the quantiles of one weekday's run times, in minutes after Schedule.cut.
type dayTimes struct {
	due           bool
	pooled        bool // the quantiles come from the runs of all weekdays, because this one has too few
	n             int
	p10, p50, p90 float64
}

// Schedule infers a schedule in the given time zone. It returns false if there are fewer than Young runs, if more
// than 10% are not the first of their day, if no four hours of the day are free of runs, or if no weekday is due.
// A weekday is due if it had a run on 80% of its dates in the last eight weeks, and on at least three.
func (c *Calendar) Schedule(zone *time.Location) (*Schedule, bool) {
	if len(c.runs) < Young {
		return nil, false
	}
	s := &Schedule{zone: zone}
	minutes := make([]int, len(c.runs))
	for i, r := range c.runs {
		minutes[i] = minuteOfDay(at(r, zone))
	}
	var free int
	if s.cut, free = emptiest(minutes); free < 4*60 {
		return nil, false
	}
	first := make([]dayRun, 0, len(c.runs))
	all := make([]float64, 0, len(c.runs))
	for i, r := range c.runs {
		day := s.day(at(r, zone))
		after := float64((minutes[i] - s.cut + dayMinutes) % dayMinutes)
		if len(first) == 0 || day > first[len(first)-1].day {
			first = append(first, dayRun{day, after})
			all = append(all, after)
		}
		s.last = day
	}
	s.ran = at(c.runs[len(c.runs)-1], zone)
	if len(c.runs)-len(first) > len(c.runs)/10 || len(first) < Young {
		return nil, false
	}
	slices.Sort(all)
	if s.cut+int(quantileOf(all, 0.5)) >= dayMinutes {
		s.next = 1
	}
	return s, s.learn(first, all)
}

// dayRun is the first run of a day. Its after field is the run's time, in minutes after Schedule.cut.
type dayRun struct {
	day   int
	after float64
}

// learn fills in s.days and reports whether any weekday is due.
func (s *Schedule) learn(first []dayRun, all []float64) bool {
	from := max(first[0].day, s.last-recentDays+1)
	var seen, ran [7]int
	for day := from; day <= s.last; day++ {
		seen[s.weekday(day)]++
	}
	var own [7][]float64
	for w := range own {
		own[w] = make([]float64, 0, calendarRuns/7)
	}
	for _, r := range first {
		w := s.weekday(r.day)
		if own[w] = append(own[w], r.after); r.day >= from {
			ran[w]++
		}
	}
	any := false
	for w := range s.days {
		d := &s.days[w]
		d.due = ran[w] >= 3 && 5*ran[w] >= 4*seen[w]
		any = any || d.due
		times := own[w]
		if slices.Sort(times); len(times) < Young {
			times, d.pooled = all, true
		}
		d.n, d.p10, d.p50, d.p90 = len(times), quantileOf(times, 0.1), quantileOf(times, 0.5), quantileOf(times, 0.9)
	}
	behind := make([]float64, 0, len(first))
	for _, r := range first {
		behind = append(behind, r.after-s.days[s.weekday(r.day)].p50)
	}
	slices.Sort(behind)
	s.slow = quantileOf(behind, 0.99)
	return any
}

const dayMinutes = 24 * 60

func at(minutes uint32, zone *time.Location) time.Time {
	return time.Unix(int64(minutes)*60, 0).In(zone)
}

func minuteOfDay(t time.Time) int {
	hour, minute, _ := t.Clock()
	return hour*60 + minute
}

// emptiest returns the midpoint and length, in minutes, of the longest part of the day without a run. That part
// may span midnight.
func emptiest(minutes []int) (middle, free int) {
	m := slices.Clone(minutes)
	slices.Sort(m)
	before := m[len(m)-1] - dayMinutes
	for _, x := range m {
		if x-before > free {
			free, middle = x-before, (before+(x-before)/2+dayMinutes)%dayMinutes
		}
		before = x
	}
	return middle, free
}

// day returns the schedule day that contains t, in days since the epoch.
func (s *Schedule) day(t time.Time) int {
	_, offset := t.Zone()
	return int(math.Floor(float64(t.Unix()+int64(offset-60*s.cut)) / 86400))
}

// weekday returns the weekday on which a schedule day's run is due.
func (s *Schedule) weekday(day int) int { return (day + s.next + 4) % 7 } // day 0 was a Thursday

// Due describes the expected time of one run.
type Due struct {
	At      time.Time     // median
	From    time.Time     // 10th percentile
	To      time.Time     // 90th percentile
	Until   time.Time     // the time after which the run is late
	Window  time.Duration // time from At to Until: To minus From, but at least 15 minutes
	N       int           // number of runs behind the estimate
	Pooled  bool          // estimated from the runs of all weekdays
	p99     time.Duration // 99th percentile, as an offset from At
	day     int
	weekday time.Weekday
}

// Weekday returns the weekday on which the run is due.
func (d *Due) Weekday() time.Weekday { return d.weekday }

// on returns the run due on day, or false if there is none.
func (s *Schedule) on(day int) (Due, bool) {
	w := s.weekday(day)
	t := &s.days[w]
	if !t.due {
		return Due{}, false
	}
	clock := func(minutes float64) time.Time {
		// This is local time. A time that daylight saving skips is shifted by the skipped amount.
		return time.Date(1970, 1, 1+day, 0, s.cut, int(60*minutes), 0, s.zone)
	}
	d := Due{At: clock(t.p50), From: clock(t.p10), To: clock(t.p90), N: t.n, Pooled: t.pooled, day: day, weekday: time.Weekday(w)}
	d.Window = max(minWindow, d.To.Sub(d.From))
	d.Until = d.At.Add(d.Window)
	d.p99 = max(d.Window, time.Duration(exponential99*float64(d.To.Sub(d.At))), time.Duration(s.slow*float64(time.Minute)))
	return d, true
}

// Next returns the first due time after the last run.
func (s *Schedule) Next() (Due, bool) { return s.after(s.last) }

// After returns the first due time after d.
func (s *Schedule) After(d *Due) (Due, bool) { return s.after(d.day) }

// after returns the first due time after day.
func (s *Schedule) after(day int) (Due, bool) {
	for d := day + 1; d <= day+14; d++ {
		if due, ok := s.on(d); ok {
			return due, true
		}
	}
	return Due{}, false
}

// exponential99 is (p99 - p50) / (p90 - p50) for an exponential distribution: ln 50 / ln 5.
const exponential99 = 2.4307

// Expect converts the due time to an expected gap, measured from the since argument. The model is a log-normal that
// starts one Window before From. Its 99th percentile is measured over all weekdays. Small samples underestimate that
// percentile, so it is raised to at least d.Until, and to at least the value for an exponential distribution.
func (d *Due) Expect(since time.Time) Expectation {
	e := Expectation{N: float64(d.N), P50: d.At.Sub(since), P90: d.To.Sub(since), after: d.From.Add(-d.Window).Sub(since)}
	e.P99 = e.P50 + d.p99
	e.setThresholds()
	return e
}

// The values of DueRun.Status.
const (
	Met      = "MET"      // it ran within its window
	Late     = "LATE"     // it ran after its window, or is overdue but may still run
	Missing  = "MISSING"  // it has not run
	Expected = "EXPECTED" // its window has not ended
)

// DueRun is a due time and its outcome.
type DueRun struct {
	Due
	Status string
	Ran    time.Time // zero if it did not run
}

// Runs returns the status of the last run, of up to seven due times since then, and of the next due time.
func (s *Schedule) Runs(now time.Time) (all []DueRun) {
	if due, ok := s.on(s.last); ok {
		r := DueRun{Due: due, Status: Met, Ran: s.ran}
		if s.ran.After(due.Until) {
			r.Status = Late
		}
		all = append(all, r)
	}
	day := max(s.last, s.day(now.In(s.zone))-7)
	for range 9 {
		due, ok := s.after(day)
		if !ok {
			break
		}
		day = due.day
		r := DueRun{Due: due, Status: Expected}
		if now.After(due.Until) {
			if r.Status = Late; now.After(due.At.Add(due.Expect(due.At).Missing)) {
				r.Status = Missing
			}
		}
		if all = append(all, r); r.Status == Expected && due.At.After(now) {
			break
		}
	}
	return all
}

// quantileOf returns a quantile of sorted values, interpolated.
func quantileOf(sorted []float64, q float64) float64 {
	x := q * float64(len(sorted)-1)
	i := int(x)
	if i+1 >= len(sorted) {
		return sorted[len(sorted)-1]
	}
	return sorted[i] + (x-float64(i))*(sorted[i+1]-sorted[i])
}
