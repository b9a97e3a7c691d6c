package analyzer

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// alarmDelay is the number of hours after the start of a longer incident at which each channel raises its alarm.
var alarmDelay = map[string]int{Run: 2}

// hourlyAlarms analyzes an hourly series that is eight times as high as usual in some hours. It returns the hours of its
// alarms, and how the episodes ended.
func hourlyAlarms(channel string, days int, high func(hour int) bool) (hours []int, ends []string) {
	a, r := New(Config{}), stat.NewRand(5)
	for hour := range 24 * days {
		o := Observation{Entity: "api:a", Step: "call", At: monday.Add(time.Duration(hour) * time.Hour), Value: 100 * math.Exp(0.1*r.Normal()), Valued: true}
		if high(hour) {
			o.Value *= 8
		}
		o.Timed, o.Latency = channel == Run, time.Duration(o.Value*float64(time.Second))
		a.Observe(o, o.At)
		for i := 1; i < 3 && o.Timed && high(hour) && !high(hour-1) && !high(hour+1); i++ { // one slow run of a busy series is no alarm
			o.At = o.At.Add(20 * time.Minute)
			a.Observe(o, o.At)
		}
		if slices.ContainsFunc(alarms(a.Found()), func(d Deviation) bool { return d.Channel == channel }) {
			hours = append(hours, hour)
		}
	}
	for _, end := range a.ended {
		if end.Channel == channel {
			ends = append(ends, end.How)
		}
	}
	return hours, ends
}

// proves E-3, E-4: an incident in values or durations does not hide an equal one, even if it came in the first week.
func TestEqualIncidentsAreReported(t *testing.T) {
	starts := []int{150, 300, 355, 440, 600}
	for _, channel := range []string{Value, Run} {
		got, _ := hourlyAlarms(channel, 30, func(hour int) bool {
			return slices.ContainsFunc(starts, func(start int) bool { return hour >= start && hour < start+3 })
		})
		if !slices.EqualFunc(got, starts, func(hour, start int) bool { return hour == start+alarmDelay[channel] }) {
			t.Errorf("%s: alarms in hours %v, want %v", channel, got, starts)
		}
	}
}

// proves E-3: an incident of ten days hides no later one.
func TestLongIncidentIsNotLearned(t *testing.T) {
	for _, channel := range []string{Value, Run} {
		got, _ := hourlyAlarms(channel, 60, func(hour int) bool { return hour >= 800 && hour < 1040 || hour == 1400 })
		if !slices.Equal(got, []int{800 + alarmDelay[channel], 1400}) {
			t.Errorf("%s: alarms in hours %v", channel, got)
		}
	}
}

// proves E-3: a lasting change raises one alarm, and becomes the new normal.
func TestLastingLevelIsAdopted(t *testing.T) {
	for _, channel := range []string{Value, Run} {
		got, ends := hourlyAlarms(channel, 60, func(hour int) bool { return hour >= 400 })
		if !slices.Equal(got, []int{400 + alarmDelay[channel]}) || !slices.Equal(ends, []string{EndedAdopted}) {
			t.Errorf("%s: alarms in hours %v, ended as %v", channel, got, ends)
		}
	}
}

// proves E-3: a new nightly or weekly peak is normal from its third time.
func TestRegularPeakIsAdopted(t *testing.T) {
	const first = 30*24 + 2
	for _, channel := range []string{Value, Run} {
		for _, period := range []int{24, 7 * 24} {
			got, _ := hourlyAlarms(channel, 100, func(hour int) bool { return hour >= first && (hour-first)%period == 0 })
			// One later peak may be much higher than the two before it.
			if len(got) == 0 || len(got) > 3 || got[0] != first || slices.Contains(got, first+2*period) {
				t.Errorf("%s, every %d hours: alarms in hours %v", channel, period, got)
			}
		}
	}
}

// proves E-4: a weekly peak does not hide an equal value at another time.
func TestRegularPeakHidesNothing(t *testing.T) {
	for _, channel := range []string{Value, Run} {
		got, _ := hourlyAlarms(channel, 60, func(hour int) bool { return hour%(7*24)/3 == 50 || hour == 1400 })
		if !slices.Contains(got, 1400) {
			t.Errorf("%s: alarms in hours %v", channel, got)
		}
	}
}

// proves E-3: spikes at irregular times are normal once many of the recent days have had one.
func TestFrequentSpikesAreAdopted(t *testing.T) {
	for _, channel := range []string{Value, Run} {
		got, _ := hourlyAlarms(channel, 100, func(hour int) bool { return hour > 30*24 && hour%53 == 0 })
		if len(got) < 4 || len(got) > 10 {
			t.Errorf("%s: alarms in hours %v", channel, got)
		}
	}
}

// proves E-2: a history stays small, however fast its values arrive.
func TestHistoryOfValuesIsBounded(t *testing.T) {
	for _, every := range []time.Duration{0, time.Second, 24 * time.Hour} {
		var h history
		for i := range 5000 {
			h.learn(monday.Add(time.Duration(i)*every), float64(i%4))
		}
		if len(h.blocks) > recentBlocks+1 || h.usual.low != 0 || h.usual.high != 3 {
			t.Errorf("every %v: %d blocks, range %+v", every, len(h.blocks), h.usual)
		}
	}
}
