package generate

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// Firm generates the varied but fault-free events of a company. Its suppliers respond in a second to a minute, from
// twice to 200 times a day. Builds run on weekdays, and jobs run nightly, weekly or monthly. Orders take days and
// triple at the end of a quarter. Sensors follow cycles. The zero value covers four months.
type Firm struct {
	Seed  uint64
	Start time.Time // start of the first day; zero means 2026-01-05, a Monday, UTC
	Days  int       // 0 means 120
}

// Events returns the stream in order of time.
func (f Firm) Events() iter.Seq[Event] {
	if f.Start.IsZero() {
		f.Start = Config{}.withDefaults().Start
	}
	if f.Days <= 0 {
		f.Days = 120
	}
	m := &firm{Firm: f, rand: stat.NewRand(f.Seed*1_000_003 + 77)}
	m.suppliers()
	m.builds()
	m.jobs()
	m.orders()
	m.sensors()
	slices.SortStableFunc(m.events, func(a, b Event) int {
		return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Entity, b.Entity), cmp.Compare(a.Step, b.Step))
	})
	return slices.Values(m.events)
}

type firm struct {
	Firm
	rand   *stat.Rand
	events []Event
}

func (m *firm) day(n int) time.Time { return m.Start.AddDate(0, 0, n) }

func working(day time.Time) bool {
	return day.Weekday() != time.Saturday && day.Weekday() != time.Sunday
}

// lognormal draws a duration from a log-normal distribution.
func (m *firm) lognormal(median time.Duration, sigma float64) time.Duration {
	return time.Duration(float64(median) * math.Exp(sigma*m.rand.Normal()))
}

// through calls f at random times on the given day, n times on average. The times lie in the interval [from,
// from+hours), measured in hours since the start of the day.
func (m *firm) through(day time.Time, from, hours, n float64, f func(at time.Time)) {
	for at := from; ; {
		if at += m.rand.Exponential() * hours / n; at >= from+hours {
			return
		}
		f(day.Add(time.Duration(at * float64(time.Hour))))
	}
}

func (m *firm) suppliers() {
	for i := range 18 {
		perDay := 2 * math.Pow(100, float64(i)/17)
		median, sigma := m.lognormal(8*time.Second, 1.5), 0.2+0.5*m.rand.Float64()
		for d := range m.Days {
			share := 1.0
			if !working(m.day(d)) {
				share = 0.4
			}
			m.through(m.day(d), 0, 24, perDay*share, func(at time.Time) {
				m.events = append(m.events, Event{Entity: fmt.Sprint("supplier:", i), Step: "answer", At: at, Took: m.lognormal(median, sigma)})
			})
		}
	}
}

func (m *firm) builds() {
	for i := range 5 {
		median := m.lognormal(4*time.Minute, 0.5)
		for d := range m.Days {
			if !working(m.day(d)) {
				continue
			}
			m.through(m.day(d), 8, 10, float64(2+2*i), func(at time.Time) {
				m.events = append(m.events, Event{Entity: fmt.Sprint("workflow:", i), Step: "build", At: at, Took: m.lognormal(median, 0.35)})
			})
		}
	}
}

func (m *firm) jobs() {
	due := map[string]func(time.Time) bool{
		"nightly": func(time.Time) bool { return true },
		"workday": working,
		"weekly":  func(d time.Time) bool { return d.Weekday() == time.Sunday },
		"monthly": func(d time.Time) bool { return d.Day() == 1 },
	}
	for _, kind := range []string{"nightly", "workday", "weekly", "monthly"} {
		for i := range 4 {
			median, sigma := m.lognormal(15*time.Minute, 0.8), 0.05+0.1*float64(i)
			for d := range m.Days {
				if day := m.day(d); due[kind](day) {
					at := day.Add(time.Duration(1+i)*time.Hour + time.Duration(m.rand.Exponential()*float64(2*time.Minute)))
					m.events = append(m.events, Event{Entity: fmt.Sprint("job:", kind, "-", i), Step: "run", At: at, Took: m.lognormal(median, sigma)})
				}
			}
		}
	}
}

func (m *firm) orders() {
	n := 0
	for d := range m.Days {
		perDay := 30.0
		if next := m.day(d + 7); int(next.Month()-1)/3 != int(m.day(d).Month()-1)/3 {
			perDay *= 3 // the last week of a quarter
		}
		m.through(m.day(d), 7, 15, perDay, func(at time.Time) {
			id := fmt.Sprint("order:", n)
			n++
			for _, s := range []struct {
				step  string
				after time.Duration
				sigma float64
			}{{"received", 0, 0}, {"paid", 20 * time.Minute, 0.6}, {"packed", 5 * time.Hour, 0.3},
				{"shipped", 30 * time.Hour, 0.3}, {"delivered", 40 * time.Hour, 0.4}} {
				at = at.Add(m.lognormal(s.after, s.sigma))
				if at.Before(m.day(m.Days)) {
					m.events = append(m.events, Event{Entity: id, Step: s.step, Case: id, At: at})
				}
			}
		})
	}
}

func (m *firm) sensors() {
	for i := range 12 {
		every, x := 5*time.Minute, 0.0
		if i%2 == 0 {
			every = time.Hour
		}
		for at := m.Start; at.Before(m.day(m.Days)); at = at.Add(every) {
			x = 0.8*x + m.rand.Normal()
			value := 100 + x
			switch i % 4 {
			case 1:
				value += 8 * math.Sin(2*math.Pi*float64(at.Hour())/24)
			case 2:
				if working(at) {
					value += 6
				}
			}
			m.events = append(m.events, Event{Entity: fmt.Sprint("sensor:", i), Step: "reading", At: at, Value: value, Valued: true})
		}
	}
}
