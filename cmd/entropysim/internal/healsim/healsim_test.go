package healsim

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func eachFleet(t *testing.T, f func(t *testing.T, fl Fleet, seed uint64, without time.Duration)) {
	t.Parallel()
	for _, fl := range Fleets {
		for seed := range testenv.Count[uint64](1, 5) {
			without, _ := Fleet{fl.Workers - 1, fl.Usual}.World(true, seed, nil).Batch(Sweep, Members)
			t.Run("", func(t *testing.T) { f(t, fl, seed, without) })
		}
	}
}

func TestAFailingWorkerCostsNoJobAndReturnsByItself(t *testing.T) {
	eachFleet(t, func(t *testing.T, fl Fleet, seed uint64, without time.Duration) {
		repaired := false
		w := fl.World(true, seed, Until(&repaired, Failing(1)))
		if took, failed := w.Batch(Sweep, Members); failed > 0 || took > without*12/10 {
			t.Fatalf("%d jobs failed, and the batch took %s against %s", failed, took, without)
		}
		w.RunFor(Sweep, 40*fl.Usual)
		r := w.Worker(Bad).Restricted(jobs.RestrictQuarantined, jobs.DefaultTenant)
		if r == nil || r.Pause.D() < 2*time.Minute || w.Refunds == 0 || len(w.Alarms) != 1 {
			t.Fatalf("restriction %+v, %d refunds, alarms %v", r, w.Refunds, w.Alarms)
		}
		repaired = true
		if w.RunFor(Sweep, r.Pause.D()+10*fl.Usual); len(w.Worker(Bad).Restrictions) > 0 {
			t.Fatalf("the repaired worker is still %+v", w.Worker(Bad).Restrictions)
		}
	})
}

func TestOnlySuggestedRemediesChangeNothing(t *testing.T) {
	w := Fleets[0].World(false, 1, Failing(1))
	if _, failed := w.Batch(Sweep, Members); failed > 0 || w.Named(entropy.ChannelFailing) == nil || len(w.Applied)+w.Refunds > 0 {
		t.Fatalf("%d failed, alarms %v, applied %v", failed, w.Alarms, w.Applied)
	}
}

func TestAWorkerThatFailsAThirdIsNamed(t *testing.T) {
	t.Parallel()
	for _, fl := range Fleets {
		early, runs := 0, testenv.Count(6, 20)
		for seed := range uint64(runs) {
			w := fl.World(true, seed, Failing(1.0/3))
			for w.Attempts[Bad] < 30 && w.Named(entropy.ChannelFailing) == nil {
				w.Batch(Sweep, Members)
			}
			if a := w.Named(entropy.ChannelFailing); a != nil && a.Attempts <= 30 {
				early++
			}
		}
		if early < runs-1 {
			t.Errorf("%v: named within 30 attempts in %d of %d runs", fl, early, runs)
		}
	}
}

func TestAWorkerThatFailsJobsWithoutRetriesIsNamed(t *testing.T) {
	w := Fleets[0].World(true, 1, Failing(1))
	for range 30 {
		w.Batch(entropy.JobSpec{Name: "ci", Retry: entropy.RetryPolicy{NoRetry: true}}, 6)
	}
	if w.Applied[analysis.CommandQuarantineForTenant] != 1 || w.Refunds > 0 {
		t.Fatalf("applied %v, %d refunds", w.Applied, w.Refunds)
	}
}

func TestASlowWorkerIsNamedAndSparedTheLastJobs(t *testing.T) {
	testenv.Integration(t)
	eachFleet(t, func(t *testing.T, fl Fleet, seed uint64, without time.Duration) {
		repaired := false
		w := fl.World(true, seed, Until(&repaired, Slow))
		for w.Attempts[Bad] < 10 && w.Named(entropy.ChannelSlow) == nil {
			w.Batch(Sweep, Members)
		}
		if a := w.Named(entropy.ChannelSlow); a == nil || a.Attempts > 10 {
			t.Fatalf("alarms %v", w.Alarms)
		}
		w.Rest(remedyDelay)
		for range 5 {
			if took, _ := w.Batch(Sweep, Members); took > without*11/10 {
				t.Fatalf("a batch took %s against %s", took, without)
			}
		}
		before := w.Attempts[Bad]
		if w.Batch(Sweep, 20*2*fl.Workers); w.Attempts[Bad] < before+2 {
			t.Fatal("it got no jobs of a large batch")
		}
		repaired = true
		if w.RunFor(Sweep, 500*fl.Usual); len(w.Worker(Bad).Restrictions) > 0 {
			t.Fatalf("the repaired worker is still %+v", w.Worker(Bad).Restrictions)
		}
	})
}

