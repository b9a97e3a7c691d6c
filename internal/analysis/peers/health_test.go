package peers

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
)

// lab runs jobs one after another on two workers, named "good" and "bad".
type lab struct {
	*Monitor
	now  time.Time
	jobs int
}

func newLab() *lab {
	l := &lab{Monitor: New(), now: epoch}
	l.Worker(&jobs.Worker{ID: "good", State: jobs.WorkerAlive}, epoch)
	l.Worker(&jobs.Worker{ID: "bad", State: jobs.WorkerAlive}, epoch)
	return l
}

func (l *lab) start(w entropy.WorkerID, name string, gpus ...jobs.GPUShare) *entropy.Job {
	l.jobs++
	j := running(fmt.Sprint(l.jobs), entropy.JobSpec{Name: name}, l.now)
	j.Attempts[0].WorkerID, j.Attempts[0].AssignedAt, j.Attempts[0].GPUs = w, l.now, gpus
	l.Job(j, l.now)
	return j
}

// run runs a job on worker w. The job fails if a failure reason is given.
func (l *lab) run(w entropy.WorkerID, name string, takes time.Duration, reason entropy.Reason, gpus ...jobs.GPUShare) *entropy.Job {
	j := l.start(w, name, gpus...)
	l.now = l.now.Add(takes)
	if j = done(j, l.now); reason != "" {
		j.State, j.Attempts[0].End, j.Attempts[0].Reason = entropy.Failed, jobs.EndFailed, reason
	}
	l.Job(j, l.now)
	return j
}

// quarantine gets the worker "bad" quarantined, by running differently named jobs that fail only there.
func (l *lab) quarantine(t *testing.T, gpus ...jobs.GPUShare) {
	t.Helper()
	for i := range leastFailures {
		l.run("bad", fmt.Sprint("a", i), time.Millisecond, entropy.ReasonExit, gpus...)
		l.run("good", fmt.Sprint("b", i), 8*time.Second, "", gpus...)
	}
	r, err := l.Remedy("bad", jobs.DefaultTenant, jobs.RestrictQuarantined, l.now)
	if err != nil {
		t.Fatal(err)
	}
	l.Worker(&jobs.Worker{ID: "bad", State: jobs.WorkerAlive, Restrictions: []entropy.Restriction{r}}, l.now)
	l.Take()
}

func (l *lab) wantAlarm(t *testing.T, text string) {
	t.Helper()
	if got := fmt.Sprint(l.Alarms()); !strings.Contains(got, text) {
		t.Fatalf("alarms %s, want %q", got, text)
	}
}

const noAlarm = "[]"

func TestResumingAGPUEndsOnlyItsOwnQuarantine(t *testing.T) {
	l := newLab()
	l.quarantine(t, jobs.GPUShare{Index: 0})
	if l.ReleaseGPU("bad", 1, l.now); l.Pending() || len(l.Brakes().Brakes) != 1 {
		t.Fatalf("after resuming another GPU: %+v, %+v", l.Take(), l.Brakes())
	}
	l.ReleaseGPU("bad", 0, l.now)
	if out := l.Take(); len(out.Events) != 1 || len(out.Changes) != 1 || out.Changes[0].Restriction.Probation != 0 || len(l.Brakes().Brakes) != 0 {
		t.Fatalf("after resuming the GPU: %+v, %+v", out, l.Brakes())
	}
}

func TestFalseSuccessesDoNotPassATrial(t *testing.T) {
	l := newLab()
	l.quarantine(t)
	for i := range 20 {
		l.run("bad", fmt.Sprint("false", i), 20*time.Millisecond, "")
	}
	if l.wantAlarm(t, "20 trial jobs that succeeded implausibly fast"); !l.Brakes().Brakes[0].Until.After(l.now) {
		t.Error("the next probe has no pause")
	}
	for i := range jobs.ProbationJobs {
		l.run("bad", fmt.Sprint("real", i), 8*time.Second, "")
	}
	l.wantAlarm(t, noAlarm)
}

func TestFalseRunsAreCountedAndSetNoUsualTimeAfterARestart(t *testing.T) {
	l := newLab()
	l.run("bad", "sim", 18*time.Second, "")
	l.start("good", "sim")
	l.start("good", "sim")
	var jobs []*entropy.Job
	for range 196 {
		jobs = append(jobs, l.run("bad", "sim", 40*time.Millisecond, ""))
		l.Tick(l.now)
	}
	l.wantAlarm(t, "196 jobs may have done nothing")
	for _, want := range []string{"196 jobs may have done nothing", noAlarm} {
		saved, events := l.Save(), l.Take().Events
		l.Monitor = New()
		if err := l.Load(saved, l.now); err != nil {
			t.Fatal(err)
		}
		l.Restore(events, l.now)
		l.Learn(keyOf(jobs[0]), jobs)
		l.wantAlarm(t, want)
		if x := expected(l.Monitor, jobs[0], l.now); x != nil {
			t.Fatalf("expected %+v", x)
		}
		l.run("bad", "sim", 18*time.Second, "")
		l.wantAlarm(t, noAlarm)
	}
}

