package jobcmd

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/analysis/accounting"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const unknown = "unknown"

func noticesOf(j *entropy.Job) []jobs.JobNotice {
	if j.Activity == nil {
		return nil
	}
	return j.Activity.Notices
}

// usageFacts calls add with the resource usage of the job's most recently started attempt, alongside the amounts that
// the job requested.
func usageFacts(j *entropy.Job, add func(label, value string)) {
	var t *entropy.Attempt
	for i := range j.Attempts {
		if j.Attempts[i].StartedAt != nil {
			t = &j.Attempts[i]
		}
	}
	if t == nil {
		return
	}
	s, running := accounting.Summary(t), t.End == ""
	memory, mean, peak := peakMemory(t, s.Memory), " on average", "peak "
	if running && j.Activity != nil && j.Activity.Total != nil {
		s = *j.Activity.Total
		memory, mean, peak = sizeOrUnknown(s.Memory), "", ""
	}
	cpu := unknown
	if s.CPUTime != nil && s.CPUs != nil {
		cpu = fmt.Sprintf("%.2f cores%s, %s in total", *s.CPUs, mean, s.CPUTime.D().Round(time.Millisecond))
		if j.Spec.Image != "" && !running {
			cpu += " until the last sample"
		}
	}
	if n := requested(t, entropy.ResourceCPU); n > 0 {
		cpu += fmt.Sprintf("; %g requested", n)
	}
	if n := requested(t, jobs.ResourceMemory); n > 0 {
		memory += "; " + human.Size(int64(n)) + " requested"
	}
	add("CPU", cpu)
	add("Memory", memory)
	if s.Output != nil {
		add("I/O", fmt.Sprintf("read %s, written %s, output %s", sizeOrUnknown(s.Read), sizeOrUnknown(s.Written), sizeOrUnknown(s.Output)))
	}
	for rank, host := range t.PerHost() {
		own, where := s, ""
		if len(t.Members) > 0 {
			if own, where = accounting.Summary(&host), " on "+string(host.WorkerID); host.End == "" && j.Activity != nil && rank < len(j.Activity.Members) {
				own = j.Activity.Members[rank]
			}
			add("Use"+where, fmt.Sprintf("CPU %s, memory %s", percentOrUnknown(own.CPUs), sizeOrUnknown(own.Memory)))
		}
		for _, g := range own.GPUs {
			add(fmt.Sprintf("GPU %d%s", g.Index, where), fmt.Sprintf("utilization%s %s, %smemory %s", mean, percentOrUnknown(g.Busy), peak, sizeOrUnknown(g.Memory)))
		}
	}
}

func requested(t *entropy.Attempt, resource string) float64 {
	var sum entropy.Amount
	for _, host := range t.PerHost() {
		sum += host.Resources[resource]
	}
	return accounting.Units(sum)
}

func peakMemory(t *entropy.Attempt, sampled *int64) string {
	switch u := t.Usage; {
	case sampled != nil:
		return "peak " + human.Size(*sampled)
	case u == nil || len(t.Members) > 0:
	case u.MaxMemory > 0:
		return "peak " + human.Size(u.MaxMemory) + " (all processes, including page cache)"
	case u.MaxRSS > 0:
		return "peak " + human.Size(u.MaxRSS) + " (largest process)"
	}
	return unknown
}

func sizeOrUnknown(n *int64) string {
	if n == nil {
		return unknown
	}
	return human.Size(*n)
}

func percentOrUnknown(share *float64) string {
	if share == nil {
		return unknown
	}
	return fmt.Sprintf("%.0f%%", 100**share)
}

// CurrentUse returns the CPU, memory and GPU use of a running job for a narrow table. An unknown figure is "?".
func CurrentUse(j *entropy.Job) (cpu, memory, gpu string) {
	s := new(jobs.Sample)
	if j.Activity != nil && j.Activity.Total != nil {
		s = j.Activity.Total
	}
	short := func(text string) string { return strings.Replace(text, unknown, "?", 1) }
	if gpu = "-"; slices.ContainsFunc(j.Attempts, func(t entropy.Attempt) bool { return len(t.GPUs) > 0 }) {
		gpu = short(percentOrUnknown(accounting.MeanBusy(s.GPUs)))
	}
	return short(percentOrUnknown(s.CPUs)), short(sizeOrUnknown(s.Memory)), gpu
}

// ranFor returns a remark with an attempt's actual run time if that differs clearly from the time between its recorded
// start and end, as it can after an outage. Otherwise it returns "".
func ranFor(t *entropy.Attempt) string {
	if t == nil || t.StartedAt == nil || t.EndedAt == nil {
		return ""
	}
	recorded := t.EndedAt.Sub(*t.StartedAt)
	if ran := accounting.Ran(t, *t.EndedAt); (recorded - ran).Abs().Seconds() >= 10 {
		return " (its last attempt ran for " + cli.Span(ran) + ")"
	}
	return ""
}
