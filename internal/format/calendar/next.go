package calendar

import (
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
)

// Next returns the start of a mute's first occurrence that ends after now, in the mute's zone.
// It returns false if there is none.
func Next(m *analysis.EntropyMute, now time.Time) (time.Time, bool) {
	if m.Repeat == analysis.MuteRule {
		r, err := NewRecurrence(m)
		for years := 1; err == nil && years <= 256; years *= 2 {
			if all := r.Between(now, now.AddDate(years, 0, 0)); len(all) > 0 {
				return all[0].From, true
			}
		}
		return time.Time{}, false
	}
	from, until := m.From, m.Until
	for n := 1; !until.After(now); n++ {
		switch m.Repeat {
		case analysis.MuteWeekly:
			from, until = m.From.AddDate(0, 0, 7*n), m.Until.AddDate(0, 0, 7*n)
		case analysis.MuteYearly:
			from, until = m.From.AddDate(n, 0, 0), m.Until.AddDate(n, 0, 0)
		default:
			return time.Time{}, false
		}
	}
	if zone, err := loadZone(m.Zone); err == nil && m.Zone != "" {
		from = from.In(zone)
	}
	return from, true
}
