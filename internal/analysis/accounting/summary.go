// Package accounting adds up the resource use of attempts: across the hosts of one job, and across the jobs of a
// period. It is pure. If a measurement is missing, a sum is either reported as unknown or says how much was measured.
package accounting

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Units converts an amount to CPUs, GPUs or bytes.
func Units(a entropy.Amount) float64 { return float64(a) / float64(entropy.Unit) }

// Summary returns what an ended attempt used on all its hosts: CPUs is the mean, and Memory the sum of the hosts' peaks.
func Summary(t *entropy.Attempt) (s jobs.Sample) {
	if len(t.Members) > 0 {
		var all []jobs.Sample
		var wall entropy.Duration
		for _, host := range t.PerHost() {
			if all = append(all, Summary(&host)); host.Usage != nil {
				wall = max(wall, host.Usage.Wall)
			}
		}
		if s = Sum(all); s.CPUTime != nil && wall > 0 { // recompute the mean, because the hosts ran for different lengths of time
			s.CPUs = new(float64(*s.CPUTime) / float64(wall))
		}
		return s
	}
	u := t.Usage
	if u != nil && u.Sampled != nil {
		if s = *u.Sampled; s.Memory != nil {
			s.Memory = new(max(*s.Memory, u.MaxRSS)) // MaxRSS catches a peak that fell between two samples
		}
	}
	if u != nil && u.UserCPU+u.SystemCPU > 0 {
		if s.CPUTime = new(u.UserCPU + u.SystemCPU); u.Wall > 0 {
			s.CPUs = new(float64(*s.CPUTime) / float64(u.Wall))
		}
	}
	if len(s.GPUs) == 0 {
		for _, share := range t.GPUs {
			s.GPUs = append(s.GPUs, jobs.GPUSample{Index: share.Index})
		}
	}
	return s
}

// Sum adds the samples of one or more hosts.
func Sum(all []jobs.Sample) jobs.Sample {
	sum := all[0]
	for _, s := range all[1:] {
		sum = jobs.Sample{CPUs: plus(sum.CPUs, s.CPUs), CPUTime: plus(sum.CPUTime, s.CPUTime), Memory: plus(sum.Memory, s.Memory),
			Read: plus(sum.Read, s.Read), Written: plus(sum.Written, s.Written), Output: plus(sum.Output, s.Output), GPUs: slices.Concat(sum.GPUs, s.GPUs)}
	}
	return sum
}

func plus[N ~int64 | ~float64](a, b *N) *N {
	if a == nil || b == nil {
		return nil
	}
	return new(*a + *b)
}

// MeanBusy returns the mean utilization of GPUs, or nil if there are none or one is unknown.
func MeanBusy(gpus []jobs.GPUSample) *float64 {
	sum := new(0.0)
	for _, g := range gpus {
		sum = plus(sum, g.Busy)
	}
	if sum == nil || len(gpus) == 0 {
		return nil
	}
	return new(*sum / float64(len(gpus)))
}

// MeasuredGPUs sums an attempt's GPU shares, counting only those that have a utilization sample. It returns the plain
// sum and the sum weighted by utilization, both in GPUs.
func MeasuredGPUs(shares []jobs.GPUShare, samples []jobs.GPUSample) (measured, busy float64) {
	for _, share := range shares {
		if i := slices.IndexFunc(samples, func(g jobs.GPUSample) bool { return g.Index == share.Index && g.Busy != nil }); i >= 0 {
			measured += Units(share.Amount)
			busy += Units(share.Amount) * min(max(*samples[i].Busy, 0), 1)
		}
	}
	return measured, busy
}
