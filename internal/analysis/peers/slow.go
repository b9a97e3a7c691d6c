package peers

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/brake"
)

// timing is a successful run, as evidence about its worker's speed.
type timing struct {
	work *work
	sample
	job entropy.JobID
	id  brake.ID // identifies the run's group of similar jobs
}

const (
	maxTimings = 32
	// An alarm requires leastSlowRuns consecutive runs, each at least slowFactor times the peers' median and at least
	// leastExcess longer than it.
	leastSlowRuns = 4
	slowFactor    = 2
	leastExcess   = 250 * time.Millisecond
	// margin is the factor within which two durations count as alike.
	margin     = 1.5
	leastPeers = 3
	// slowPause sets how long a slow worker waits for its first trial job, as a multiple of the duration of its jobs.
	// This limits the share of time lost to slow trial jobs.
	slowPause = 20
)

// timed records the duration of a run.
func (m *Monitor) timed(s *seat, x timing, now time.Time) {
	if s.slow != nil || m.restriction(s, jobs.RestrictSlow) != nil {
		m.retimed(s, &x, now)
		return
	}
	if q := x.work.lowerQuartile(); x.took < slowFactor*q || x.took < q+leastExcess {
		if len(x.work.samples) > leastPeers {
			s.timings = slices.DeleteFunc(s.timings, func(o timing) bool { return o.work == x.work })
		}
		return
	}
	if s.timings = append(s.timings, x); len(s.timings) > maxTimings {
		s.timings = s.timings[1:]
	}
	if len(s.timings) >= leastSlowRuns {
		if s.slow = s.slowAlarm(x.work); s.slow != nil {
			s.timings, s.slowAt, m.brakes = nil, []brake.ID{x.id}, nil
			m.raise(s.slow, now)
		}
	}
}

// retimed evaluates a run on a worker that is known to be slow. The run can show that the worker has recovered only if
// the worker was slow at that kind of job.
func (m *Monitor) retimed(s *seat, x *timing, now time.Time) {
	peers := s.peerDurations(x, 0)
	if len(peers) < leastPeers {
		return
	}
	ratio := float64(x.took) / float64(peers[len(peers)/2])
	known := len(s.slowAt) == 0 || slices.Contains(s.slowAt, x.id)
	switch r := m.restriction(s, jobs.RestrictSlow); {
	case !known && ratio >= slowFactor && x.took >= peers[len(peers)/2]+leastExcess:
		s.slowAt, m.brakes = append(s.slowAt[max(0, len(s.slowAt)-maxSpared+1):], x.id), nil
	case !known:
	case ratio < margin && len(s.slowAt) > 1:
		s.slowAt, m.brakes = slices.DeleteFunc(s.slowAt, func(id brake.ID) bool { return id == x.id }), nil
	case r != nil && ratio < margin:
		m.passed(s, *r, now)
	case r != nil && (r.Probation < r.Trials || now.After(r.Until.Add(-r.Pause.D()/2))): // still slow: count it as a failed trial
		next := *r
		next.Slowdown, next.Takes = round(math.Sqrt(r.Slowdown*ratio)), entropy.Duration(x.took)
		m.relapsed(s, next, longestSlowPause, now)
	case r != nil:
	case ratio < margin:
		if s.timings = append(s.timings, *x); len(s.timings) >= jobs.ProbationJobs {
			m.forgive(s, jobs.RestrictSlow, endedNormal, "its recent jobs took a normal time", now)
		}
	default:
		if s.timings = nil; now.Sub(s.slow.raised) >= repeatInterval {
			m.raise(s.slow, now)
		}
	}
}

