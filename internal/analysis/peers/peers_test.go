package peers

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// The simulations of package healsim test the alarms and remedies with the real planner and rules.

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func running(id string, spec entropy.JobSpec, at time.Time) *entropy.Job {
	a := entropy.AssignmentID(id)
	return &entropy.Job{ID: entropy.JobID(id), State: entropy.Running, Spec: spec, Lease: &jobs.Lease{AssignmentID: a},
		Attempts: []entropy.Attempt{{AssignmentID: a, WorkerID: "w", StartedAt: &at}}}
}

func done(j *entropy.Job, at time.Time) *entropy.Job {
	c := j.Clone()
	c.State, c.Lease, c.Attempts[0].End, c.Attempts[0].EndedAt = entropy.Succeeded, nil, entropy.EndSucceeded, &at
	return c
}

// withRuns returns a monitor that has seen n runs of a minute.
func withRuns(n int, spec entropy.JobSpec) *Monitor {
	m := New()
	for i := range n {
		j := running(fmt.Sprint("old", i), spec, epoch.Add(-time.Hour))
		m.Job(j, epoch)
		m.Job(done(j, epoch.Add(-59*time.Minute)), epoch)
	}
	return m
}

func expected(m *Monitor, j *entropy.Job, now time.Time) *jobs.Expected {
	f := m.Forecast(j, now)
	return f.Expected(now)
}

func TestNothingIsExpectedWithoutTheTenantsOwnHistory(t *testing.T) {
	spec := entropy.JobSpec{Name: "nightly"}
	if x := expected(withRuns(LeastRunsExpected-1, spec), running("j", spec, epoch), epoch); x != nil {
		t.Errorf("after too few runs: %+v", x)
	}
	m := withRuns(LeastRunsExpected, spec)
	if x := expected(m, running("j", entropy.JobSpec{Name: "nightly", Tenant: "other"}, epoch), epoch); x != nil {
		t.Errorf("for another tenant: %+v", x)
	}
	j := running("j", spec, epoch)
	m.Job(j, epoch)
	if x := expected(m, j, epoch.Add(time.Second)); x == nil || x.Median.D() != time.Minute || !x.EndFrom.Equal(epoch.Add(time.Minute)) {
		t.Errorf("a running job: %+v", x)
	}
	if x := expected(m, j, epoch.Add(90*time.Second)); x == nil || x.EndTo != nil {
		t.Errorf("an overdue job: %+v", x)
	}
}

// An array of 200 unequal members runs on six slots. Its end is estimated when 60 have finished.
func TestAnArrayEndsWithinItsRangeInAboutFourOfFiveRuns(t *testing.T) {
	const runs, members = 300, 200
	random, within := rand.New(rand.NewPCG(1, 2)), 0
	for range runs {
		m, now := New(), epoch
		var ends []*entropy.Job
		var x *jobs.Expected
		for started, ended := 0, 0; ended < members; ended++ {
			for ; len(ends) < 6 && started < members; started++ {
				j := running(fmt.Sprint(started), entropy.JobSpec{Array: &entropy.ArrayMember{Of: "a"}}, now)
				m.Job(j, now)
				ends = append(ends, done(j, now.Add(time.Duration(float64(time.Minute)*math.Exp(0.5*random.NormFloat64())))))
			}
			if ended == 60 {
				x = expected(m, &entropy.Job{ID: "a", Array: &jobs.ArraySummary{States: map[entropy.State]int64{entropy.Running: 6, entropy.Pending: int64(members - started)}}}, now)
			}
			slices.SortFunc(ends, func(a, b *entropy.Job) int { return a.Attempts[0].EndedAt.Compare(*b.Attempts[0].EndedAt) })
			now = *ends[0].Attempts[0].EndedAt
			m.Job(ends[0], now)
			ends = ends[1:]
		}
		if x.EndTo != nil && !now.Before(*x.EndFrom) && !now.After(*x.EndTo) {
			within++
		}
	}
	if t.Logf("%d of %d", within, runs); within < 70*runs/100 || within > 90*runs/100 {
		t.Errorf("%d of %d arrays ended within their range", within, runs)
	}
}

