package when

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// Clock is the unit of lengths that are written as [DAYS-]HH:MM:SS, as by sacct.
const Clock = "clock"

// LengthUnits lists the units of [Length], for messages.
const LengthUnits = "ns, us, ms, s, m, h, d or clock"

var (
	lengths = map[string]time.Duration{Nanos: 1, Micros: time.Microsecond, Millis: time.Millisecond, Seconds: time.Second,
		"m": time.Minute, "h": time.Hour, "d": 24 * time.Hour}
	clockLength = lazyregexp.New(`^(?:(\d{1,4})-)?(\d{1,5}):(\d\d):(\d\d(?:\.\d+)?)$`)
)

// IsLengthUnit reports whether unit is one of [LengthUnits].
func IsLengthUnit(unit string) bool { return unit == Clock || lengths[unit] > 0 }

// Length reads a length of time in the given unit.
func Length(text, unit string) (time.Duration, error) {
	text = strings.TrimSpace(text)
	if m := clockLength().FindStringSubmatch(text); m != nil && unit == Clock {
		days, _ := strconv.Atoi(m[1]) // 0 if there are none
		return time.ParseDuration(fmt.Sprintf("%dh%sh%sm%ss", 24*days, m[2], m[3], m[4]))
	}
	x, err := strconv.ParseFloat(text, 64)
	if x *= float64(lengths[unit]); err == nil && unit != Clock && math.Abs(x) < math.MaxInt64 {
		return time.Duration(math.Round(x)), nil
	}
	return 0, fmt.Errorf("is %.40q, which is not a duration in the unit %s", text, unit)
}