func TestFalseRunsAreNoticedAmongShortJobs(t *testing.T) {
	l := newLab()
	l.start("good", "sim")
	l.start("good", "sim")
	for range 75 { // for three seconds
		l.run("bad", "sim", 40*time.Millisecond, "")
		l.Tick(l.now)
	}
	l.wantAlarm(t, "75 jobs may have done nothing")
}

func TestAWorkerIsNamedIfJobsTimeOutOnlyThere(t *testing.T) {
	for elsewhere, want := range map[entropy.Reason]string{"": "hanging default bad", entropy.ReasonTimeout: noAlarm} {
		l := newLab()
		for range 8 {
			l.run("bad", "io", 4*time.Second, entropy.ReasonTimeout)
			l.run("good", "io", time.Second, elsewhere)
			l.run("good", "io", time.Second, "")
		}
		if l.wantAlarm(t, want); l.Pending() || len(l.Brakes().Brakes) > 0 {
			t.Fatalf("timeouts led to %+v, %+v", l.Take(), l.Brakes())
		}
		l.run("bad", "io", time.Second, "")
		l.wantAlarm(t, noAlarm)
	}
}

func TestFalseRunsAreNoticedAmongJobsThatNeverOverlap(t *testing.T) {
	l := newLab()
	for range leastRuns {
		l.run("good", "nightly", time.Minute, "")
		l.run("bad", "nightly", time.Millisecond, "")
		l.now = l.now.Add(time.Hour)
	}
	l.start("good", "nightly")
	l.Tick(l.now.Add(30 * time.Second))
	l.wantAlarm(t, "5 jobs may have done nothing")
}

func TestTheRetryCommandListsTheLostJobs(t *testing.T) {
	l := newLab()
	fail := func(spec entropy.JobSpec) {
		j := done(l.start("bad", spec.Name), l.now)
		j.Spec, j.Number, j.State, j.Attempts[0].End, j.Attempts[0].Reason = spec, uint64(l.jobs), entropy.Failed, jobs.EndFailed, entropy.ReasonExit
		l.Job(j, l.now)
	}
	fail(entropy.JobSpec{Name: "a"})
	fail(entropy.JobSpec{Name: "a", Require: map[string]string{jobs.LabelWorker: "bad"}})
	fail(entropy.JobSpec{Name: "a", Actor: true})
	fail(entropy.JobSpec{Name: "a", Labels: map[string]string{schedules.LabelSchedule: "s"}})
	for range 300 { // more than maxStrikes before the alarm
		fail(entropy.JobSpec{Name: "a"})
	}
	l.run("good", "a", time.Minute, "")
	l.Tick(l.now)
	l.wantAlarm(t, "(3, 4); it has cost 301 jobs; repair or drain it, then run them again with: entropy retry --failed 1,5-304 --dependents --yes")
}

func TestASecondWorkerEngagesTheBrakeOfTheFirst(t *testing.T) {
	l := newLab()
	l.Worker(&jobs.Worker{ID: "good", State: jobs.WorkerLeft}, l.now)
	for range 8 {
		l.run("bad", "a", time.Millisecond, entropy.ReasonExit)
	}
	alone := len(l.Brakes().Brakes)
	l.Worker(&jobs.Worker{ID: "new", State: jobs.WorkerAlive}, l.now)
	if n := len(l.Brakes().Brakes); alone != 0 || n != 1 {
		t.Errorf("%d brakes before the second worker, %d after", alone, n)
	}
}

func TestRemovingAWorkerEndsItsQuarantine(t *testing.T) {
	l := newLab()
	l.quarantine(t)
	l.Removed("bad", l.now)
	l.wantAlarm(t, noAlarm)
	out := l.Take()
	if len(out.Changes) != 1 || out.Changes[0].Restriction.Probation != 0 || len(l.Brakes().Brakes) > 0 {
		t.Errorf("changes %v, brakes %v", out.Changes, l.Brakes())
	}
	if len(out.Events) != 1 || out.Events[0].Tags["manual"] == "" || !strings.Contains(out.Events[0].Tags["outcome"], "1, 3, 5, 7, 9") {
		t.Errorf("events %v", out.Events)
	}
}

// proves that a user's own mistakes do not get a healthy worker reported.
func TestABrakeIsReportedOnlyWithEvidence(t *testing.T) {
	for name, evidence := range map[string]func(*lab, *entropy.Job){
		"the work runs well elsewhere": func(l *lab, j *entropy.Job) { l.Job(done(j, l.now), l.now) },
		"more failures": func(l *lab, _ *entropy.Job) {
			for range leastStrikes {
				l.run("bad", "a0", time.Millisecond, entropy.ReasonExit)
			}
		},
	} {
		l := newLab()
		elsewhere := l.start("good", "a0")
		for i := range leastStrikes {
			l.run("bad", fmt.Sprint("a", i), time.Millisecond, entropy.ReasonExit)
		}
		if got := l.Braked(l.now); len(l.Brakes().Brakes) != 1 || len(got) > 0 {
			t.Errorf("after three mistakes: reports %v, brakes %+v", got, l.Brakes())
		}
		evidence(l, elsewhere)
		if l.Tick(l.now); len(l.Braked(l.now))+len(l.Alarms()) != 1 {
			t.Errorf("%s: reports %v, alarms %v", name, l.Braked(l.now), l.Alarms())
		}
	}
}
