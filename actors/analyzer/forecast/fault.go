package forecast

import (
	"math"
	"time"
)

const (
	// worse is the factor by which an error must grow to raise another alarm.
	worse = 3
	// briefSpans is the number of spans for which a spike can keep a mean high.
	briefSpans = 2
	// lastingValues is the number of values far off that make a fault more than a blip.
	lastingValues = 4
	// pauseFactor is how many times longer than its longest pause an intermittent fault must be absent to end.
	pauseFactor = 3
	youngAge    = 48 * time.Hour
)

// fault is a run of unusual values, during which the forecasts are frozen. One that soon follows another is reported
// only if it lasts or is much worse.
type fault struct {
	open, reported   bool
	settled          time.Time // once it has outlasted the hold, the forecasts learn it at least until then
	since            time.Time // the time of its first value
	start            int       // the number of its first miss
	latest           Miss
	excess           float64 // the mean error of its values
	edge             float64 // the shift's limit, with the sign of the error that last exceeded it; 0 if none did
	lost             float64 // the largest share of the usual value that was missing; 0 unless the values are too low
	far, calm, pause int     // its values that were far off, the good ones since the last of them, and the most such in between
}

func (f *fault) adopting() bool { return !f.settled.IsZero() }

// brief reports whether the open fault may still be the echo of a spike.
func (d *Detector) brief() bool { return d.n-d.fault.start <= briefSpans*d.span() }

// missed opens or continues a fault, and decides whether to report it.
func (d *Detector) missed(m *Miss) Event {
	f := &d.fault
	report := m.away() > worse*d.alarm.away()
	switch {
	case !f.open:
		*f = fault{open: true, since: m.Since, start: d.n, latest: *m}
		report = report || d.calmSince(d.faulty)
	case m.Above() == f.latest.Above():
		if m.Since = f.latest.Since; report || m.away() >= f.latest.away()/worse || f.latest.At.Before(d.back(d.span()-1).at) { // a mean stays high after its spike
			f.latest = *m
		}
	case report || !m.Jump: // the values have crossed to the other side
		f.latest, report = *m, report || f.reported
	}
	d.faulty = d.n + 1
	if report = report || !f.reported && !f.adopting() && (f.far >= lastingValues-1 || !d.brief()); !report || f.reported && d.Muted {
		return None
	}
	f.reported, d.alarm = true, *m
	return Alarm
}

// hold returns how long the forecasts stay frozen. In its first days, a series may only be showing its daily rhythm.
func (d *Detector) hold() time.Duration {
	if age := d.fault.since.Sub(d.first); age < youngAge {
		return min(d.Hold, age/3)
	}
	return d.Hold
}

// wouldShow reports whether a forecast is large enough to show the fault. Where little is usual, as at night, a loss is
// only a small error.
func (f *fault) wouldShow(s sample) bool {
	return f.lost <= 0 || s.usual*f.lost >= 0.75*math.Abs(f.edge)
}

// note records the newest sample, which has the number n, and the mean of its span. An error up to noise is not far off.
func (f *fault) note(n int, newest, mean sample, noise float64, shift verdict) {
	f.excess += (newest.excess - f.excess) / float64(n-f.start+1)
	if shift.size > 1 {
		if f.edge = mean.excess / shift.size; f.edge > 0 {
			f.lost = 0
		} else if mean.usual > 0 {
			f.lost = max(f.lost, -mean.excess/mean.usual)
		}
	}
	switch away := math.Abs(newest.excess); {
	case away <= f.latest.away()/2 && f.wouldShow(newest):
		f.calm++
	case away > max(noise, f.latest.away()/2):
		f.far, f.calm, f.pause = f.far+1, 0, max(f.pause, f.calm)
	}
}

// follow ends or adopts the open fault when that is due.
func (d *Detector) follow(mean sample, size float64) Event {
	f := &d.fault
	over := f.wouldShow(mean) && f.calm >= min(max(1, pauseFactor*f.pause), quietValues)
	if f.adopting() {
		over = !d.last.Before(f.settled)
	}
	event, lasted := Normal, d.last.Sub(f.since)
	switch {
	case over && size < endSize && d.n-f.start >= d.span():
		if f.adopting() {
			event = Adopted
		}
		// A brief fault may be part of the noise, so it teaches a span of errors at the limit.
		for k := 0; k < d.span() && d.brief() && f.edge != 0; k++ {
			d.shift.learn(verdict{lesson: f.edge}, d.PerDay(), youngShare)
		}
		f.open = false
	case !f.adopting() && !d.brief() && d.n-f.start >= mostSpan && lasted >= d.hold():
		event, f.settled, d.first = Adopted, d.last.Add(lasted/2), d.last
		d.usual.level += f.excess // otherwise the offsets of the next hours would learn it
	default:
		return None
	}
	if d.recent = d.back(0).usual + d.back(0).excess; !f.reported {
		return None
	}
	f.reported = false
	return event
}
