package healsim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/analysis/peers"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// budget is the maximum number of jobs that may be lost to a two-slot worker that fails every job.
const budget = 2 + 15

var once = withAttempts("sweep", 1)

func TestABlackHoleCostsFewJobs(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	for seed := range testenv.Count[uint64](1, 5) {
		for _, slots := range []int{2, 32} {
			for _, named := range []bool{false, true} {
				if without, with := BlackHole(seed, slots, 1, named), BlackHole(seed, slots, 3, named); without > slots+15 || with > 0 {
					t.Errorf("seed %d, %d slots, named %t: %d failed without retries, %d with", seed, slots, named, without, with)
				}
			}
		}
	}
}

func TestJobsThatFailEverywhereAreNotHeldUp(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	for _, slots := range []int{2, 32} {
		for _, attempts := range []int{1, 3} {
			if ratio := FailingEverywhere(1, slots, attempts, testenv.Count(1000, 10_000)); ratio > 2 {
				t.Errorf("%d slots, %d attempts: %.2f times as long", slots, attempts, ratio)
			}
		}
	}
}

func TestNoWorkerIsTakenFromAUserWhoDidNotFailOnIt(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	w, wronged := HealthyLab(1, testenv.Count(20, 1000))
	if wronged > 0 || w.Named(entropy.ChannelFailing) == nil || w.Count(analysis.ChannelFast) > 0 {
		t.Errorf("%d wrong brakes, alarms %v", wronged, w.Alarms)
	}
}

// onBad returns a fault that gives each attempt of a job named "sweep" the given outcome on the faulty worker. It
// counts those attempts in *count.
func onBad(fate Fate, count *int) Fault {
	return func(_ *World, j *entropy.Job, worker entropy.WorkerID, f *Fate) {
		switch {
		case j.Spec.Name == "true":
			f.Takes = 0
		case j.Spec.Name == "long":
			f.Takes = 24 * time.Hour
		case worker == Bad && j.Spec.Name == "sweep":
			*f, *count = fate, *count+1
		}
	}
}

func TestEveryKindOfFailureIsBraked(t *testing.T) {
	for name, fate := range map[string]Fate{"late": {Fails: true, Takes: 6 * time.Minute}, "refused": {Refuses: true}, "raised": {Raises: true}} {
		eaten, spec := 0, once
		conf := Fleet{3, 3 * time.Hour}.Config(true, 1, onBad(fate, &eaten))
		if conf.Tick = 5 * time.Second; fate.Raises {
			spec = Sweep
		}
		w := New(conf)
		w.SubmitArray("", spec, 200)
		if w.Rest(4 * time.Hour); eaten > budget && !fate.Refuses || eaten > 2*budget { // refused jobs do not fail, so allow twice as many
			t.Errorf("%s: it got %d jobs", name, eaten)
		}
	}
}

func TestOtherWorkNeitherHidesABlackHoleNorWaitsForIt(t *testing.T) {
	eaten := 0
	w := trio.World(true, 1, onBad(Fate{Fails: true}, &eaten))
	for i := range 300 {
		c := [...]jobs.Submit{{Spec: once}, {Spec: withAttempts("true", 1)}, {Spec: withAttempts("true", 1), Principal: person("bob")}}[i%3]
		w.Submit(entropy.JobID(fmt.Sprintf("j%03d", i)), c)
	}
	if w.Rest(5 * time.Minute); eaten > budget || len(w.jobs) != 100-eaten || w.Named(entropy.ChannelFailing) == nil {
		t.Errorf("it ate %d, %d jobs are left, alarms %v", eaten, len(w.jobs), w.Alarms)
	}
}

func TestAColleagueKeepsAQuarantinedWorker(t *testing.T) {
	w := trio.World(true, 1, func(w *World, j *entropy.Job, worker entropy.WorkerID, f *Fate) {
		if j.Principal == person("ann") {
			Failing(1)(w, j, worker, f)
		}
	})
	w.SubmitArray(person("ann"), once, 200)
	w.Rest(time.Hour)
	before := w.Attempts[Bad]
	w.SubmitArray(person("bob"), once, 4)
	if w.Rest(25 * time.Minute); w.Attempts[Bad] < before+4 || len(w.Worker(Bad).Restrictions) != 1 {
		t.Errorf("it ran %d jobs, restrictions %v", w.Attempts[Bad]-before, w.Worker(Bad).Restrictions)
	}
}

