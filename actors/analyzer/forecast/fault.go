package forecast

import "time"

const (
	// worse is the factor by which an error must grow to raise another alarm.
	worse = 3
	// briefSpans is the number of spans for which a spike can keep a mean high.
	briefSpans = 2
)

// fault is a run of unusual values, during which the forecasts are frozen. One that soon follows another is reported
// only if it lasts or is much worse.
type fault struct {
	open, reported bool
	settled        time.Time // once it has outlasted the hold, the forecasts learn it at least until then
	since          time.Time // the time of its first value
	start          int       // the number of its first miss
	latest         Miss
	excess         float64 // the mean error of its values
	edge           float64 // the shift's limit, with the sign of the error that last exceeded it; 0 if none did
	lost           float64 // the share of the usual value that was missing then, if that is positive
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
		if m.Since = f.latest.Since; report || m.away() >= f.latest.away()/worse { // a mean stays high after its spike
			f.latest = *m
		}
	case report || !m.Jump: // the values have crossed to the other side
		f.latest, report = *m, report || f.reported
	}
	d.faulty = d.n + 1
	if report = report || !f.reported && !d.brief() && !f.adopting(); !report || f.reported && d.Muted {
		return None
	}
	f.reported, d.alarm = true, *m
	return Alarm
}

// note records the newest sample, which has the number n, and the mean with the size of its error.
func (f *fault) note(newest, mean sample, size float64, n int) {
	f.excess += (newest.excess - f.excess) / float64(n-f.start+1)
	if size > 1 {
		if f.edge, f.lost = mean.excess/size, 0; mean.usual > 0 {
			f.lost = -mean.excess / mean.usual
		}
	}
}

// follow ends or adopts the open fault when that is due.
func (d *Detector) follow(mean sample, size float64) Event {
	f := &d.fault
	// Where little is usual, as at night or at the weekend, a loss is a small error. So half of the lost share must be back.
	over := f.lost <= 0 || mean.usual > 0 && -mean.excess/mean.usual < f.lost/2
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
	case !f.adopting() && !d.brief() && lasted >= min(d.Hold, f.since.Sub(d.first)/3):
		event, f.settled = Adopted, d.last.Add(lasted/2)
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
