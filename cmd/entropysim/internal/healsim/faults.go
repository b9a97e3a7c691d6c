package healsim

import (
	"hash/fnv"
	"math"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// Bad is the faulty worker.
const Bad entropy.WorkerID = "w0"

// Members is the number of jobs in a batch.
const Members = 40

// Fleet describes a simulated fleet by its number of workers and the usual duration of its jobs.
type Fleet struct {
	Workers int
	Usual   time.Duration
}

// Fleets lists the fleets that the benchmark simulates.
var Fleets = []Fleet{{3, 3 * time.Second}, {12, 10 * time.Minute}}

// Sweep is the job spec that the simulated batches use.
var Sweep = entropy.JobSpec{Name: "sweep"}

// Fault modifies the simulated outcome of an attempt. Without a fault, an attempt takes the usual duration, plus or minus 2%.
type Fault func(w *World, j *entropy.Job, worker entropy.WorkerID, f *Fate)

// World returns a simulated cluster of this fleet with the given fault, which may be nil.
func (fl Fleet) World(remedies bool, seed uint64, fault Fault) *World {
	return New(fl.Config(remedies, seed, fault))
}

// Config returns the settings of [Fleet.World].
func (fl Fleet) Config(remedies bool, seed uint64, fault Fault) Config {
	return Config{Workers: fl.Workers, Remedies: remedies, Seed: seed, Tick: max(500*time.Millisecond, fl.Usual/10),
		Fate: func(w *World, j *entropy.Job, worker entropy.WorkerID) Fate {
			f := Fate{Takes: time.Duration(float64(fl.Usual) * math.Exp(0.02*w.Rand.NormFloat64()))}
			if fault != nil {
				fault(w, j, worker, &f)
			}
			return f
		}}
}

// Failing returns a fault that makes the given fraction of attempts on the bad worker fail immediately.
func Failing(share float64) Fault {
	return func(w *World, _ *entropy.Job, worker entropy.WorkerID, f *Fate) {
		if worker == Bad && w.Rand.Float64() < share {
			*f = Fate{Fails: true}
		}
	}
}

// Slow makes the bad worker five times slower.
func Slow(_ *World, _ *entropy.Job, worker entropy.WorkerID, f *Fate) {
	if worker == Bad {
		f.Takes *= 5
	}
}

// HangFor is how long a hung attempt runs before it times out, as a multiple of the usual job duration.
const HangFor = 30

// Hanging makes one attempt in a hundred hang.
func Hanging(w *World, _ *entropy.Job, _ entropy.WorkerID, f *Fate) {
	if w.Rand.Float64() < 0.01 {
		f.Takes, f.Hangs = HangFor*f.Takes, true
	}
}

// BrokenJobs makes jobs fail immediately on every worker. The broken members vary from array to array: all of them, the
// second half, a random fifth, or every third one.
func BrokenJobs(_ *World, j *entropy.Job, _ entropy.WorkerID, f *Fate) {
	index := j.Spec.Array.Index
	if [...]bool{true, index >= Members/2, hash(j.ID)%5 == 0, index%3 == 0}[hash(j.Spec.Array.Of)%4] {
		*f = Fate{Fails: true}
	}
}

// UnequalJobs spreads the durations log-normally: the longest tenth takes 13 times as long as the shortest, or more.
func UnequalJobs(w *World, _ *entropy.Job, _ entropy.WorkerID, f *Fate) {
	f.Takes = time.Duration(float64(f.Takes) * math.Exp(w.Rand.NormFloat64()-0.5))
}

// FlakyJobs makes one attempt in ten fail, on any worker.
func FlakyJobs(w *World, _ *entropy.Job, _ entropy.WorkerID, f *Fate) {
	if w.Rand.Float64() < 0.1 {
		f.Takes, f.Fails = time.Duration(w.Rand.Float64()*float64(f.Takes)), true
	}
}

// Until wraps a fault so that it stops applying once *repaired is true.
func Until(repaired *bool, fault Fault) Fault {
	return func(w *World, j *entropy.Job, worker entropy.WorkerID, f *Fate) {
		if !*repaired {
			fault(w, j, worker, f)
		}
	}
}

func hash(id entropy.JobID) uint32 {
	h := fnv.New32a()
	h.Write([]byte(id))
	return h.Sum32() >> 8
}

// Named returns the first alarm of the given kind (such as entropy.ChannelSlow) about the faulty worker, or nil if
// there is none.
func (w *World) Named(channel string) *Alarm {
	for i := range w.Alarms {
		if a := &w.Alarms[i]; a.Channel == channel && a.Entity == core.Entity(core.KindWorker, string(Bad)) {
			return a
		}
	}
	return nil
}

// Count returns the number of alarms of the given kind, such as entropy.ChannelSlow.
func (w *World) Count(channel string) (n int) {
	for _, a := range w.Alarms {
		if a.Channel == channel {
			n++
		}
	}
	return n
}

// RunFor runs one batch after another for at least d, and returns the number of batches.
func (w *World) RunFor(spec entropy.JobSpec, d time.Duration) (batches int) {
	for end := w.Elapsed() + d; w.Elapsed() < end; batches++ {
		w.Batch(spec, Members)
	}
	return batches
}
