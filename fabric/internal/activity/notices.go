package activity

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/accounting"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// The values of jobs.JobNotice.Kind.
const (
	kindStuck   = "stuck"
	kindQuiet   = "quiet"
	kindIdleGPU = "idle_gpu"
	kindSizing  = "sizing"
)

// limits holds how long a job may be inactive, or leave a GPU idle, before a warning is shown for it. The values come
// from the policy or its defaults.
type limits struct{ quiet, idleGPU time.Duration }

func limitsOf(p *entropy.Policy) limits {
	return limits{cmp.Or(p.QuietAfter.D(), 15*time.Minute), cmp.Or(p.IdleGPUAfter.D(), 30*time.Minute)}
}

// judge returns the warnings that apply to a running job: that it is stuck, shows no activity, or leaves a GPU idle.
// The "stuck" argument is the reason to think that it is stuck, or "".
func (r *run) judge(l limits, stuck string, now time.Time) (all []jobs.JobNotice) {
	if r.job.CancelRequested || r.job.PreemptRequested {
		return nil
	}
	if stuck != "" {
		all = append(all, jobs.JobNotice{Kind: kindStuck, Text: "it seems stuck: " + stuck})
	}
	subject, waits := "it", r.job.Spec.Actor || r.job.Spec.Console != nil && r.job.Spec.Console.TTY
	if slices.ContainsFunc(r.members, func(m member) bool { return m.phase == jobs.PhaseSetup }) {
		subject, waits = "its setup", false
	}
	if quiet := r.quiet(now); quiet != nil && quiet.D() >= l.quiet && !waits {
		all = append(all, jobs.JobNotice{Kind: kindQuiet,
			Text: fmt.Sprintf("%s has been quiet for %s: no output or progress, and almost no CPU or I/O; it may be waiting or hung", subject, rounded(*quiet))})
	}
	if text := r.idleGPUs(l.idleGPU, now); text != "" {
		all = append(all, jobs.JobNotice{Kind: kindIdleGPU, Text: text})
	}
	return all
}

func (r *run) idleGPUs(limit time.Duration, now time.Time) string {
	var names []string
	shortest := entropy.Duration(math.MaxInt64)
	for rank, s := range r.samples(now) {
		for _, g := range s.GPUs {
			if g.Busy != nil && g.Idle.D() >= limit {
				worker := r.job.Holder(jobs.MemberAssignment(r.job.Lease.AssignmentID, rank))
				names, shortest = append(names, fmt.Sprintf("GPU %d of %s", g.Index, worker)), min(shortest, g.Idle)
			}
		}
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("it has left %s idle for %s", human.Some(names, 4), rounded(shortest))
}

func rounded(d entropy.Duration) time.Duration { return d.D().Round(time.Second) }

const (
	// leastSized is the minimum run time for comparing an attempt's resource usage with its request.
	leastSized = time.Minute
	// farBelow and farAbove are ratios of usage to request. A job outside this range gets a sizing hint.
	farBelow = 0.25
	farAbove = 2
)

// sizing returns hints for a successful attempt whose resource usage is far from its request. Requests are per host, so
// the busiest host counts.
func sizing(t *entropy.Attempt) (all []jobs.JobNotice) {
	if t.Usage == nil || (t.Usage.Wall-t.Usage.Setup).D() < leastSized {
		return nil
	}
	hint := func(format string, args ...any) {
		all = append(all, jobs.JobNotice{Kind: kindSizing, Text: fmt.Sprintf(format, args...)})
	}
	var cpus float64
	for _, host := range t.PerHost() {
		s := accounting.Summary(&host)
		if s.CPUs == nil || s.Memory == nil {
			return nil
		}
		cpus = max(cpus, *s.CPUs)
	}
	if asked := accounting.Units(t.Resources[entropy.ResourceCPU]); asked > 1 && cpus <= farBelow*asked || cpus >= farAbove*max(1, asked) {
		hint("it used %.1f CPUs on average and requested %g; consider --cpus %.0f", cpus, asked, max(1, math.Ceil(cpus-0.05)))
	}
	if text := memoryHint(t); text != "" {
		hint("%s", text)
	}
	if busy := accounting.MeanBusy(accounting.Summary(t).GPUs); busy != nil && *busy <= farBelow {
		hint("its GPUs were busy %.0f%% of the time; fewer GPUs, or a share of one, may be enough", 100**busy)
	}
	return all
}

// memoryHint suggests a better --mem value for an attempt, or returns "". All of the attempt's hosts must have memory
// samples. Samples can miss short peaks, so a specific smaller value is suggested only if the exact peak is known from
// the job's cgroup. That peak is what --mem limits.
func memoryHint(t *entropy.Attempt) string {
	var sampled, peak int64
	exact := true
	for _, host := range t.PerHost() {
		memory := *accounting.Summary(&host).Memory
		sampled, peak = max(sampled, memory), max(peak, memory, host.Usage.MaxMemory)
		exact = exact && host.Usage.MaxMemory >= memory
	}
	asked := accounting.Units(t.Resources[jobs.ResourceMemory])
	advise := func(bound string, used int64) string {
		return fmt.Sprintf("it used %s %s of memory and requested %s; consider --mem %.0f00M",
			bound, human.Size(used), human.Size(int64(asked)), math.Ceil(1.5*float64(used)/1e8))
	}
	switch {
	case asked > 0 && float64(sampled) >= farAbove*asked:
		return advise("at least", sampled) + " or more"
	case asked < 1e9 || float64(peak) > farBelow*asked:
		return ""
	case exact:
		return advise("at most", peak)
	}
	return fmt.Sprintf("it requested %s of memory and was seen to use %s; less may be enough, but samples miss short peaks and files in /dev/shm",
		human.Size(int64(asked)), human.Size(peak))
}
