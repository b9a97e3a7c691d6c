package baseline

import "time"

// Rhythm is how often something comes in each hour of the week, by the clock on the
// wall. It tells how much of a span is of the hours in which it usually comes: a weekend
// is no time for what runs on working days. The zero value has seen nothing.
type Rhythm struct {
	rate   [Hours]float32 // a mean over the last rhythmWeeks
	seen   [Hours]uint8   // how often the hour was
	missed [Hours]bool    // the hour last passed in an absence that was a deviation
	off    [Hours]bool    // the hour is part of a pause that recurs
	hour   time.Time      // the one that is being counted
	count  float32
	mean   float64 // the rate over all hours
	usual  float64 // the rate in which it mostly comes
	quiet  float64 // the least rate of all hours that were seen
}

const (
	rhythmWeeks = 6
	// longestRhythm bounds how far hours are looked at one by one.
	longestRhythm = 4 * 7 * 24
)

// Add counts that it came. Hours between are counted as empty, unless its absence was a
// deviation.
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
				r.pass(HourOfWeek(from), excused)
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

// pass counts an empty hour. In an absence that was a deviation, it teaches only if it was
// never seen before, or was missed a week ago too.
func (r *Rhythm) pass(h int, excused bool) {
	switch {
	case !excused || r.seen[h] == 0:
		r.learn(h, 0)
	case r.missed[h]:
		r.rate[h] = 0
	default:
		r.missed[h] = true
	}
}

// pauseEvents is how many events the mean rate must put into a stretch of empty hours for it
// to be a pause: chance leaves such a stretch empty once in 3,000 times.
const pauseEvents = 8

// findPauses marks the stretches of the week in which nothing comes.
func (r *Rhythm) findPauses() {
	clear(r.off[:])
	length, least := 0, float32(r.mean/10)
	for i := 0; i < Hours || length > 0 && i < 2*Hours; i++ { // the week is a circle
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

// measure renews what the rates are compared with.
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

// smooth returns the rate of an hour and its neighbors, as what comes at the full hour
// may come a little before it. That nothing came says little where little was expected:
// the mean weighs as much as one event.
func (r *Rhythm) smooth(h int) float64 {
	came, expected := 1.0, 1.0
	for _, i := range [3]int{(h + Hours - 1) % Hours, h, (h + 1) % Hours} {
		n := float64(r.seen[i])
		came, expected = came+n*float64(r.rate[i]), expected+n*r.mean
	}
	return r.mean * came / expected
}

// busy returns how much of an hour counts: all of one in which it mostly comes, nothing
// of one in which it never does. One of the week that it has not seen yet is taken to be
// as quiet as the quietest that it has.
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

// Between returns how much time of those hours lies between two moments.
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

// After returns when so much time of those hours has passed.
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
