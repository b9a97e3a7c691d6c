package study

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Result is the outcome of one job. Times are relative to the start of the workload.
type Result struct {
	Submitted time.Duration // Job.Submit, or later if it waited for a dependency
	Start     time.Duration // start of the first attempt
	Last      time.Duration // start of the last attempt
	End       time.Duration
	Attempts  int // number of attempts started
	Worker    int // worker of the last attempt, numbered from 1
	State     entropy.State
	Lost      time.Duration // run time that was thrown away

	saved  time.Duration // run time up to its last checkpoint
	struck time.Duration // when an outage killed it; reset when it runs again
}

// wait is how long it was queued before its first attempt.
func (r *Result) wait() time.Duration { return r.Start - r.Submitted }

// Summary holds the aggregate results of a workload.
type Summary struct {
	Policy       string
	Jobs         int
	Succeeded    int
	Never        int // jobs that ask for more than any worker has
	Attempts     int
	Preemptions  int
	MeanWait     time.Duration // from submission to the first start, of the jobs that started
	MedianWait   time.Duration
	P95Wait      time.Duration
	MaxWait      time.Duration
	MeanSlowdown float64 // bounded, see [slowdownBound]; of the jobs that succeeded
	P95Slowdown  float64
	Fairness     float64       // Jain's index of the tenants' mean slowdowns; 1 means that all are equal
	Makespan     time.Duration // from the first submission to the last end

	// Utilization and GPUUtilization are fractions of the fleet's capacity over the makespan, excluding lost work.
	// Utilization measures CPUs if any job requests them, and otherwise slots.
	Utilization    float64
	GPUUtilization float64
	Wasted         float64 // fraction of capacity spent on lost work and checkpoints
	Available      float64 // fraction of capacity that was up

	Struck       int           // attempts killed by outages
	MeanRecovery time.Duration // time from the outage until the job runs again
	P95Recovery  time.Duration
	Savings      []Saving      // how much of the work lost to outages checkpoints would have saved
	LostTime     time.Duration // total lost run time

	Decisions int           // times that a worker was offered the queue
	Deciding  time.Duration // real time in those decisions
	Took      time.Duration // real time for the whole run
	Memory    uint64        // bytes obtained from the system
	Series    []Sample      // the fleet's state over time

	Notice time.Duration // for a real cluster: mean time to detect a loss

	recoveries, strikes []time.Duration
}

// Saving estimates the benefit of checkpoints. Of is the run time that was lost, and Saved is the part of it that
// checkpoints at the interval Every would have preserved.
type Saving struct{ Every, Saved, Of time.Duration }

// Sample is the fleet's state at one time.
type Sample struct {
	At     time.Duration
	Queued int
	Used   float64 // share of the CPUs, or slots
	GPUs   float64
	Up     float64
}

// slowdownBound keeps short jobs from dominating the slowdown metric. A job's slowdown is max(1, response / max(run, 10
// s)), where response is the time from submission to success, including any retries. This is the bounded slowdown of
// Feitelson and Rudolph, "Metrics and Benchmarking for Parallel Job Scheduling" (JSSPP 1998).
const slowdownBound = 10 * time.Second

func slowdown(j *Job, r *Result) float64 {
	return max(1, float64(r.End-r.Submitted)/float64(max(j.Runtime, slowdownBound)))
}

// summarize computes the aggregates from the per-job results.
func (s *Summary) summarize(jobs Workload, results []Result) {
	waits, slow := make([]time.Duration, 0, len(jobs)), make([]float64, 0, len(jobs))
	type mean struct{ sum, n float64 }
	tenants := map[string]*mean{}
	var last time.Duration
	var sum, total float64
	for i := range jobs {
		j, r := &jobs[i], &results[i]
		last = max(last, r.End)
		s.Attempts += r.Attempts
		s.LostTime += r.Lost
		if r.Attempts == 0 {
			continue
		}
		waits = append(waits, r.wait())
		sum += r.wait().Seconds()
		if r.State != entropy.Succeeded {
			continue
		}
		s.Succeeded++
		x := slowdown(j, r)
		slow = append(slow, x)
		total += x
		t := tenants[j.Tenant]
		if t == nil {
			t = new(mean)
			tenants[j.Tenant] = t
		}
		t.sum, t.n = t.sum+x, t.n+1
	}
	if s.Jobs = len(jobs); s.Jobs > 0 {
		s.Makespan = max(last-jobs[0].Submit, 0)
	}
	if len(waits) > 0 {
		slices.Sort(waits)
		s.MeanWait = time.Duration(sum / float64(len(waits)) * float64(time.Second))
		s.MedianWait, s.P95Wait, s.MaxWait = quantile(waits, .5), quantile(waits, .95), waits[len(waits)-1]
	}
	if len(slow) > 0 {
		slices.Sort(slow)
		s.MeanSlowdown, s.P95Slowdown = total/float64(len(slow)), quantile(slow, .95)
		var all, squares float64
		for _, t := range tenants {
			x := t.sum / t.n
			all, squares = all+x, squares+x*x
		}
		s.Fairness = all * all / (float64(len(tenants)) * squares)
	}
	s.recover()
}

// recover computes the recovery times and checkpoint savings for attempts killed by outages.
func (s *Summary) recover() {
	if len(s.recoveries) > 0 {
		slices.Sort(s.recoveries)
		var sum time.Duration
		for _, d := range s.recoveries {
			sum += d
		}
		s.MeanRecovery, s.P95Recovery = sum/time.Duration(len(s.recoveries)), quantile(s.recoveries, .95)
	}
	var all time.Duration
	for _, ran := range s.strikes {
		all += ran
	}
	if all == 0 {
		return
	}
	for _, every := range []time.Duration{time.Minute, 5 * time.Minute, 15 * time.Minute, time.Hour, 4 * time.Hour} {
		v := Saving{Every: every, Of: all}
		for _, ran := range s.strikes {
			v.Saved += ran.Truncate(every)
		}
		s.Savings = append(s.Savings, v)
	}
}

