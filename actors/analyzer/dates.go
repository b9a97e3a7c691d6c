package analyzer

import (
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
)

// oneDay is the resolution of a date.
const oneDay = 24 * time.Hour

// dates recognizes a series whose times are dates without a time of day. All its events are at exactly midnight, all its
// durations are whole days, and it has something that a nightly job lacks: simultaneous events, or durations of a day or more.
type dates struct {
	last  int64 // the previous event's time, in Unix seconds
	tied  bool  // two events in a row had the same time
	long  bool  // some duration was a day or more
	finer bool  // some time or duration was not a whole day
}

// note records an event, whose time is in the analyzer's zone.
func (d *dates) note(o *Observation) {
	if d.finer {
		return
	}
	at := o.At.Unix()
	_, offset := o.At.Zone()
	const seconds = int64(oneDay / time.Second)
	midnight := o.At.Nanosecond() == 0 && (at%seconds == 0 || (at+int64(offset))%seconds == 0)
	days := o.Latency.Round(oneDay)
	whole := o.Latency == days || days != 0 && (o.Latency-days).Abs() == time.Hour // the clocks may have changed in between
	d.last, d.tied, d.long, d.finer = at, d.tied || at == d.last, d.long || days > 0, !midnight || !whole
}

// noteDates records an event for an entity's series and for its kind.
func (s *series) noteDates(o *Observation) {
	s.dates.note(o)
	s.above.dates.note(o)
}

// resolution returns a day if the times of s are dates, and otherwise 0. Deadlines are later by that much, and a
// duration is long only if it exceeds the usual range by more. s may be nil.
func (s *series) resolution() time.Duration {
	switch {
	case s == nil || s.dates.finer:
		return 0
	case s.dates.tied || s.dates.long || s.above != nil && s.above.dates.long && !s.above.dates.finer:
		return oneDay
	}
	return 0
}

// words formats a learned duration of s.
func (s *series) words(d time.Duration) string { return detect.Rounded(d, s.resolution()) }
