package forecast

// profile forecasts the usual value for an hour: a level, plus an offset for the hour of the day, plus one for the hour
// of the week.
type profile struct {
	level, n float64
	days     [24]offset
	weeks    [weekHours]offset
}

type offset struct{ value, n float64 }

const weekHours = 7 * 24

// index returns the place of an hour in a ring. Hours before 1970 are negative.
func index(hour, size int64) int64 { return (hour%size + size) % size }

func (p *profile) at(hour int64) float64 {
	return p.level + p.days[index(hour, 24)].value + p.weeks[index(hour, weekHours)].value
}

// learn divides an error among the three parts, which remember about four days, seven days and three weeks. An
// error that recurs with a period, in hours, goes only to the offsets that can describe it.
func (p *profile) learn(hour int64, excess, perDay float64, period int64) {
	day, week, perHour := &p.days[index(hour, 24)], &p.weeks[index(hour, weekHours)], max(1, perDay/24)
	p.n, day.n, week.n = p.n+1, day.n+1, week.n+1
	if period == 0 {
		part := excess / min(p.n, max(8, 4*perDay))
		p.level, excess = p.level+part, excess-part
	}
	if period < weekHours {
		part := excess / min(day.n+1, 7*perHour)
		day.value, excess = day.value+part, excess-part
	}
	week.value += excess / min(week.n+perHour-1, 3*perHour)
}
