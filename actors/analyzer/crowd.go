package analyzer

import (
	"math/bits"
	"time"
)

// crowd counts a series' late and missing events per hour, to limit how many are reported. Only a few events an hour
// are late by chance. If many are, they have a common cause, such as a long queue, and reporting each adds nothing.
type crowd struct {
	hour   int64 // the hour being counted, in hours since 1970
	alarms uint32
	others uint32 // events that are not alarms
}

// Each hour, up to smallCrowd events that are not alarms, and up to alarmsCrowd alarms, are reported individually.
const (
	smallCrowd  = 16
	alarmsCrowd = 256
)

// shouldReport counts an event and returns whether to report it. Beyond the hourly limit, it returns true only when the
// count reaches a power of two.
func (c *crowd) shouldReport(at time.Time, alarm bool) bool {
	if hour := at.Unix() / 3600; hour != c.hour {
		*c = crowd{hour: hour}
	}
	n, most := &c.others, uint32(smallCrowd)
	if alarm {
		n, most = &c.alarms, alarmsCrowd
	}
	*n++
	return *n <= most || bits.OnesCount32(*n) == 1
}

// Untold is a late or missing event whose report was suppressed because there were many like it.
type Untold struct {
	Entity string
	At     time.Time
	Bits   float64
}

// Untold returns the events suppressed since the last call, in order.
func (a *Analyzer) Untold() []Untold {
	untold := a.untold
	a.untold = nil
	return untold
}
