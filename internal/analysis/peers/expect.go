package peers

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// LeastRunsExpected is the number of earlier runs needed for an 80% prediction interval: the next run lies between the
// shortest and the longest of nine with that probability.
const LeastRunsExpected = 9

// Forecast holds the data for estimating the duration of one job or array. It shares no memory with the monitor.
type Forecast struct {
	runs    []time.Duration // sorted
	elapsed []time.Duration // the time so far of each running attempt
	waiting int             // members that have not started
}

// Forecast returns the data for estimating the duration of an unfinished job or array.
func (m *Monitor) Forecast(j *entropy.Job, now time.Time) Forecast {
	f := Forecast{runs: m.works.recall(keyOf(j)).durations(arrayOf(j), LeastRunsExpected)}
	if len(f.runs) < LeastRunsExpected {
		return Forecast{}
	}
	if j.Array == nil {
		if a := m.running[j.ID]; a != nil {
			f.elapsed = append(f.elapsed, now.Sub(a.started))
			f.allowFor(m.works.get(a.key), a.worker)
		}
		return f
	}
	for _, a := range m.members(j.ID) {
		f.elapsed = append(f.elapsed, now.Sub(a.started))
	}
	for state, n := range j.Array.States {
		if !state.Terminal() {
			f.waiting += int(n)
		}
	}
	slots := min(cmp.Or(m.grantedSlots(j, now), f.waiting), f.waiting)
	for range min(int(j.Array.States[entropy.Assigned]), slots-len(f.elapsed)) {
		f.elapsed = append(f.elapsed, 0)
	}
	if f.waiting = max(0, f.waiting-len(f.elapsed)); j.Array.Held > 0 {
		f.elapsed = nil
	}
	slices.Sort(f.elapsed)
	return f
}

// allowFor scales up the earlier durations if the given worker has always been much slower than usual.
func (f *Forecast) allowFor(w *work, worker entropy.WorkerID) {
	p, usual := w.paces[worker], f.runs[len(f.runs)/2]
	if p == nil || p.runs < leastPeers || p.shortest < slowFactor*usual {
		return
	}
	for i, d := range f.runs {
		if d < p.shortest {
			f.runs[i] = time.Duration(float64(d) * float64(p.median()) / float64(usual))
		}
	}
	slices.Sort(f.runs)
}

// grantedSlots returns the total number of worker slots in the array's recent grants. A grant assigns a batch of jobs
// to a worker, where they take turns on a fixed number of slots. Without grants, the result is 0, and each assigned
// member has a slot of its own.
func (m *Monitor) grantedSlots(array *entropy.Job, now time.Time) (slots int) {
	if t := m.tenants[array.TenantName()]; t != nil {
		for _, s := range t.seats {
			if j := s.granted; j != nil && arrayOf(j) == array.ID && now.Sub(j.Lease.GrantedAt) < j.AckTimeout() {
				slots += j.Lease.Grant.Slots
			}
		}
	}
	return slots
}

// Range returns the 80% prediction interval of the next duration, given at least [LeastRunsExpected] sorted earlier
// ones. The next of n exchangeable values lies below the k-th with probability k/(n+1).
func Range(sorted []time.Duration) (low, high time.Duration) {
	at := func(p float64) time.Duration {
		rank := min(max(p*float64(len(sorted)+1)-1, 0), float64(len(sorted)-1))
		i := min(int(rank), len(sorted)-2)
		return sorted[i] + time.Duration((rank-float64(i))*float64(sorted[i+1]-sorted[i]))
	}
	return at(0.1), at(0.9)
}

// Expected returns the estimate, or nil with too little history.
func (f *Forecast) Expected(now time.Time) *jobs.Expected {
	if len(f.runs) == 0 {
		return nil
	}
	low, high := Range(f.runs)
	x := &jobs.Expected{Low: entropy.Duration(low.Round(time.Millisecond)),
		Median: entropy.Duration(f.runs[len(f.runs)/2]), High: entropy.Duration(high.Round(time.Millisecond)), Runs: len(f.runs)}
	longest := f.runs[len(f.runs)-1]
	if n := len(f.elapsed); n == 0 || f.elapsed[n-1] > 2*longest+time.Second || f.waiting == 0 && f.elapsed[0] > longest+time.Second {
		return x
	}
	low, high = Range(f.remaining())
	from, to := now.Add(low).UTC().Truncate(time.Second), now.Add(high).UTC().Truncate(time.Second).Add(time.Second)
	x.EndFrom, x.EndTo = &from, &to
	return x
}

// remaining returns a sorted sample of at least two equally likely values for the remaining time.
func (f *Forecast) remaining() (ends []time.Duration) {
	if f.waiting == 0 && len(f.elapsed) == 1 {
		for _, d := range f.runs {
			if d >= f.elapsed[0] {
				ends = append(ends, d-f.elapsed[0])
			}
		}
		for len(ends) < 2 {
			ends = slices.Insert(ends, 0, 0)
		}
		return ends
	}
	random := splitMix(1)
	for range replays {
		ends = append(ends, f.replay(&random))
	}
	slices.Sort(ends)
	return ends
}

const (
	replays = 199
	// A replay simulates at most maxSlots slots, and the last lastRounds jobs of each. Earlier jobs take the mean duration.
	maxSlots   = 32
	lastRounds = 8
)

// replay simulates the remaining jobs once, on the slots now in use, and returns how long they take. It draws
// durations from a bootstrap resample of the earlier runs, to reflect the uncertainty of a small sample.
func (f *Forecast) replay(random *splitMix) time.Duration {
	pool := slices.Clip(f.runs)
	free := make([]time.Duration, min(len(f.elapsed), maxSlots))
	for i := range free {
		elapsed := f.elapsed[i*len(f.elapsed)/len(free)]
		if shorter, _ := slices.BinarySearch(f.runs, elapsed); shorter < len(f.runs) {
			free[i] = f.runs[shorter+random.below(len(f.runs)-shorter)] - elapsed
		}
		if len(f.runs) < MaxRuns && elapsed > 0 { // short runs end first, so the finished runs alone would underestimate the duration
			pool = append(pool, elapsed+free[i])
		}
	}
	runs, mean := make([]time.Duration, len(f.runs)), 0.0
	for i := range runs {
		runs[i] = pool[random.below(len(pool))]
		mean += float64(runs[i]) / float64(len(runs))
	}
	waiting := (f.waiting*len(free) + len(f.elapsed) - 1) / len(f.elapsed)
	rounds := max(0, waiting/len(free)-lastRounds)
	for range waiting - rounds*len(free) {
		free[slices.Index(free, slices.Min(free))] += runs[random.below(len(runs))]
	}
	const century = 100 * 365 * 24 * float64(time.Hour)
	// The jobs that were not simulated count with the mean duration, but their total should vary too. Draw a second
	// sample, and scale the difference between the two means to the number of those jobs.
	other := 0.0
	for range runs {
		other += float64(runs[random.below(len(runs))]) / float64(len(runs))
	}
	skipped := float64(rounds)*mean + (other-mean)*math.Sqrt(float64(rounds*len(runs))/float64(len(f.elapsed)))
	return slices.Max(free) + time.Duration(min(max(skipped, 0), century))
}

// splitMix is the SplitMix64 generator. Its fixed seed keeps an estimate steady between calls.
type splitMix uint64

func (s *splitMix) below(n int) int {
	*s += 0x9e3779b97f4a7c15
	z := uint64(*s)
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return int((z ^ z>>31) % uint64(n))
}
