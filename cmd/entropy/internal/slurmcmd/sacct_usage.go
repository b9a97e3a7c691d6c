package slurmcmd

import (
	"fmt"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/accounting"
)

// used returns the resource usage of the displayed attempt: the latest measurement while it runs, and the totals once
// it has ended.
func (r *record) used() jobs.Sample {
	switch {
	case r.run == nil:
		return jobs.Sample{CPUTime: new(entropy.Duration)}
	case r.run.End == "" && r.Activity != nil && r.Activity.Total != nil:
		return *r.Activity.Total
	}
	return accounting.Summary(r.run)
}

// totalCPU formats the CPU time that the job used, or returns "" if it is unknown.
func totalCPU(r *record) string {
	if d := r.used().CPUTime; d != nil {
		return cpuDuration(d.D())
	}
	return ""
}

// sampledFields returns the sacct fields that come from the worker's periodic resource measurements. They appear only
// on the batch step's line, and unknown values are left out.
func sampledFields(unit string) fields[*record] {
	ofSample := func(value func(jobs.Sample) string) func(*record) string {
		return func(r *record) string {
			if !r.step {
				return ""
			}
			return value(r.used())
		}
	}
	bytes := func(n *int64) string {
		if n == nil {
			return ""
		}
		return size(*n>>10, unit)
	}
	read := ofSample(func(s jobs.Sample) string { return bytes(s.Read) })
	written := ofSample(func(s jobs.Sample) string { return bytes(s.Written) })
	return fields[*record]{
		{header: "MaxDiskRead", width: 12, value: read},
		{header: "AveDiskRead", width: 14, value: read},
		{header: "MaxDiskWrite", width: 12, value: written},
		{header: "AveDiskWrite", width: 14, value: written},
		{header: "TRESUsageInTot", width: 14, value: ofSample(func(s jobs.Sample) string {
			var parts []string
			if s.CPUTime != nil {
				parts = append(parts, "cpu="+longDuration(s.CPUTime.D()))
			}
			if s.Read != nil {
				parts = append(parts, "fs/disk="+decimal(*s.Read))
			}
			if busy := accounting.MeanBusy(s.GPUs); busy != nil {
				parts = append(parts, fmt.Sprintf("gres/gpuutil=%.0f", 100**busy*float64(len(s.GPUs))))
			}
			if s.Memory != nil {
				parts = append(parts, "mem="+bytes(s.Memory))
			}
			return strings.Join(parts, ",")
		})},
	}
}

// peakRSS returns the highest memory peak among an attempt's hosts in bytes, or 0 if it is unknown.
func peakRSS(t *entropy.Attempt) int64 {
	peak := t.Usage.MaxRSS
	for _, host := range t.PerHost() {
		if host.Usage == nil {
			return 0
		}
		if memory := accounting.Summary(&host).Memory; memory != nil {
			peak = max(peak, *memory)
		}
	}
	return peak
}
