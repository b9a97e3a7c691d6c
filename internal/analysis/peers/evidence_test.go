package peers

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/format/runnerid"
)

// succeed records a successful one-second run of a job.
func succeed(m *Monitor, j *entropy.Job, now time.Time) {
	m.Job(j, now)
	m.Job(done(j, now.Add(time.Second)), now.Add(time.Second))
}

func TestBoundJobsDoNotPassATrial(t *testing.T) {
	m := New()
	m.Worker(&jobs.Worker{ID: "w", State: jobs.WorkerAlive, Restrictions: []entropy.Restriction{{Kind: jobs.RestrictQuarantined, Tenant: jobs.DefaultTenant, Probation: 1}}}, epoch)
	if succeed(m, running("bound", entropy.JobSpec{Require: map[string]string{jobs.LabelWorker: "w"}}, epoch), epoch); m.Pending() {
		t.Fatalf("after a bound job: %+v", m.Take())
	}
	succeed(m, running("free", entropy.JobSpec{}, epoch), epoch)
	if c := m.Take().Changes; len(c) != 1 || c[0].Restriction.Probation != 0 {
		t.Fatalf("after another job: %+v", c)
	}
}

// refusedBy records 20 jobs that are refused by worker "bad" and then succeed on worker "w".
func refusedBy(m *Monitor, forGood bool, now time.Time) {
	for i := range 20 {
		j := running(fmt.Sprint(now.Unix(), i), entropy.JobSpec{Name: "sweep"}, now)
		m.Job(j, now)
		j = done(j, now)
		j.Attempts = append([]entropy.Attempt{{WorkerID: "bad", End: jobs.EndReleased, Message: "no", EndedAt: &now}}, j.Attempts...)
		if forGood {
			j.Excluded = []entropy.WorkerID{"bad"}
		}
		m.Job(j, now)
	}
}

func TestAWorkerThatCannotStartJobsIsNamed(t *testing.T) {
	m := New()
	if refusedBy(m, false, epoch); len(m.Alarms()) > 0 {
		t.Fatalf("without a fault: %v", m.Alarms())
	}
	refusedBy(m, true, epoch)
	if a := m.Alarms(); len(a) != 1 || a[0].Worker != "bad" || a[0].Channel != entropy.ChannelFailing {
		t.Fatalf("alarms %v", a)
	}
}

func TestResumingAWorkerIsReportedAndResetsItsPause(t *testing.T) {
	m, bad := New(), &jobs.Worker{ID: "bad", State: jobs.WorkerAlive}
	m.Worker(&jobs.Worker{ID: "w", State: jobs.WorkerAlive}, epoch)
	m.Worker(bad, epoch)
	for i := range 2 {
		now := epoch.Add(time.Duration(i) * time.Minute)
		refusedBy(m, true, now)
		r, err := m.Remedy("bad", jobs.DefaultTenant, jobs.RestrictQuarantined, now)
		if err != nil || r.Pause.D() != firstPause {
			t.Fatalf("quarantine %d: %+v, %v", i, r, err)
		}
		m.Worker(&jobs.Worker{ID: "bad", State: jobs.WorkerAlive, Restrictions: []entropy.Restriction{r}}, now)
		m.Take()
		m.Resumed(bad, now)
		if out := m.Take().Events; len(out) != 1 || !strings.Contains(out[0].Tags["outcome"], "resumed") {
			t.Fatalf("events %v", out)
		}
	}
}

func TestAStuckJobThatWasNotRestartedIsRaisedAgain(t *testing.T) {
	for allowed, want := range map[bool]int{true: 4, false: 1} { // four alarms: after 3, 6, 12 and 24 minutes
		spec := entropy.JobSpec{Name: "nightly", RestartStuck: allowed}
		m := withRuns(28, spec)
		m.Job(running("hangs", spec, epoch), epoch)
		for d := time.Second; d <= 30*time.Minute; d += time.Second {
			m.Tick(epoch.Add(d))
		}
		if n := len(m.Take().Events); n != want || !strings.Contains(m.Stuck("hangs"), "run for 30m0s") {
			t.Errorf("restart allowed: %t; %d alarms; %s", allowed, n, m.Stuck("hangs"))
		}
	}
}