func TestHungAttemptsAreRestartedOnlyIfAllowed(t *testing.T) {
	eachFleet(t, func(t *testing.T, fl Fleet, seed uint64, _ time.Duration) {
		for _, allowed := range []bool{true, false} {
			w := fl.World(true, seed, Hanging)
			for w.Hung < 3 {
				w.Batch(entropy.JobSpec{Name: "sweep", RestartStuck: allowed}, Members)
			}
			if w.Count(analysis.ChannelStuck) != w.Hung || allowed && len(w.Restarted) != w.Hung || !allowed && len(w.Restarted) > 0 {
				t.Fatalf("%d hung, %d alarms, %d restarted", w.Hung, w.Count(analysis.ChannelStuck), len(w.Restarted))
			}
			for _, d := range w.Restarted {
				if d > 5*fl.Usual {
					t.Errorf("restarted after %s", d)
				}
			}
		}
	})
}

func TestAJobThatIsMerelyLongFinishes(t *testing.T) {
	w := Fleets[0].World(true, 1, func(_ *World, j *entropy.Job, _ entropy.WorkerID, f *Fate) {
		if j.Spec.Array.Index == 20 {
			f.Takes = time.Hour
		}
	})
	if _, failed := w.Batch(entropy.JobSpec{RestartStuck: true}, Members); failed > 0 || len(w.Restarted) != jobs.MaxStuckRestarts {
		t.Fatalf("%d failed, restarts after %v", failed, w.Restarted)
	}
}

func TestAHeavierArrayOfTheSameNameIsNotRestarted(t *testing.T) {
	factor := 1
	w := Fleets[0].World(true, 1, func(_ *World, _ *entropy.Job, _ entropy.WorkerID, f *Fate) { f.Takes *= time.Duration(factor) })
	spec := entropy.JobSpec{Name: "sweep", RestartStuck: true}
	w.Batch(spec, Members)
	factor = 20
	if w.Batch(spec, Members); len(w.Applied) > 0 || len(w.Alarms) > 1 {
		t.Fatalf("applied %v, alarms %v", w.Applied, w.Alarms)
	}
}

func TestAtMostAThirdOfTheFleetIsQuarantined(t *testing.T) {
	w := Fleet{7, 3 * time.Second}.World(true, 1, func(_ *World, _ *entropy.Job, worker entropy.WorkerID, f *Fate) {
		if worker < "w4" {
			*f = Fate{Fails: true}
		}
	})
	for range 10 {
		w.Batch(entropy.JobSpec{Name: "sweep", Retry: entropy.RetryPolicy{MaxAttempts: 5}}, Members)
	}
	if w.Applied[analysis.CommandQuarantineForTenant] != 2 || w.Refused != 2 {
		t.Fatalf("applied %v, refused %d, alarms %v", w.Applied, w.Refused, w.Alarms)
	}
}

func TestOneTenantCannotTakeAWorkerFromAnother(t *testing.T) {
	w := Fleets[0].World(true, 1, func(w *World, j *entropy.Job, worker entropy.WorkerID, f *Fate) {
		if j.Spec.Tenant == "a" {
			Failing(1)(w, j, worker, f)
		}
	})
	w.Batch(entropy.JobSpec{Name: "sweep", Tenant: "a"}, Members)
	before := w.Attempts[Bad]
	w.Batch(entropy.JobSpec{Name: "sweep", Tenant: "b"}, 42)
	if r := w.Worker(Bad).Restrictions; len(r) != 1 || r[0].Tenant != "a" || w.Attempts[Bad]-before != 14 {
		t.Fatalf("restrictions %+v; the other tenant ran %d of 42 jobs there", r, w.Attempts[Bad]-before)
	}
}

func TestSoundWorkersAreNotBlamed(t *testing.T) {
	for name, fault := range map[string]Fault{"broken": BrokenJobs, "unequal": UnequalJobs, "flaky": FlakyJobs} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := Fleet{3, 10 * time.Minute}.World(true, 1, fault)
			if w.RunFor(Sweep, time.Duration(testenv.Count(2, 10))*24*time.Hour); len(w.Alarms) > 0 {
				t.Fatalf("alarms %v", w.Alarms)
			}
		})
	}
}

func TestAHealthyFirstHourHasNoAlarm(t *testing.T) {
	for name, fault := range map[string]Fault{"equal": nil, "unequal": UnequalJobs} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			conf := Fleets[0].Config(true, 1, fault)
			conf.Analyzer = true
			w := New(conf)
			for w.Elapsed() < time.Duration(testenv.Count(20, 60))*time.Minute { // batches of any size, so that the waits in the queue vary
				w.Batch(Sweep, 1+w.Rand.IntN(1<<(3+w.Rand.IntN(7))))
				w.Rest(time.Duration(w.Rand.IntN(20)) * time.Second)
			}
			for _, d := range w.Anomalies() {
				t.Errorf("%s %s %s: %v", d.EntityID, d.Step, d.Channel, d.Why)
			}
			if len(w.Alarms) > 0 {
				t.Errorf("alarms %v", w.Alarms)
			}
		})
	}
}