// peerDurations returns the sorted durations of runs similar to x on the other workers that are not known to be slow.
// It includes only runs that ended after the given time. An array's members are compared with each other.
func (s *seat) peerDurations(x *timing, since int64) (all []time.Duration) {
	var others []time.Duration
	for i := range x.work.samples {
		o := &x.work.samples[i]
		switch p := s.tenant.seats[o.worker]; {
		case o.worker == s.worker || o.end() < since || p != nil && p.slow != nil || implausible(o.took, x.took):
		case o.array == x.array:
			all = append(all, o.took)
		default:
			others = append(others, o.took)
		}
	}
	if len(all) < leastPeers {
		all = append(all, others...)
	}
	slices.Sort(all)
	return all
}

// slowAlarm tests whether a worker's newest runs of a job group are longer than its peers' runs by more than chance explains.
// Suppose that the peers have n runs, and that at most a fraction q of them is about as long as any of the worker's k runs.
// The probability of that is the product of (qn+i)/(n+i) for i from 1 to k, with i counted separately for each array.
//
// Runs that all overlapped in time are not enough, because neighbors in an array are often alike and start together. The
// significance threshold shrinks as the tenant runs more jobs, so that the total probability of a false alarm stays small.
func (s *seat) slowAlarm(w *work) *alarm {
	timings := slices.DeleteFunc(slices.Clone(s.timings), func(x timing) bool { return x.work != w })
	limit := max(1e-11, 0.05/(s.tenant.successes*s.tenant.successes))
	var ratios []float64
	var peers [][2]int // for each run: its number of peer runs, and its ordinal among this worker's runs in the same array
	ordinals := make(map[entropy.JobID]int)
	share, firstEnd, lastStart := 0.0, int64(math.MaxInt64), int64(0)
	for i := range slices.Backward(timings) {
		x := &timings[i]
		all := s.peerDurations(x, 0)
		if len(all) < leastPeers || float64(x.took) < slowFactor*max(1, s.adopted.Slowdown)*float64(all[len(all)/2]) {
			return nil
		}
		shorter, _ := slices.BinarySearch(all, time.Duration(float64(x.took)/margin))
		share = max(share, 1-float64(shorter)/float64(len(all)))
		id := x.array
		ordinals[id]++
		ratios, peers = append(ratios, float64(x.took)/float64(all[len(all)/2])), append(peers, [2]int{len(all), ordinals[id]})
		firstEnd, lastStart = min(firstEnd, x.end()), max(lastStart, x.start)
		p := 1.0
		for _, n := range peers {
			p *= (share*float64(n[0]) + float64(n[1])) / float64(n[0]+n[1])
		}
		if len(ratios) < leastSlowRuns || firstEnd > lastStart || p > limit {
			continue
		}
		newest := &timings[len(timings)-1]
		if recent := s.peerDurations(newest, x.start); len(recent) < leastPeers || newest.took < slowFactor*recent[len(recent)/2] {
			continue // recent runs elsewhere do not confirm it: the jobs themselves may be slower now
		}
		slices.Sort(ratios)
		return s.newSlowAlarm(timings[i:], round(ratios[len(ratios)/2]), p, limit)
	}
	return nil
}

func (s *seat) newSlowAlarm(runs []timing, slowdown, p, limit float64) *alarm {
	a := &alarm{Channel: entropy.ChannelSlow, Tenant: s.tenant.name, Worker: s.worker,
		from: time.Unix(0, runs[0].start), p: p, limit: limit, n: len(runs)}
	a.Why = fmt.Sprintf("its last %d jobs took %.1f times as long as the same work on other workers", len(runs), slowdown)
	for i := range runs[:min(len(runs), maxExamples)] {
		a.examples = append(a.examples, "job/"+string(runs[i].job))
	}
	takes := runs[len(runs)-1].took
	a.remedy = entropy.Restriction{Kind: jobs.RestrictSlow, Tenant: a.Tenant, Reason: a.Why, Trials: jobs.ProbationJobs, Slowdown: slowdown,
		Takes: entropy.Duration(takes), Pause: entropy.Duration(min(max(slowPause*takes, firstPause), longestSlowPause).Round(time.Second))}
	return a
}

func round(x float64) float64 { return math.Round(10*x) / 10 }
