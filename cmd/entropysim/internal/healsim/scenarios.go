package healsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/brake"
)

// trio is three workers with jobs of ten minutes.
var trio = Fleet{3, 10 * time.Minute}

var oneGPU = entropy.Resources{jobs.ResourceGPU: entropy.Unit}

func person(name string) string {
	return core.Principal{Role: core.RolePerson, Name: name}.String()
}

func withAttempts(name string, attempts int) entropy.JobSpec {
	return entropy.JobSpec{Name: name, Retry: entropy.RetryPolicy{MaxAttempts: attempts}}
}

// BlackHole returns how many of 1,000 jobs fail if one of three workers fails every job immediately. The jobs form one
// array or, if the "named" argument is set, are separate jobs with distinct names.
func BlackHole(seed uint64, slots, attempts int, named bool) int {
	const jobCount = 1000
	conf := trio.Config(true, seed, Failing(1))
	conf.Slots, conf.Tick = slots, 20*time.Second
	w := New(conf)
	if !named {
		w.SubmitArray("", withAttempts("sweep", attempts), jobCount)
	}
	for i := 0; named && i < jobCount; i++ {
		w.Submit(entropy.JobID(fmt.Sprint("j", i)), jobs.Submit{Spec: withAttempts(fmt.Sprint("n", i), attempts)})
	}
	_, failed := w.Finish()
	return failed
}

// FailingEverywhere simulates an array whose jobs fail on every worker. With remedies on, the scheduler throttles
// assignments to workers on which jobs keep failing, which can only delay such an array. The result is the array's
// duration with remedies divided by its duration without them.
func FailingEverywhere(seed uint64, slots, attempts, members int) float64 {
	run := func(remedies bool) float64 {
		took, _ := New(Config{Workers: 3, Slots: slots, Remedies: remedies, Seed: seed, Tick: time.Second,
			Fate: func(*World, *entropy.Job, entropy.WorkerID) Fate { return Fate{Fails: true} }}).Batch(withAttempts("sweep", attempts), members)
		return took.Seconds()
	}
	return run(true) / run(false)
}

// HealthyLab simulates four users of one tenant on five healthy GPU workers, one of which has small GPUs. One user's
// jobs are often broken, another's are flaky, and a third's do not fit the small GPUs. The second result counts how
// often the scheduler throttled or blocked a user on a worker or GPU where that user's jobs had never failed.
func HealthyLab(seed uint64, days int) (w *World, wronged int) {
	type place struct {
		user   brake.ID
		worker entropy.WorkerID
		gpu    int // −1 for none
	}
	failed := make(map[place]bool)
	faults := map[string]Fault{"buggy": BrokenJobs, "flaky": FlakyJobs, "large": Failing(1), "sound": UnequalJobs}
	conf := Fleet{5, 10 * time.Minute}.Config(true, seed, func(w *World, j *entropy.Job, worker entropy.WorkerID, f *Fate) {
		Slow(w, j, worker, f)
		if faults[brake.User(j)](w, j, worker, f); f.Fails {
			failed[place{brake.KeyOf(j).User, worker, -1}] = true
			for _, g := range j.Lease.GPUs {
				failed[place{brake.KeyOf(j).User, worker, g.Index}] = true
			}
		}
		brakes := w.monitor.Brakes().Brakes
		for _, b := range brakes {
			if slices.ContainsFunc(append([]int{-1}, b.GPUs...), func(gpu int) bool { return !failed[place{b.User, b.Worker, gpu}] }) {
				wronged++
			}
		}
		if w.Worker(worker).Restricted(jobs.RestrictQuarantined, jobs.DefaultTenant) != nil &&
			!slices.ContainsFunc(brakes, func(b brake.Brake) bool { return b.Worker == worker && b.Quarantined }) { // this quarantine blocks all users
			wronged++
		}
	})
	conf.GPUs, conf.Tick = 2, 5*time.Minute
	for w = New(conf); w.Elapsed() < time.Duration(days)*24*time.Hour; w.Rest(time.Duration(w.Rand.IntN(12)) * time.Hour) {
		for _, user := range []string{"buggy", "flaky", "large", "sound"} {
			spec := withAttempts(fmt.Sprint(user, w.Rand.IntN(4)), 1+2*w.Rand.IntN(2))
			if user == "large" || w.Rand.IntN(2) == 0 {
				spec.Resources = oneGPU
			}
			w.SubmitArray(person(user), spec, 1+w.Rand.IntN(Members))
		}
		w.Finish()
	}
	return w, wronged
}