func TestAStuckMemberIsRestartedOnceOthersHaveFinished(t *testing.T) {
	m := withRuns(28, entropy.JobSpec{Name: "sweep"})
	var members []*entropy.Job
	for i := range crowd {
		members = append(members, running(fmt.Sprint(i), entropy.JobSpec{Name: "sweep", RestartStuck: true, Array: &entropy.ArrayMember{Of: "a"}}, epoch))
		m.Job(members[i], epoch)
	}
	now := epoch.Add(4 * time.Minute)
	m.Tick(now)
	for _, j := range members[1:] {
		m.Job(done(j, now), now)
	}
	m.Tick(epoch.Add(time.Hour))
	if out := m.Take().Events; len(out) != 2 || out[0].Tags["restart"] != "false" || out[1].Tags["restart"] != "true" {
		t.Fatalf("events %v", out)
	}
}

func TestOtherJobsDoNotDisplaceTheRunsOfAnUnnamedCommand(t *testing.T) {
	nightly := entropy.JobSpec{Command: []string{"backup"}}
	scheduled := entropy.JobSpec{Command: []string{"report"}, Labels: map[string]string{schedules.LabelSchedule: "s"}}
	m := withRuns(LeastRunsExpected, nightly)
	succeed(m, running("first", scheduled, epoch), epoch)
	for i := range 3 * maxWorks {
		id := fmt.Sprint(i)
		expected(m, running(id, entropy.JobSpec{Name: id}, epoch), epoch)
		succeed(m, running(id, entropy.JobSpec{Command: []string{id}}, epoch), epoch)
	}
	if expected(m, running("j", nightly, epoch), epoch) == nil || len(m.works.get(keyOf(running("j", scheduled, epoch))).samples) != 1 {
		t.Error("runs were forgotten")
	}
}

func TestPersistentActorsAreNoEvidence(t *testing.T) {
	for _, persistent := range []bool{false, true} {
		m := New()
		for i := range 20 {
			j := running(fmt.Sprint(i), entropy.JobSpec{Name: fmt.Sprint("account/", i), Actor: true, Persistent: persistent}, epoch)
			m.Job(j, epoch)
			j = done(j, epoch)
			j.State, j.Attempts[0].End, j.Attempts[0].Reason = entropy.Retrying, jobs.EndFailed, entropy.ReasonExit
			m.Job(j, epoch)
		}
		if r := m.seat(jobs.DefaultTenant, "w", epoch).record(owner{}); (len(r.Strikes) == 0) != persistent {
			t.Errorf("persistent: %t; the worker has %d strikes", persistent, len(r.Strikes))
		}
	}
}

func TestRunnersHaveNoUsualDuration(t *testing.T) {
	m := New()
	runner := func(id string) *entropy.Job {
		return running(runnerid.New(id), entropy.JobSpec{Name: "k/", Actor: true, Persistent: true}, epoch)
	}
	for i := range 50 {
		j := runner(fmt.Sprint(i))
		m.Job(j, epoch)
		m.Job(done(j, epoch.Add(time.Minute)), epoch.Add(time.Minute))
	}
	busy := runner("busy")
	m.Job(busy, epoch)
	m.findStuck(epoch.Add(24 * time.Hour))
	if m.Stuck(busy.ID) != "" || expected(m, busy, epoch) != nil {
		t.Errorf("the runner is timed: %q", m.Stuck(busy.ID))
	}
}

func TestDebuggingEngagesNoBrake(t *testing.T) {
	for gap, brakes := range map[time.Duration]int{time.Minute: 0, time.Millisecond: 1} {
		m := New()
		m.Worker(&jobs.Worker{ID: "w", State: jobs.WorkerAlive}, epoch)
		m.Worker(&jobs.Worker{ID: "other", State: jobs.WorkerAlive}, epoch)
		for i := range 8 {
			now := epoch.Add(time.Duration(i) * gap)
			j := running(fmt.Sprint(i), entropy.JobSpec{Command: []string{"python3", "a.py"}, Here: new(entropy.Here)}, now)
			j.CreatedAt = now
			m.Job(j, now)
			j = done(j, now)
			j.State, j.Attempts[0].End, j.Attempts[0].Reason = entropy.Failed, jobs.EndFailed, entropy.ReasonExit
			m.Job(j, now)
		}
		if got := m.Brakes().Brakes; len(got) != brakes {
			t.Errorf("with a job every %s, the brakes are %+v", gap, got)
		}
	}
}