// quantile returns the q-quantile of the sorted values, by the nearest-rank method.
func quantile[T any](sorted []T, q float64) T {
	i := int(q*float64(len(sorted))+.999999) - 1
	return sorted[min(max(i, 0), len(sorted)-1)]
}

// String returns the summary, one figure a line.
func (s *Summary) String() string {
	var b strings.Builder
	line := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "%-22s "+format+"\n", append([]any{name}, args...)...)
	}
	round := func(d time.Duration) time.Duration { return d.Round(time.Millisecond) }
	line("policy", "%s", s.Policy)
	line("jobs", "%d (%d succeeded, %d too large for any worker)", s.Jobs, s.Succeeded, s.Never)
	line("attempts", "%d (%d preemptions)", s.Attempts, s.Preemptions)
	line("wait mean", "%s", round(s.MeanWait))
	line("wait median", "%s", round(s.MedianWait))
	line("wait p95", "%s", round(s.P95Wait))
	line("wait max", "%s", round(s.MaxWait))
	line("bounded slowdown mean", "%.2f", s.MeanSlowdown)
	line("bounded slowdown p95", "%.2f", s.P95Slowdown)
	if s.Fairness > 0 && s.Fairness < .9995 {
		line("tenant fairness", "%.3f (1: equal slowdowns)", s.Fairness)
	}
	line("utilization", "%.1f %%", 100*s.Utilization)
	if s.GPUUtilization > 0 {
		line("GPU utilization", "%.1f %%", 100*s.GPUUtilization)
	}
	if s.Wasted > 0 {
		line("wasted", "%.1f %%, %s of run time", 100*s.Wasted, round(s.LostTime))
	}
	if s.Available < 1 {
		line("availability", "%.2f %%", 100*s.Available)
	}
	if s.Struck > 0 {
		line("struck by outages", "%d attempts; recovery took %s (mean), %s (p95)", s.Struck, round(s.MeanRecovery), round(s.P95Recovery))
		for _, v := range s.Savings {
			line("  a checkpoint every", "%s saves %s of %s", v.Every, round(v.Saved), round(v.Of))
		}
	}
	line("makespan", "%s", round(s.Makespan))
	line("decisions", "%d, %.0f per second, %.2f µs each", s.Decisions, float64(s.Decisions)/max(s.Deciding.Seconds(), 1e-9),
		s.Deciding.Seconds()*1e6/float64(max(s.Decisions, 1)))
	line("real time", "%s, %.0f jobs per second", round(s.Took), float64(s.Jobs)/max(s.Took.Seconds(), 1e-9))
	line("memory", "%d MiB", s.Memory>>20)
	return b.String()
}

// figure is one metric of a Summary.
type figure struct {
	name string
	of   func(s *Summary) float64
}

func seconds1(f func(s *Summary) time.Duration) func(s *Summary) float64 {
	return func(s *Summary) float64 { return f(s).Seconds() }
}

// figures lists the metrics of a study. Times are in seconds.
var figures = []figure{
	{"jobs", func(s *Summary) float64 { return float64(s.Jobs) }}, {"succeeded", func(s *Summary) float64 { return float64(s.Succeeded) }},
	{"attempts", func(s *Summary) float64 { return float64(s.Attempts) }}, {"preemptions", func(s *Summary) float64 { return float64(s.Preemptions) }},
	{"wait_mean", seconds1(func(s *Summary) time.Duration { return s.MeanWait })},
	{"wait_median", seconds1(func(s *Summary) time.Duration { return s.MedianWait })},
	{"wait_p95", seconds1(func(s *Summary) time.Duration { return s.P95Wait })}, {"wait_max", seconds1(func(s *Summary) time.Duration { return s.MaxWait })},
	{"slowdown_mean", func(s *Summary) float64 { return s.MeanSlowdown }}, {"slowdown_p95", func(s *Summary) float64 { return s.P95Slowdown }},
	{"utilization", func(s *Summary) float64 { return s.Utilization }}, {"makespan", seconds1(func(s *Summary) time.Duration { return s.Makespan })},
	{"decisions", func(s *Summary) float64 { return float64(s.Decisions) }}, {"real_seconds", seconds1(func(s *Summary) time.Duration { return s.Took })},
	{"memory_bytes", func(s *Summary) float64 { return float64(s.Memory) }},
	{"gpu_utilization", func(s *Summary) float64 { return s.GPUUtilization }}, {"wasted", func(s *Summary) float64 { return s.Wasted }},
	{"available", func(s *Summary) float64 { return s.Available }}, {"fairness", func(s *Summary) float64 { return s.Fairness }},
	{"struck", func(s *Summary) float64 { return float64(s.Struck) }}, {"recovery_mean", seconds1(func(s *Summary) time.Duration { return s.MeanRecovery })},
	{"recovery_p95", seconds1(func(s *Summary) time.Duration { return s.P95Recovery })},
	{"lost_seconds", seconds1(func(s *Summary) time.Duration { return s.LostTime })},
}

// Header returns the CSV column names for [Summary.Row].
func (Summary) Header() []string {
	names := []string{"policy"}
	for _, f := range figures {
		names = append(names, f.name)
	}
	return names
}

// Row returns the figures in the order of Header; times are seconds.
func (s *Summary) Row() []string {
	row := []string{s.Policy}
	for _, f := range figures {
		row = append(row, plain(f.of(s)))
	}
	return row
}