func TestABrakeNeedsNoWorkingPeer(t *testing.T) {
	for _, state := range []string{"drained", "unfit", "busy"} {
		eaten := 0
		w := trio.World(true, 1, onBad(Fate{Fails: true}, &eaten))
		for _, id := range []entropy.WorkerID{"w1", "w2"} {
			x := w.Worker(id).Clone()
			if x.Draining = state == "drained"; state == "unfit" {
				x.Unfit = "full"
			}
			w.setWorker(x)
			w.SubmitArray("", entropy.JobSpec{Name: "long", Tenant: "other", Require: map[string]string{jobs.LabelWorker: string(id)}}, 2)
		}
		w.Rest(time.Second)
		w.SubmitArray("", once, 100)
		if w.Rest(time.Hour); eaten > budget {
			t.Errorf("peers %s: it ate %d", state, eaten)
		}
	}
}

func TestBrokenMembersAndASecondBlackHoleHideNothing(t *testing.T) {
	eaten := 0
	w := Fleet{7, 10 * time.Minute}.World(true, 1, func(_ *World, j *entropy.Job, worker entropy.WorkerID, f *Fate) {
		if worker < "w2" {
			eaten++
		}
		if worker < "w2" || hash(j.ID)%10 == 0 {
			*f = Fate{Fails: true}
		}
	})
	if w.Batch(once, 1000); eaten > 2*budget {
		t.Errorf("they ate %d", eaten)
	}
}

func TestParentsThatFailWithTheirChildrenHideNothing(t *testing.T) {
	w := trio.World(true, 1, func(_ *World, j *entropy.Job, _ entropy.WorkerID, f *Fate) { *f = Fate{Fails: true} })
	for _, id := range w.claims {
		x := w.Worker(id).Clone()
		x.Labels = map[string]string{"bad": fmt.Sprint(id == Bad)}
		w.setWorker(x)
	}
	for i := range 10 {
		parent, spec := entropy.JobID(fmt.Sprint("p", i)), once
		spec.Require = map[string]string{"bad": "true"}
		w.Submit(parent+"-child", jobs.Submit{Spec: spec, Lineage: &jobs.Lineage{Parent: parent}})
		w.Finish()
		spec.Require = map[string]string{"bad": "false"}
		w.Submit(parent, jobs.Submit{Spec: spec})
		w.Finish()
	}
	if b := w.monitor.Brakes().Brakes; len(b) != 1 || b[0].Worker != Bad || b[0].Failures != 10 {
		t.Errorf("brakes %+v", b)
	}
}

func TestDailySchedulesAreNoProbesWhileASoundWorkerIsIdle(t *testing.T) {
	w := trio.World(true, 1, Failing(1))
	for i := range 7 * 12 {
		name := fmt.Sprint("s", i%12)
		spec := withAttempts(name, 1)
		spec.Labels = map[string]string{schedules.LabelSchedule: name}
		w.Submit(entropy.JobID(fmt.Sprint("j", i)), jobs.Submit{Spec: spec, Principal: "schedule:" + name})
		w.Rest(2 * time.Hour)
	}
	if _, failed := w.Finish(); failed != 3 || len(w.Alarms) != 1 {
		t.Errorf("%d runs failed, alarms %v", failed, w.Alarms)
	}
	if w.Rest(48 * time.Hour); len(w.monitor.Brakes().Brakes)+len(w.Worker(Bad).Restrictions) > 0 {
		t.Error("the brake has not expired")
	}
}