func TestAStuckAlarmEndsWithACheckpointAndSurvivesARestart(t *testing.T) {
	spec := entropy.JobSpec{Name: "nightly"}
	m, now := withRuns(28, spec), epoch.Add(4*time.Minute)
	list := []*entropy.Job{running("hangs", spec, epoch), running("saves", spec, epoch), running("ends", spec, epoch)}
	for _, j := range list {
		m.Job(j, epoch)
	}
	if m.Tick(epoch.Add(2 * time.Minute)); len(m.Alarms()) > 0 {
		t.Fatalf("after twice the usual time: %v", m.Alarms())
	}
	m.Tick(now)
	saved := list[1].Clone()
	saved.Checkpoints = []jobs.Checkpoint{{At: now.Add(time.Second)}}
	m.Job(saved, now)
	if m.Tick(now.Add(2 * time.Second)); len(m.Alarms()) != 2 || m.Stuck("saves") != "" {
		t.Fatalf("alarms %v", m.Alarms())
	}

	again := New()
	again.Job(list[0], now)
	again.Job(saved, now)
	again.Restore(m.Take().Events, now)
	again.Tick(now.Add(time.Minute))
	if out := again.Take().Events; len(again.Alarms()) != 1 || again.Stuck("hangs") == "" || len(out) != 1 || out[0].Type != analysis.EntropyRecovered || out[0].EntityID != "job:ends" {
		t.Fatalf("alarms %v, events %v", again.Alarms(), out)
	}
}

func TestQuarantinesEndWhenTheFleetShrinks(t *testing.T) {
	m := New()
	for i := range 6 {
		w := &jobs.Worker{ID: entropy.WorkerID(fmt.Sprint("w", i)), State: jobs.WorkerAlive}
		if i < 2 {
			w.Restrictions = []entropy.Restriction{{Kind: jobs.RestrictQuarantined, Tenant: "a", Since: epoch.Add(time.Duration(i)), Until: epoch, Probation: 3}}
		}
		m.Worker(w, epoch)
	}
	if m.Tick(epoch); m.Pending() {
		t.Fatalf("with six workers: %+v", m.Take())
	}
	m.Worker(&jobs.Worker{ID: "w5", State: jobs.WorkerLost}, epoch)
	m.Tick(epoch.Add(time.Minute))
	if c := m.Take().Changes; len(c) != 1 || c[0].Worker != "w0" || c[0].Restriction.Probation != 0 {
		t.Fatalf("with five: %+v", c)
	}
}

func TestAttemptsThatStartAndEndInOneChangeCount(t *testing.T) {
	m, spec := New(), entropy.JobSpec{Name: "short"}
	for i := range 30 {
		j := running(fmt.Sprint(i), spec, epoch)
		ended := done(j, epoch.Add(time.Millisecond))
		if i == 0 {
			ended.State, ended.Attempts[0].End, ended.Attempts[0].Reason = entropy.Retrying, jobs.EndFailed, entropy.ReasonExit
		}
		m.Ran(ended, j.Lease.AssignmentID, epoch)
		m.Job(ended, epoch)
	}
	if s := m.seat(jobs.DefaultTenant, "w", epoch); s.tenant.successes != 29 || len(s.open) != 1 {
		t.Errorf("%v successes and %d failures, want 29 and 1", s.tenant.successes, len(s.open))
	}
	m.Job(running("hangs", spec, epoch), epoch)
	if m.Tick(epoch.Add(time.Minute)); m.Stuck("hangs") == "" {
		t.Error("a job that hangs is not stuck")
	}
}

func TestRunsThatWereReportedOutOfOrderAreLearnedOnce(t *testing.T) {
	m, spec := New(), entropy.JobSpec{Name: "nightly"}
	var jobs []*entropy.Job
	for i := range LeastRunsExpected {
		j := done(running(fmt.Sprint(i), spec, epoch), epoch.Add(time.Duration(60-i)*time.Second))
		m.Ran(j, j.Attempts[0].AssignmentID, epoch.Add(time.Minute))
		jobs = append(jobs, j)
	}
	m.Learn(keyOf(jobs[0]), jobs)
	if x := expected(m, running("j", spec, epoch), epoch); x == nil || x.Runs != len(jobs) {
		t.Errorf("%+v, want %d runs", x, len(jobs))
	}
}
