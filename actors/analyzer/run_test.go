package analyzer

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// backups returns the runs of a job that takes 50 minutes, or 2 seconds if it has nothing to do.
func backups(r *stat.Rand, n int, every time.Duration, empty func(i int, at time.Time) bool) []Observation {
	all := lognormal(r, monday, n, every, 3e6, 0.05)
	for i := range all {
		if all[i].Outcome = "success"; empty(i, all[i].At) {
			all[i].Latency /= 1500
		}
	}
	return all
}

func isWeekend(at time.Time) bool {
	return at.Weekday() == time.Saturday || at.Weekday() == time.Sunday
}

// proves E-4: a job that suddenly ends at once raises one alarm, which gives its usual duration and ends when the job recovers.
func TestRunsThatAreFarTooShort(t *testing.T) {
	for name, c := range map[string]struct {
		every            time.Duration
		healthy, alarmAt int
		weekends         bool
		why              string
	}{
		"nightly":           {every: oneDay, healthy: 90, alarmAt: 1, why: "faster: it took "},
		"new":               {every: oneDay, healthy: 20, alarmAt: 3, why: "faster: 3 short runs in a row since 22 Mar 00:00, the last took "},
		"weekly":            {every: 7 * oneDay, healthy: 20, alarmAt: 3, why: "faster: 3 short"},
		"hourly":            {every: time.Hour, healthy: 500, alarmAt: 3, why: "faster: 3 short"},
		"short at weekends": {every: oneDay, healthy: 93, alarmAt: 9, weekends: true, why: "faster: 9 short"},
	} {
		a := New(Config{})
		runs := backups(stat.NewRand(1), c.healthy+75, c.every, func(i int, at time.Time) bool {
			return i >= c.healthy && i < c.healthy+15 || c.weekends && isWeekend(at)
		})
		found := alarms(feed(a, runs))
		if len(found) != 1 || found[0].Direction != "faster" || !found[0].At.Equal(runs[c.healthy+c.alarmAt-1].At) ||
			!strings.HasPrefix(found[0].Why[0], c.why) || !strings.Contains(found[0].Why[0], "; usually 4") {
			t.Errorf("%s: %+v", name, found)
		}
		if ends := a.Ended(); len(ends) != 1 || ends[0].How != EndedNormal || ends[0].At.Before(runs[c.healthy+15].At) {
			t.Errorf("%s: ended as %+v", name, ends)
		}
	}
}

// proves E-4: a job that is regularly short raises no alarm about that.
func TestRegularShortRunsAreNormal(t *testing.T) {
	var r *stat.Rand
	for name, empty := range map[string]func(int, time.Time) bool{
		"at weekends":        func(_ int, at time.Time) bool { return isWeekend(at) },
		"once a month":       func(_ int, at time.Time) bool { return at.Day() == 3 },
		"at night":           func(_ int, at time.Time) bool { return at.Hour() < 6 },
		"one run in ten":     func(int, time.Time) bool { return r.Float64() < 0.1 },
		"four runs in ten":   func(int, time.Time) bool { return r.Float64() < 0.4 },
		"nine runs in ten":   func(int, time.Time) bool { return r.Float64() < 0.9 },
		"every second night": func(i int, _ time.Time) bool { return i%2 == 1 },
	} {
		for _, every := range []time.Duration{10 * time.Minute, time.Hour, 6 * time.Hour, oneDay} {
			r = stat.NewRand(2) // for each case, because the map's order varies
			for _, d := range alarms(feed(New(Config{}), backups(r, int(min(400, 60*oneDay/every)+60*oneDay/every), every, empty))) {
				if d.Channel == Run && d.Direction == "faster" {
					t.Errorf("%s, every %v: %s", name, every, d.Why)
				}
			}
		}
	}
}

// proves E-4: runs that fail at once raise only the alarm about their failures.
func TestQuickFailuresAreNotShortRuns(t *testing.T) {
	runs := backups(stat.NewRand(3), 100, oneDay, func(i int, _ time.Time) bool { return i >= 90 })
	for i := range runs[90:] {
		runs[90+i].Outcome = "failed"
	}
	if found := alarms(feed(New(Config{}), runs)); len(found) != 1 || found[0].Channel != Outcome {
		t.Errorf("%+v", found)
	}
}

// proves E-4: a slow job that then ends at once has not recovered.
func TestShortRunsAfterLongOnes(t *testing.T) {
	a, runs := New(Config{}), backups(stat.NewRand(6), 110, oneDay, func(i int, _ time.Time) bool { return i >= 93 })
	for i := 90; i < 93; i++ {
		runs[i].Latency *= 5
	}
	found, ends := alarms(feed(a, runs)), a.Ended()
	if len(found) != 2 || found[1].Direction != "faster" || !found[1].At.Equal(runs[93].At) || len(ends) != 1 || ends[0].How != EndedGivenUp {
		t.Errorf("found %+v, ended %+v", found, ends)
	}
}

// proves E-3: short runs become normal when a user adopts them, or once they have lasted.
func TestShortRunsAreAdopted(t *testing.T) {
	runs := backups(stat.NewRand(4), 300, oneDay, func(i int, _ time.Time) bool { return i >= 200 })
	for _, byUser := range []bool{false, true} {
		a := New(Config{})
		found := alarms(feed(a, runs[:205]))
		if byUser {
			a.Adopt(runs[0].Entity, runs[0].Step, runs[204].At)
		}
		found = append(found, alarms(feed(a, runs[205:]))...)
		if ends := a.Ended(); len(found) != 1 || len(ends) != 1 || ends[0].How != EndedAdopted {
			t.Errorf("by a user: %t: found %+v, ended %+v", byUser, found, ends)
		}
	}
}

// proves E-4: one slow request is no anomaly, but three in a row are, and so is one slow run of a nightly job.
func TestOneSlowRun(t *testing.T) {
	for _, c := range []struct {
		every      time.Duration
		slow, want int
	}{{time.Minute, 1, 0}, {time.Hour, 1, 0}, {time.Hour, 2, 0}, {time.Hour, 3, 1}, {oneDay, 1, 1},
		{50 * time.Millisecond, 5, 0}, {50 * time.Millisecond, 30, 1}} {
		runs := lognormal(stat.NewRand(5), monday, 1000, c.every, 250, 0.25)
		for i := range c.slow {
			runs[900+i].Latency *= 20
		}
		if found := alarms(feed(New(Config{}), runs)); len(found) != c.want {
			t.Errorf("%+v: %+v", c, found)
		}
	}
}
