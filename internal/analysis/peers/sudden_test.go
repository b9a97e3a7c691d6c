package peers

import (
	"math"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func (l *lab) batch(w entropy.WorkerID, n int, takes time.Duration) (jobs []*entropy.Job) {
	for range n {
		jobs = append(jobs, l.run(w, "sim", takes, ""))
	}
	return jobs
}

func TestAFastWorkerThatTakesAWholeBatch(t *testing.T) {
	const alarm = "18 jobs may have done nothing"
	for _, restart := range []bool{false, true} {
		for next, want := range map[time.Duration]string{time.Minute: alarm, 40 * time.Millisecond: noAlarm} {
			l := newLab()
			history := append(l.batch("good", 6, time.Minute), l.batch("bad", 6, time.Minute)...)
			if restart {
				l.Monitor = newLab().Monitor
			}
			l.batch("bad", 18, 40*time.Millisecond)
			for _, k := range l.Wanted(1) {
				l.Learn(k, history)
			}
			l.now = l.now.Add(time.Minute)
			l.Tick(l.now)
			l.wantAlarm(t, alarm)
			l.batch("good", 1, next)
			l.wantAlarm(t, want)
		}
	}
}

func TestWorkThatIsSometimesShortElsewhereRaisesNoAlarm(t *testing.T) {
	l := newLab()
	l.batch("good", 1, 40*time.Millisecond)
	l.batch("good", 6, time.Minute)
	l.emptyBatch("bad", 18)
	l.wantAlarm(t, noAlarm)
}

func (l *lab) emptyBatch(w entropy.WorkerID, n int) {
	l.batch(w, n, 40*time.Millisecond)
	l.now = l.now.Add(time.Minute)
	l.Tick(l.now)
}

func TestTwoFastWorkersDoNotClearEachOther(t *testing.T) {
	l := newLab()
	l.Worker(&jobs.Worker{ID: "worse", State: jobs.WorkerAlive}, l.now)
	l.batch("good", 6, time.Minute)
	l.emptyBatch("bad", 6)
	l.batch("good", 1, time.Minute)
	l.emptyBatch("worse", 6)
	if l.emptyBatch("bad", 1); len(l.Alarms()) != 2 {
		t.Errorf("alarms %v", l.Alarms())
	}
}

func TestAResumedWorkerThatIsStillFastRaisesANewAlarm(t *testing.T) {
	l := newLab()
	l.batch("good", 6, time.Minute)
	l.emptyBatch("bad", 6)
	l.Release("bad", l.now)
	l.wantAlarm(t, noAlarm)
	l.emptyBatch("bad", 7)
	l.wantAlarm(t, "7 jobs may have done nothing")
}

func TestAPeerOutsideItsCommandMakesNoWorkerFast(t *testing.T) {
	for name, seen := range map[string]Observation{"in its setup": {Fresh: true, OutsideCommand: true}, "no heartbeat": {}} {
		t.Run(name, func(t *testing.T) {
			l := newLab()
			l.RequireHeartbeats()
			jobs := []*entropy.Job{l.start("good", "sim"), l.start("good", "sim")}
			pass := func(d time.Duration, o Observation) {
				for _, j := range jobs {
					l.Observe(j.ID, j.Lease.AssignmentID, o)
				}
				l.now = l.now.Add(d)
				l.Tick(l.now)
			}
			l.batch("bad", 6, 700*time.Millisecond)
			pass(time.Hour, seen)
			l.wantAlarm(t, noAlarm)
			pass(time.Second, Observation{Fresh: true})
			l.wantAlarm(t, noAlarm)
			pass(39*time.Second, Observation{Fresh: true})
			l.wantAlarm(t, "at least 40s on other workers")
		})
	}
}

func TestRunsThatEndBeforeAHeartbeatCountWithTheirCommandTime(t *testing.T) {
	const s = entropy.Duration(time.Second)
	for name, c := range map[string]struct {
		usage jobs.Usage
		want  string
	}{
		"command": {jobs.Usage{Wall: 4 * s, Setup: s}, "at least 3s on other workers"},
		"setup":   {jobs.Usage{Wall: 4 * s, Setup: 4*s - s/10}, noAlarm},
		"inputs":  {jobs.Usage{Wall: s / 10}, noAlarm},
	} {
		for _, end := range []jobs.AttemptEnd{entropy.EndSucceeded, jobs.EndFailed, jobs.EndCanceled} {
			t.Run(name+" "+string(end), func(t *testing.T) {
				l := newLab()
				l.RequireHeartbeats()
				jobs := []*entropy.Job{l.start("good", "sim"), l.start("good", "sim")}
				l.batch("bad", 6, 40*time.Millisecond)
				l.now = epoch.Add(4 * time.Second)
				for _, j := range jobs {
					j = done(j, l.now)
					j.Attempts[0].Usage, j.Attempts[0].End = &c.usage, end
					l.Job(j, l.now)
				}
				l.Tick(l.now)
				l.wantAlarm(t, c.want)
				l.eachAlarm(func(a *alarm) {
					if want := 1.0 / 21; math.Abs(a.p-want) > 1e-9 { // the two longest of seven runs are the peer's
						t.Errorf("p = %v, want %v", a.p, want)
					}
				})
			})
		}
	}
}

func TestAFailedAttemptAndARunningOneShowAFastWorker(t *testing.T) {
	l := newLab()
	l.RequireHeartbeats()
	failing, long := l.start("good", "sim"), l.start("good", "sim")
	l.batch("bad", 6, 40*time.Millisecond)
	l.now = epoch.Add(3 * time.Second)
	j := done(failing, l.now)
	j.Attempts[0].End, j.Attempts[0].Usage = jobs.EndFailed, &jobs.Usage{Wall: entropy.Duration(3 * time.Second)}
	l.Job(j, l.now)
	l.Tick(l.now)
	l.wantAlarm(t, noAlarm)
	l.Observe(long.ID, long.Lease.AssignmentID, Observation{Fresh: true})
	l.Tick(l.now.Add(5 * time.Second))
	l.wantAlarm(t, "6 jobs may have done nothing")
}

func TestAFastWorkerThatEmptiesTheQueueBeforeItsPeerStarts(t *testing.T) {
	for assigned, want := range map[time.Duration]string{0: "6 jobs may have done nothing", time.Second: noAlarm} {
		l := newLab()
		l.batch("bad", 6, 40*time.Millisecond)
		l.now = epoch.Add(3 * time.Second)
		for range 2 {
			l.start("good", "sim").Attempts[0].AssignedAt = epoch.Add(assigned)
		}
		l.Tick(l.now.Add(5 * time.Second))
		l.wantAlarm(t, want)
	}
}

func TestFailuresBeforeARetryMakeNoWorkerFast(t *testing.T) {
	l := newLab()
	l.RequireHeartbeats()
	for range 2 {
		j := l.start("good", "sim")
		l.now = l.now.Add(4 * time.Second)
		j = done(j, l.now)
		j.Attempts[0].End, j.Attempts[0].Usage = jobs.EndFailed, &jobs.Usage{Wall: entropy.Duration(4 * time.Second)}
		l.Job(j, l.now)
	}
	l.now = l.now.Add(time.Second)
	l.start("good", "sim")
	l.emptyBatch("bad", 6)
	l.wantAlarm(t, noAlarm)
}
