package baseline

import (
	"math"
	"slices"
	"time"
)

// Move describes a change in the time of day of a daily run.
type Move struct {
	Since time.Time // the first run at the new time
	To    time.Time // the new time of day; ignore the date
	From  time.Time // the old time of day: To minus the shift
	Runs  int       // number of runs at the new time
	N     int       // number of earlier runs
	P     float64   // probability that this many consecutive runs deviate this far by chance
}

// Follow looks for a new time of day in the last k runs, for each k from fewestMoved to mostMoved.
const (
	fewestMoved = 3
	mostMoved   = 7
)

// leastMove is the smallest move that counts, in minutes.
const leastMove = 10

// Follow tests whether the latest runs agree on a new time of day, with a p-value of at most limit. If so, it shifts
// the earlier runs to that time too, so that the calendar keeps its weekdays and its spread.
func (c *Calendar) Follow(zone *time.Location, limit float64) (Move, bool) {
	n := len(c.runs)
	if n < Young+fewestMoved || !c.shifted(zone) {
		return Move{}, false
	}
	for k := fewestMoved; k <= mostMoved; k++ {
		if m, ok := c.moved(k, zone); ok && m.P <= limit {
			for i := range c.runs[:n-k] {
				c.runs[i] = uint32(max(0, int64(c.runs[i])+int64(m.To.Sub(m.From)/time.Minute)))
			}
			return m, true
		}
	}
	return Move{}, false
}

// shifted is a cheap precheck. It reports whether each recent run is much closer in time of day to the newest run
// than to a run from before any possible move.
func (c *Calendar) shifted(zone *time.Location) bool {
	n := len(c.runs)
	for i := n - fewestMoved; i < n; i++ {
		if math.Abs(c.offset(i, c.minute(i-mostMoved, zone), zone)) <= max(leastMove/2, 2*math.Abs(c.offset(i, c.minute(n-1, zone), zone))) {
			return false
		}
	}
	return true
}

func (c *Calendar) minute(run int, zone *time.Location) float64 {
	return float64(minuteOfDay(at(c.runs[run], zone)))
}

// offset returns the signed distance in minutes, at most half a day, from a time of day to a run.
func (c *Calendar) offset(run int, minute float64, zone *time.Location) float64 {
	return math.Remainder(c.minute(run, zone)-minute, dayMinutes)
}

// moved compares the last k runs with the earlier ones in a rank test: if m of n earlier runs deviated as far, the
// next one does so with probability (m + 1) / (n + 1).
func (c *Calendar) moved(k int, zone *time.Location) (Move, bool) {
	n := len(c.runs) - k
	s, ok := (&Calendar{c.runs[:n]}).Schedule(zone)
	if !ok {
		return Move{}, false
	}
	usual := s.days[s.weekday(s.last)]
	was, first := math.Mod(float64(s.cut)+usual.p50, dayMinutes), c.minute(n, zone)
	window := max(leastMove, 2*(usual.p90-usual.p10))
	nearest, times := math.Inf(1), make([]float64, k)
	for i := range times {
		times[i] = first + c.offset(n+i, first, zone)
		nearest = min(nearest, math.Abs(c.offset(n+i, was, zone)))
	}
	slices.Sort(times)
	m := Move{Since: at(c.runs[n], zone), Runs: k, N: n, P: 1}
	days := s.day(at(c.runs[n+k-1], zone)) - s.day(m.Since)
	if nearest <= window || times[k-1]-times[0] > 2*window || days < fewestMoved-1 {
		return Move{}, false
	}
	far := 0
	for i := range n {
		if math.Abs(c.offset(i, was, zone)) >= nearest {
			far++
		}
	}
	for i := range k {
		m.P *= float64(far+1+i) / float64(n+1+i)
	}
	by := math.Mod(quantileOf(times, 0.5)+dayMinutes, dayMinutes) - was
	if math.Abs(by) > 0.75*dayMinutes { // treat 23:00 to 01:00 as 2 hours later, not 22 hours earlier
		by = math.Remainder(by, dayMinutes)
	}
	m.From, m.To = time.Unix(int64(60*was), 0).UTC(), time.Unix(int64(60*(was+by)), 0).UTC()
	return m, true
}
