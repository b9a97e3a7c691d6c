package analyzer

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// An alarm about the failure rate ends when enough successes in a row rule that rate out, and no sooner.
func TestSuccessesEndAFailureRateAlarm(t *testing.T) {
	a, r := New(Config{}), stat.NewRand(7)
	_, at := runOutcomes(a, r, start, 1500, 1, func(int, int) float64 { return 0.02 })
	found, at := runOutcomes(a, r, at.Add(time.Minute), 200, 1, func(_, job int) float64 { return float64(job % 2) })
	if len(found) != 1 || found[0].Channel != Outcome || strings.Contains(found[0].Why[0], "in a row") {
		t.Fatalf("found %+v", found)
	}
	for open, successes := 1, 10; open >= 0; open, successes = open-1, 30 {
		_, at = runOutcomes(a, r, at.Add(time.Minute), successes, 1, func(int, int) float64 { return 0 })
		if a.Health().Open != open {
			t.Fatalf("after %d more successes, %d alarms are open: %+v", successes, a.Health().Open, found)
		}
	}
}

// flakyJob is a job whose runs fail at a rate that a test chooses.
type flakyJob struct {
	*Analyzer
	rand  *stat.Rand
	at    time.Time
	every time.Duration
}

// run feeds n runs, and returns their alarms and the number of the run after which the job was first called normal, or 0.
func (j *flakyJob) run(n int, rate float64) (found []Deviation, normalAfter int) {
	for i := range n {
		j.at = j.at.Add(j.every)
		o := Observation{Entity: "job:a", Step: "run", At: j.at, Alone: true, Outcome: "ok"}
		if j.rand.Float64() < rate {
			o.Outcome = "failed"
		}
		found = append(found, alarms(feed(j.Analyzer, []Observation{o}))...)
		if slices.ContainsFunc(j.Ended(), func(e Ended) bool { return e.How == EndedNormal }) && normalAfter == 0 {
			normalAfter = i + 1
		}
	}
	return found, normalAfter
}

func newFlakyJob(seed uint64, every time.Duration, rate float64) *flakyJob {
	j := &flakyJob{New(Config{}), stat.NewRand(seed), monday, every}
	j.run(300, rate)
	return j
}

// proves E-4: a job that goes on failing three runs in ten is not called normal until it recovers.
func TestAnIntermittentFaultIsNotNormal(t *testing.T) {
	for _, every := range []time.Duration{time.Minute, time.Hour, oneDay} {
		open := 0
		for seed := range uint64(20) {
			j := newFlakyJob(seed, every, 0)
			if found, normal := j.run(300, 0.3); normal > 0 || len(found) > 2 {
				t.Errorf("every %v, seed %d: %d alarms, called normal after %d runs", every, seed, len(found), normal)
			}
			open += j.open
			if j.run(50, 0); j.open > 0 {
				t.Errorf("every %v, seed %d: still open 50 runs after its recovery", every, seed)
			}
		}
		if open < 19 { // a few jobs start to fail so gradually that they raise no alarm
			t.Errorf("every %v: only %d alarms were open", every, open)
		}
	}
}

// proves E-4: the longer an outage was, the fewer successes show that it is over. An infrequent job needs at most 90 days.
func TestAnOutageEndsSoon(t *testing.T) {
	for _, c := range []struct {
		every          time.Duration
		failures, want int
	}{{time.Hour, 2, 25}, {time.Hour, 5, 14}, {time.Hour, 24, 6}, {oneDay, 2, 14}, {oneDay, 10, 9}, {7 * oneDay, 2, 12}, {30 * oneDay, 1, 3}} {
		j := newFlakyJob(1, c.every, 0)
		found, _ := j.run(c.failures, 1)
		if _, normal := j.run(50, 0); len(found) != 1 || normal != c.want {
			t.Errorf("%+v: %d alarms, normal after %d runs", c, len(found), normal)
		}
	}
}

// proves E-4: a job that normally fails now and then need not become perfect to recover.
func TestRecoveryToAUsualFailureRate(t *testing.T) {
	for _, rate := range []float64{0.05, 0.3} {
		for seed := range uint64(20) {
			j := newFlakyJob(seed, time.Hour, rate)
			j.run(100, 0.9)
			if _, normal := j.run(50, rate); normal == 0 {
				t.Errorf("rate %v, seed %d: still open", rate, seed)
			}
		}
	}
}

// proves E-4: an alarm that is still open does not hide the next outage.
func TestAnOutageDuringARecovery(t *testing.T) {
	j := newFlakyJob(1, oneDay, 0)
	j.run(2, 1)
	j.run(10, 0)
	if found, _ := j.run(30, 1); len(found) != 1 || found[0].Repeats != 1 || found[0].Why[1] != "now: failed, 5 in a row" {
		t.Errorf("%+v", found)
	}
}

// proves E-4: two successes do not make a weekly job normal that fails three runs in ten.
func TestAWeeklyIntermittentFault(t *testing.T) {
	wrong := 0
	for seed := range uint64(100) {
		if _, normal := newFlakyJob(seed, 7*oneDay, 0).run(52, 0.3); normal > 0 {
			wrong++
		}
	}
	if wrong > 10 {
		t.Errorf("%d of 100 jobs were called normal within a year", wrong)
	}
	t.Log(wrong)
}