func TestAQuarantineEndsWhenTheJobsFailEverywhere(t *testing.T) {
	w := trio.World(true, 1, func(w *World, _ *entropy.Job, worker entropy.WorkerID, f *Fate) {
		if f.Fails = w.Elapsed() > time.Hour; worker == Bad {
			*f = Fate{Fails: true}
		}
	})
	if w.Batch(once, 100); w.Applied[analysis.CommandQuarantineForTenant] != 1 || len(w.Worker(Bad).Restrictions)+len(w.monitor.Alarms()) > 0 {
		t.Errorf("applied %v, restrictions %v, alarms %v", w.Applied, w.Worker(Bad).Restrictions, w.monitor.Alarms())
	}
}

func TestOnlyTheFailingGPUIsBraked(t *testing.T) {
	conf := Fleet{1, 10 * time.Minute}.Config(true, 1, func(_ *World, j *entropy.Job, _ entropy.WorkerID, f *Fate) {
		if j.Lease.GPUs[0].Index == 0 {
			*f = Fate{Fails: true}
		}
	})
	spec := once
	conf.Slots, conf.GPUs, spec.Resources = 4, 4, oneGPU
	w := New(conf)
	if took, failed := w.Batch(spec, 99); failed > budget || took > 33*10*time.Minute || w.Named(entropy.ChannelFailing) == nil {
		t.Errorf("%d failed in %s, alarms %v", failed, took, w.Alarms)
	}
}

func TestABrakeSurvivesARestart(t *testing.T) {
	w := trio.World(true, 1, Failing(1))
	w.Batch(once, 100)
	again := peers.New()
	again.Worker(w.Worker(Bad), w.now)
	must(again.Load(w.monitor.Save(), w.now))
	if got, want := again.Brakes(), w.monitor.Brakes(); len(got.Brakes) != 1 || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestAFalselyFastWorkerIsNamedAndHarmsNoOther(t *testing.T) {
	for _, usual := range []time.Duration{6 * time.Second, 10 * time.Minute} {
		conf := Fleet{3, usual}.Config(true, 1, onBad(Fate{}, new(int)))
		conf.Tick = 500 * time.Millisecond
		w := New(conf)
		for range 10 {
			w.Batch(entropy.JobSpec{Name: "sweep", RestartStuck: true}, 200)
		}
		if len(w.Alarms) != 1 || w.Named(analysis.ChannelFast) == nil || len(w.Applied) > 0 {
			t.Errorf("jobs of %s: alarms %v, applied %v", usual, w.Alarms, w.Applied)
		}
	}
}

func TestASmallWorkerIsSlowAtSomeWorkAndNeverStuck(t *testing.T) {
	w := trio.World(true, 1, onBad(Fate{Takes: 20 * trio.Usual}, new(int)))
	for range 6 {
		w.Batch(entropy.JobSpec{Name: "sweep", RestartStuck: true}, 200)
		before := w.Attempts[Bad]
		if w.Batch(entropy.JobSpec{Name: "download"}, 12); w.Attempts[Bad] != before+4 {
			t.Fatalf("it ran %d of 12 jobs that it is not slow at", w.Attempts[Bad]-before)
		}
	}
	if len(w.Alarms) != 1 || w.Named(entropy.ChannelSlow) == nil || len(w.Restarted) > 0 {
		t.Errorf("alarms %v, %d restarts", w.Alarms, len(w.Restarted))
	}
}

func TestAnAlarmListsExactlyTheJobsThatItCost(t *testing.T) {
	for members := 30; members < 33; members++ {
		w := trio.World(true, 1, func(_ *World, j *entropy.Job, worker entropy.WorkerID, f *Fate) {
			if j.Spec.Name == "typo" || worker == Bad && j.Spec.Array.Index > 250 {
				*f = Fate{Fails: true}
			}
		})
		w.Batch(withAttempts("typo", 1), members)
		_, failed := w.Batch(once, 300)
		if a := w.monitor.Alarms(); len(a) != 1 || !strings.HasPrefix(a[0].Advice, fmt.Sprintf("it has cost %d jobs", failed)) {
			t.Errorf("%d failed, alarms %v", failed, a)
		}
	}
}
