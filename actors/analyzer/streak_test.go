package analyzer

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// runsOf returns an entity's runs at a fixed interval. Each letter is one run: a dot succeeds, and an x has the given outcome.
func runsOf(entity string, from time.Time, every time.Duration, letters, outcome string) (all []Observation) {
	for i, letter := range letters {
		o := Observation{Entity: entity, Step: "run", At: from.Add(time.Duration(i) * every), Alone: true, Outcome: outcome}
		if letter == '.' {
			o.Outcome = "success"
		}
		all = append(all, o)
	}
	return all
}

// proves E-4: a job that has never or hardly ever worked raises one alarm, and a flaky or briefly broken one raises none.
func TestAlwaysFailingIsNotNormal(t *testing.T) {
	failures := strings.Repeat("x", 144)
	for name, c := range map[string]struct {
		every            time.Duration
		letters, outcome string
		source           string
		alarmAt          int // number of the run, from 1; 0 for no alarm
	}{
		"nightly":                      {every: oneDay, letters: failures, outcome: "failed", alarmAt: 3},
		"monthly":                      {every: 30 * oneDay, letters: "xxxx", outcome: "timed_out", alarmAt: 3},
		"every ten seconds":            {every: 10 * time.Second, letters: strings.Repeat("x", 1000), outcome: "error", alarmAt: 361},
		"one of Entropy's jobs":        {every: time.Hour, letters: failures, outcome: "exit", source: ownSource, alarmAt: 3},
		"worked twice":                 {every: oneDay, letters: ".." + failures, outcome: "red", alarmAt: 7},
		"worked once, among failures":  {every: time.Minute, letters: failures[:50] + "." + failures, outcome: "failure", alarmAt: 112},
		"a user's first tries":         {every: 5 * time.Minute, letters: "xxxxxxxx....", outcome: "failed"},
		"flaky":                        {every: oneDay, letters: strings.Repeat(".x..xx.x.xxx", 20), outcome: "failed"},
		"an unknown word, for success": {every: oneDay, letters: failures, outcome: "archived"},
		"always canceled":              {every: oneDay, letters: failures, outcome: "canceled"},
	} {
		runs := runsOf("ci:build", monday, c.every, c.letters, c.outcome)
		for i := range runs {
			runs[i].Source = c.source
		}
		a := New(Config{})
		found := alarms(feed(a, runs))
		switch {
		case c.alarmAt == 0 && len(found) == 0:
		case c.alarmAt == 0 || len(found) != 1 || found[0].Channel != Outcome || !found[0].At.Equal(runs[c.alarmAt-1].At) || len(a.Ended()) > 0:
			t.Errorf("%s: %+v", name, found)
		}
	}
}

// proves E-3: the alarm about a job that has always failed counts its runs, and ends with its fourth success.
func TestAlwaysFailingUntilFixed(t *testing.T) {
	a := New(Config{})
	feed(a, runsOf("host:db", monday, oneDay, strings.Repeat("x", 60)+"....", "failed"))
	ended := a.Ended()
	if len(ended) != 1 || ended[0].How != EndedNormal || ended[0].Why != "60 runs in a row did not end well since 2 Mar 00:00; none before succeeded" {
		t.Errorf("%+v", ended)
	}
}

// proves E-3: adopted failures stay normal, even if a restart has kept only the runs since the adoption.
func TestAlwaysFailingIsAdopted(t *testing.T) {
	runs := runsOf("host:db", monday, oneDay, strings.Repeat("x", 100), "failed")
	for _, kept := range []int{10, 2, 0} {
		a := New(Config{})
		feed(a, runs[10-kept:10])
		a.Adopt("host:db", "run", runs[9].At)
		if found := alarms(feed(a, runs[10:])); len(found) > 0 || a.Health().Open != 0 {
			t.Errorf("%d runs before the adoption: %d open, found %+v", kept, a.Health().Open, found)
		}
	}
}

// proves E-4: if each entity has had one run and all failed, their kind has an alarm. Their later runs can end it.
func TestAlwaysFailingKind(t *testing.T) {
	a := New(Config{})
	var first, later []Observation
	for i := range 5 {
		runs := runsOf(fmt.Sprint("build:", i), monday.Add(time.Duration(i)*time.Hour), oneDay, "x......", "failed")
		first, later = append(first, runs[0]), append(later, runs[1:]...)
	}
	if found := alarms(feed(a, first)); len(found) != 1 || found[0].Entity != "build:*" {
		t.Errorf("%+v", found)
	}
	slices.SortFunc(later, func(x, y Observation) int { return x.At.Compare(y.At) })
	if feed(a, later); a.Health().Open != 0 {
		t.Error("the alarm is open after every entity has succeeded")
	}
}
