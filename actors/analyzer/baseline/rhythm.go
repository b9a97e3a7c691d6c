package baseline

import "time"

// Rhythm is an event's rate in each hour of the week, in local time. It converts elapsed time to active time, which
// counts only the hours in which the event usually occurs: a weekend adds nothing for a weekday job. The zero value
// is ready to use.
type Rhythm struct {
	rate   [Hours]float32 // events per hour, as a moving average over rhythmWeeks weeks
	seen   [Hours]uint8   // number of times the hour was observed
	missed [Hours]bool    // last time, this hour had no events because of an anomaly such as an outage
	off    [Hours]bool    // the hour is part of a pause that recurs
	hour   time.Time      // start of the hour being counted
	count  float32
	mean   float64 // the rate over all hours
	usual  float64 // the mean rate, with each hour weighted by its number of events
	quiet  float64 // the lowest rate of any observed hour
}

const (
	rhythmWeeks = 6
	// longestRhythm limits the cost of long intervals: Rhythm's methods step through at most this many hours.
	longestRhythm = 4 * 7 * 24
)

// Add records an event. The hours since the previous event count as empty, unless excused marks the absence as
// anomalous.
func (r *Rhythm) Add(at time.Time, excused bool) {
	hour := hourOf(at)
	if r.hour.IsZero() {
		r.hour = hour
	}
	if hour.After(r.hour) {
		r.learn(HourOfWeek(r.hour), r.count)
		if !excused || hour.Sub(r.hour) < Hours*time.Hour {
			from := r.hour.Add(time.Hour)
			for n := 0; from.Before(hour) && n < longestRhythm; n++ {
				r.addEmptyHour(HourOfWeek(from), excused)
				from = from.Add(time.Hour)
			}
		}
		r.hour, r.count = hour, 0
		r.measure()
		r.findPauses()
	}
	r.count++
}

func hourOf(at time.Time) time.Time {
	_, minute, second := at.Clock()
	return at.Add(-time.Duration(minute)*time.Minute - time.Duration(second)*time.Second - time.Duration(at.Nanosecond()))
}

// addEmptyHour records that hour h of the week had no events. If excused is set, the hour fell in an anomalous absence,
// such as an outage. It then affects the rate only if it was never observed before, or was also missed a week ago.
func (r *Rhythm) addEmptyHour(h int, excused bool) {
	switch {
	case !excused || r.seen[h] == 0:
		r.learn(h, 0)
	case r.missed[h]:
		r.rate[h] = 0
	default:
		r.missed[h] = true
	}
}

// pauseEvents sets the minimum length of a pause. Consecutive empty hours are a pause if, at the mean rate, they would
// have had at least this many events. So long a stretch is empty by chance once in 3,000 times.
const pauseEvents = 8

// findPauses marks the parts of the week that have no events.
func (r *Rhythm) findPauses() {
	clear(r.off[:])
	length, least := 0, float32(r.mean/10)
	for i := 0; i < Hours || length > 0 && i < 2*Hours; i++ { // wrap around the end of the week
		if h := i % Hours; r.seen[h] > 0 && r.rate[h] < least {
			length++
			continue
		}
		if float64(length)*r.mean >= pauseEvents {
			for j := i - length; j < i; j++ {
				r.off[j%Hours] = true
			}
		}
		length = 0
	}
}

func (r *Rhythm) learn(h int, count float32) {
	r.missed[h] = false
	r.seen[h] = min(r.seen[h]+1, rhythmWeeks)
	r.rate[h] += (count - r.rate[h]) / float32(r.seen[h])
}

// measure recomputes the mean, usual and quiet rates.
func (r *Rhythm) measure() {
	var came, hours float64
	for h, n := range r.seen {
		came, hours = came+float64(n)*float64(r.rate[h]), hours+float64(n)
	}
	r.mean = came / max(1, hours)
	var sum, squares float64
	r.quiet = -1
	for h, n := range r.seen {
		if n == 0 {
			continue
		}
		x := r.smooth(h)
		sum, squares = sum+x, squares+x*x
		if r.quiet < 0 || x < r.quiet {
			r.quiet = x
		}
	}
	r.usual = 0
	if sum > 0 {
		r.usual = squares / sum
	}
}

// smooth returns the rate over an hour and its neighbors, because an event due on the hour may arrive slightly
// early. An empty hour is weak evidence at a low rate, so the mean serves as a prior with the weight of one event.
func (r *Rhythm) smooth(h int) float64 {
	came, expected := 1.0, 1.0
	for _, i := range [3]int{(h + Hours - 1) % Hours, h, (h + 1) % Hours} {
		n := float64(r.seen[i])
		came, expected = came+n*float64(r.rate[i]), expected+n*r.mean
	}
	return r.mean * came / expected
}

// busy returns the fraction of an hour that counts as active time: 1 at the usual rate, 0 during a pause. An hour
// of the week that has not been observed yet gets the lowest observed rate.
func (r *Rhythm) busy(hour time.Time) float64 {
	if r.usual <= 0 {
		return 1
	}
	h, x := HourOfWeek(hour), r.quiet
	if r.off[h] {
		return 0
	}
	if r.seen[h] > 0 {
		x = r.smooth(h)
	}
	return min(1, x/r.usual)
}

// Between returns the active time between from and to.
func (r *Rhythm) Between(from, to time.Time) (d time.Duration) {
	for n := 0; from.Before(to); n++ {
		if n == longestRhythm {
			return d + to.Sub(from)
		}
		next := hourOf(from).Add(time.Hour)
		if next.After(to) {
			next = to
		}
		d += time.Duration(r.busy(from) * float64(next.Sub(from)))
		from = next
	}
	return d
}

// After returns the moment at which d of active time has passed since from.
func (r *Rhythm) After(from time.Time, d time.Duration) time.Time {
	for range longestRhythm {
		next, share := hourOf(from).Add(time.Hour), r.busy(from)
		if part := time.Duration(share * float64(next.Sub(from))); part < d {
			d, from = d-part, next
			continue
		}
		return from.Add(time.Duration(float64(d) / share))
	}
	return from.Add(d)
}
