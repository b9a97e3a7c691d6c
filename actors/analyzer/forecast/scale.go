package forecast

import (
	"math"
	"slices"
)

const (
	// teach is the most, in limits, that one error teaches, so that a huge incident does not hide the next.
	teach = 2
	// youngShare shortens the memory of the profile's errors in a young series, because its first ones are much larger.
	youngShare = 0.7
	// regularMargin is how far an error may exceed the regular errors of its hour.
	regularMargin = 1.5
	// A series is spiky if the mean square of its errors is spikyRatio times as large above as below. A rise must then
	// also be spikyMargin times the level that its spikes reach on a third of the days.
	spikyRatio, spikyMargin = 3, 2

	peakHours = 2*weekHours + 2
	peakDays  = 13 // the whole days among them
)

// memory returns the number of values that an average covers: three weeks, but at least 100.
func memory(perDay float64) float64 { return max(100, 21*perDay) }

// scale knows how large the errors of one forecast usually are.
type scale struct {
	n            float64
	above, below float64            // the mean squares of the errors' positive and negative parts
	peaks        [peakHours]float64 // a ring with the largest error of each hour
	first, hour  int64
	regular      float64 // the error that this hour had on both of the last two days, or in both of the last two weeks
	period       int64   // the hours after which that error recurs
	spike        float64 // the error that a third of the recent days had
}

// verdict is an error divided by its limit, the limit by the usual error alone, and the part of the error that may be learned.
type verdict struct {
	size, plain, lesson float64
	period              int64 // if it is beyond the limit but usual for its hour, the hours after which it recurs
}

// peak returns the largest error from the first to the last of some hours ago.
func (s *scale) peak(from, to int64) (most float64) {
	for ago := from; ago <= to; ago++ {
		most = max(most, s.peaks[index(s.hour-ago, peakHours)])
	}
	return most
}

// advance starts a new hour, unless it has begun or the clocks have gone back. The values are gap hours apart.
func (s *scale) advance(hour int64, gap float64) {
	if s.n == 0 {
		s.first, s.hour = hour, hour
	}
	if hour <= s.hour {
		return
	}
	for h := max(s.hour+1, hour-peakHours+1); h <= hour; h++ {
		s.peaks[index(h, peakHours)] = 0
	}
	s.hour = hour
	s.regular = 0
	for _, period := range []int64{24, weekHours} {
		twice := min(s.peak(period-1, period+1), s.peak(2*period-1, 2*period+1))
		if gap < 0.75*float64(period) && twice > s.regular { // otherwise the same error twice is a shift, and no rhythm
			if twice > regularMargin*s.regular {
				s.period = period
			}
			s.regular = twice
		}
	}
	if days := min(peakDays, (hour-s.first)/24); days >= 2 {
		var peaks [peakDays]float64
		for day := range days {
			end := index(hour, 24) + 24*day
			peaks[day] = s.peak(end+1, end+24)
		}
		slices.Sort(peaks[:days])
		s.spike = peaks[(days-1)*2/3]
	}
}

// judge compares an error with so many usual errors, each of which counts as at least least, or else with floor. The usual
// error is taken on the side where errors are larger. If excuse is set, regular errors are within the limit.
func (s *scale) judge(hour int64, excess, times, least, floor float64, excuse bool) verdict {
	away, usual := math.Abs(excess), math.Sqrt(2*max(s.above, s.below))
	peak := &s.peaks[index(hour, peakHours)]
	*peak = max(*peak, away)
	plain := times * max(usual, least, 1e-30)
	limit := max(plain, floor)
	if excess > 0 && s.above >= spikyRatio*s.below {
		limit = max(limit, spikyMargin*s.spike)
	}
	period := int64(0)
	if most := regularMargin * s.regular; excuse && most > limit {
		if away > limit && away <= most {
			period = s.period
		}
		limit = most
	}
	if away > teach*limit {
		excess = math.Copysign(teach*limit, excess)
	}
	return verdict{min(away/limit, 1e9), plain, excess, period}
}

// learn adds an error to an average over the given share of all errors, but no more than memory allows. It skips a
// regular one, so that a nightly peak hides nothing at other times.
func (s *scale) learn(v verdict, perDay, share float64) {
	if v.period > 0 {
		return
	}
	s.n++
	n, up, down := min(max(1, share*s.n), memory(perDay)), max(v.lesson, 0), min(v.lesson, 0)
	s.above += (up*up - s.above) / n
	s.below += (down*down - s.below) / n
}
