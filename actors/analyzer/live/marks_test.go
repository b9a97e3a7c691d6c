package live

import (
	"cmp"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// marked is an analysis that a test feeds hour by hour, muting or adopting series in between.
type marked struct {
	*Offline
	t    *testing.T
	at   time.Time
	hour int
}

func newMarked(t *testing.T) *marked {
	return &marked{Offline: NewOffline(Config{}, day0.AddDate(1, 0, 0)), t: t}
}

// until calls f for each hour up to the start of the given day. It also emits an hourly event, so that the source is
// never silent.
func (m *marked) until(day int, f func(day, hour int)) {
	for ; m.hour < 24*day; m.hour++ {
		m.at = day0.Add(time.Duration(m.hour) * time.Hour)
		m.put("host:a", "beat", "", 1)
		f(m.hour/24, m.hour%24)
	}
}

func (m *marked) put(entity, name, id string, ms int) {
	e := step("cron", entity, name, id, m.at)
	e.Attrs = fmt.Appendf(nil, `{"duration_ms":%d}`, ms)
	b, err := json.Marshal(&e)
	if err != nil {
		m.t.Fatal(err)
	}
	m.Take(b)
}

func (m *marked) alarms() []entropy.Deviation {
	return m.Alarms(entropy.DeviationFilter{Bounded: true})
}

// proves E-5: a run that is slow or missing during a mute raises no alarm, even after the mute ends. A fault that
// outlasts the mute does.
func TestFaultOutlastsAMute(t *testing.T) {
	for _, tt := range []struct {
		channel            string
		every, until, want int // hours between runs, the day on which the fault ends, alarms
	}{
		{analyzer.Run, 24, 31, 0}, {analyzer.Run, 24, 99, 1},
		{analyzer.Missing, 24, 31, 0}, {analyzer.Missing, 24, 99, 1},
		{analyzer.Missing, 1, 31, 0}, {analyzer.Missing, 1, 99, 1},
	} {
		m := newMarked(t)
		if _, err := m.watcher.Mute(t.Context(), analysis.EntropyMute{Entity: "job:", From: day0.AddDate(0, 0, 30), Until: day0.AddDate(0, 0, 31)}); err != nil {
			t.Fatal(err)
		}
		m.until(33, func(day, hour int) {
			switch {
			case (hour+1)%tt.every != 0:
			case day < 30 || day >= tt.until:
				m.put("job:a", "run", "", 1000)
			case tt.channel == analyzer.Run:
				m.put("job:a", "run", "", 30_000)
			}
		})
		if found := m.alarms(); len(found) != tt.want || tt.want > 0 && (found[0].Channel != tt.channel || !found[0].Open) {
			t.Errorf("%+v: %+v", tt, found)
		}
	}
}

// proves E-5: a deviation that a user accepts as normal ends, and raises no alarm when it recurs.
func TestAdoptingTeaches(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	orders := func(odd ...string) func(*marked, int, int) {
		return func(m *marked, day, hour int) {
			steps := []string{"received", "packed", "sent"}
			if day >= 30 && day%2 == 0 && hour == 0 {
				steps = odd
			}
			for i := range steps {
				m.at = m.at.Add(time.Minute)
				m.put("shop:1", steps[i], fmt.Sprint(m.hour), 1000)
			}
		}
	}
	for name, happen := range map[string]func(m *marked, day, hour int){
		"a job runs less often": func(m *marked, day, hour int) {
			if day < 30 || day%2 == 0 && hour == 0 {
				m.put("job:a", "run", "", 1000)
			}
		},
		"a step is missing":           orders("received", "packed"),
		"steps come in another order": orders("packed", "received", "sent"),
		"a step comes twice":          orders("received", "packed", "sent", "sent"),
	} {
		for _, adopt := range []bool{false, true} {
			m := newMarked(t)
			m.until(32, func(day, hour int) { happen(m, day, hour) })
			first := m.alarms()
			if len(first) != 1 {
				t.Fatalf("%s: %+v", name, first)
			}
			if adopt {
				if err := m.watcher.Adopt(t.Context(), first[0].EntityID, first[0].Step, ""); err != nil {
					t.Fatal(name, err)
				}
			}
			m.until(38, func(day, hour int) { happen(m, day, hour) })
			if found := m.alarms(); (len(found) == 1) != adopt || adopt && found[0].Ended != cmp.Or(first[0].Ended, analyzer.EndedAdopted) {
				t.Errorf("%s, adopted %v: %+v", name, adopt, found)
			}
		}
	}
}
