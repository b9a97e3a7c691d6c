package analyzer

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
)

// cadence tracks the recent gaps between the events of a recurring series. It detects flapping (the events repeatedly
// stop and resume), and distinguishes scheduled events from bursts of activity.
type cadence struct {
	gaps      [5]time.Duration // the latest normal gaps, in wall-clock time
	n         int
	returned  time.Time     // end of the last unusually long absence
	tolerated time.Duration // while flapping, the longest absence that raises no new alarm

	// Statistics of the gaps that raised no alarm: span is their sum, longest is their maximum, and steady is the sum
	// of the gaps since the longest one.
	span, longest, steady time.Duration

	records []pause       // the gaps that no later one has reached, oldest and so longest first
	known   time.Duration // the longest gap that raised no alarm, in wall-clock time
	pausing bool          // the series is not dependable over its whole history

	months months
}

// pause is a gap between two events.
type pause struct {
	length time.Duration
	span   time.Duration // cadence.span at its end
	ended  time.Time
}

// flapSpan is how soon one absence must follow another for a series to be flapping.
const flapSpan = 3 * 24 * time.Hour

// usual returns the median of the last gaps.
func (c *cadence) usual() time.Duration {
	gaps := slices.Clone(c.gaps[:max(1, min(c.n, len(c.gaps)))])
	slices.Sort(gaps)
	return gaps[len(gaps)/2]
}

// came records the arrival of an awaited event. After two brief outages have raised alarms, further outages count as
// the same fault, and raise an alarm only if they are much longer.
func (c *cadence) came(w *wait, gap time.Duration, at time.Time) {
	recent := at.Sub(c.returned) <= flapSpan
	if !recent {
		c.tolerated = 0
	}
	switch {
	case w.alarmed && gap < 24*time.Hour:
		if c.returned = at; recent {
			c.tolerated = escalation * gap
		}
	case w.stage >= missing && c.tolerated > 0:
		c.returned = at
	case w.stage < missing:
		c.gaps[c.n%len(c.gaps)] = gap
		c.n++
	}
}

// watched records a gap that raised no alarm. Its length is in active time.
func (c *cadence) watched(gap time.Duration, from, to time.Time) {
	if c.span, c.steady = c.span+gap, c.steady+gap; gap > c.longest {
		c.longest, c.steady = gap, 0
	}
	n := len(c.records)
	for n > 0 && (c.records[n-1].length <= gap || n == keptPauses) {
		n--
		gap = max(gap, c.records[n].length)
	}
	c.records, c.known = append(c.records[:n], pause{gap, c.span, to}), max(c.known, to.Sub(from))
}

const (
	// burstRatio is the ratio of the 99th-percentile gap to the median above which events come in bursts. For
	// random arrivals it is 6.6.
	burstRatio = 100
	// A series' next event is expected only after the series has been active for a multiple of its longest pause. The
	// multiple is regularPauses if its events are evenly spaced, and irregularPauses otherwise.
	regularPauses   = 6
	irregularPauses = 20
	// leastSchedule is how long regular runs must continue to count as a schedule rather than as a loop in a script.
	leastSchedule = 10 * time.Minute
	// leastSettled is how long a series must have gone on after a pause for its later events to be judged on their own.
	leastSettled = 28 * oneDay
	// pauseFactor is the multiple of its longest pause after which the absence of such a series raises an alarm.
	pauseFactor = 2
	// keptPauses limits cadence.records.
	keptPauses = 16
)

// dependable reports whether a series is steady enough for its next event to be expected. People start runs in bursts
// and stop when they like. A series of runs (isRun) or of bursty events therefore qualifies only after it has been
// active for much longer than its longest pause.
func (c *cadence) dependable(gaps *baseline.Gaps, e baseline.Expectation, isRun bool) bool {
	const day = 24 * time.Hour
	switch {
	case !isRun && e.P99/burstRatio <= e.P50:
		return true
	case gaps.Regular():
		return c.span >= leastSchedule && (c.span/regularPauses >= c.longest || c.steady >= day)
	}
	return c.span >= day && c.span/irregularPauses >= c.longest
}

// settled reports whether a series has been dependable since one of its pauses: for leastSettled, and for much longer
// than any pause after that one.
func (c *cadence) settled(now time.Time) bool {
	for i := 1; i < len(c.records); i++ {
		if since := c.records[i-1]; now.Sub(since.ended) >= leastSettled && (c.span-since.span)/irregularPauses >= c.records[i].length {
			return true
		}
	}
	return false
}

// patience returns the longest absence that raises no alarm, however improbable the learned gaps make it. A series that has
// only settled may pause again as it did before.
func (c *cadence) patience() time.Duration {
	if c.pausing {
		return max(c.tolerated, pauseFactor*c.known)
	}
	return c.tolerated
}
