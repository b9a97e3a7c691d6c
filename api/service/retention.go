package service

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Retention says how long what has ended is kept. The zero value keeps everything.
type Retention struct {
	// Rules apply to jobs. The first that matches a job applies, together with the other matching
	// rules that are as specific: the one that keeps longer wins. A job that matches none stays.
	Rules []RetentionRule `json:"rules,omitempty"`
	// Actions is how long ended actions are kept; 0: for good.
	Actions core.Duration `json:"actions,omitzero"`
	// Pinned are jobs and arrays that stay, whatever the rules say, with all that they have.
	Pinned []core.JobID `json:"pinned,omitempty"`
	// NoArchive lets old events go without writing them into the archive first.
	NoArchive bool `json:"no_archive,omitempty"`
}

// RetentionRule says how long the ended jobs that fit it are kept.
type RetentionRule struct {
	Queue  string            `json:"queue,omitempty"`  // "" means any
	Labels map[string]string `json:"labels,omitempty"` // a job has to have all of them

	Jobs     core.Duration `json:"jobs,omitzero"`       // a job goes so long after its end, with all that it has; 0: never for its age
	MaxJobs  int           `json:"max_jobs,omitempty"`  // beyond so many, those go that were accepted first; 0: no limit
	MaxBytes jobs.Amount   `json:"max_bytes,omitempty"` // of their files and output, likewise
	Output   core.Duration `json:"output,omitzero"`     // what a job has written to its output goes so long after its end; 0: with the job
	Files    core.Duration `json:"files,omitzero"`      // likewise its artifacts
}

// MinRetention is the least that jobs and actions are kept: quotas count the hours of a
// week, and the console shows what ended in it.
const MinRetention = 7 * 24 * time.Hour

// Fits reports whether a rule counts for the jobs of a queue with some labels.
func (r *RetentionRule) Fits(queue string, labels map[string]string) bool {
	if r.Queue != "" && r.Queue != queue {
		return false
	}
	for k, v := range r.Labels {
		if got, ok := labels[k]; !ok || got != v {
			return false
		}
	}
	return true
}

// SameJobs reports whether two rules are for the same jobs.
func (r *RetentionRule) SameJobs(o *RetentionRule) bool {
	return r.Queue == o.Queue && len(r.Labels) == len(o.Labels) && o.Fits(o.Queue, r.Labels) && r.Fits(r.Queue, o.Labels)
}

// Specificity ranks a rule: by its number of labels, then by whether it names a queue.
func (r *RetentionRule) Specificity() int {
	n := 2 * len(r.Labels)
	if r.Queue != "" {
		n++
	}
	return n
}

// Set replaces the rule for the same jobs, or adds r where it counts before the more
// general ones. A rule without limits keeps its jobs forever; the one for all jobs is then
// not stored, because that is the default.
func (r *Retention) Set(rule RetentionRule) {
	r.Remove(rule)
	rules := r.Rules
	if rule.Specificity() > 0 || rule.Jobs != 0 || rule.MaxJobs != 0 || rule.MaxBytes != 0 || rule.Output != 0 || rule.Files != 0 {
		rules = append(rules, rule)
	}
	slices.SortStableFunc(rules, func(a, b RetentionRule) int { return cmp.Compare(b.Specificity(), a.Specificity()) })
	r.Rules = rules
}

// Remove removes the rule for the same jobs as rule, if there is one.
func (r *Retention) Remove(rule RetentionRule) {
	r.Rules = slices.DeleteFunc(slices.Clone(r.Rules), func(o RetentionRule) bool { return o.SameJobs(&rule) })
}

// Pins reports whether a job is pinned, itself, through its array, or through the array that it retries.
func (r *Retention) Pins(j *jobs.Job) bool {
	return slices.Contains(r.Pinned, j.ID) || j.Spec.Array != nil && slices.Contains(r.Pinned, j.Spec.Array.Of) ||
		j.Spec.RetryOf != "" && slices.Contains(r.Pinned, j.OriginalArray())
}

func (r *Retention) validate(bad func(format string, args ...any)) {
	if r.Actions != 0 && r.Actions.D() < MinRetention {
		bad("actions must be kept for at least 7 days, not %s", r.Actions)
	}
	if len(r.Rules) > MaxPolicyEntries || len(r.Pinned) > 10*MaxPolicyEntries {
		bad("at most %d retention rules and %d pinned jobs are allowed", MaxPolicyEntries, 10*MaxPolicyEntries)
	}
	for _, id := range r.Pinned {
		if err := core.ValidateID("job id", string(id)); err != nil {
			bad("%w", err)
		}
	}
	for i := range r.Rules {
		rule := &r.Rules[i]
		if rule.Jobs != 0 && rule.Jobs.D() < MinRetention {
			bad("jobs must be kept for at least 7 days, not %s", rule.Jobs)
		}
		if rule.MaxJobs < 0 || rule.MaxBytes < 0 || rule.Output < 0 || rule.Files < 0 {
			bad("the durations of a retention rule must not be negative")
		}
		if rule.Jobs > 0 && max(rule.Output, rule.Files) > rule.Jobs {
			bad("output and files cannot be kept longer than their jobs (%s)", rule.Jobs)
		}
	}
}

// PruneRequest asks for the retention to be applied now.
type PruneRequest struct {
	DryRun bool `json:"dry_run,omitempty"` // only say what would go
	// ClockIsRight confirms the clock of the control plane after it has leaped.
	ClockIsRight bool `json:"clock_is_right,omitempty"`
}

// PruneReport says what the retention removes, or would.
type PruneReport struct {
	Running bool      `json:"running,omitempty"` // it is being applied; the rest is of the last time
	DryRun  bool      `json:"dry_run"`
	At      time.Time `json:"at"`
	Jobs    int       `json:"jobs"`
	Actions int       `json:"actions"`
	Events  uint64    `json:"events"`
	Note    string    `json:"note,omitempty"`   // why not everything went that should
	Failed  bool      `json:"failed,omitempty"` // it stopped with an error, which Note has

	Outputs     int   `json:"outputs"`     // attempts whose output goes
	Files       int   `json:"files"`       // contents that nothing names any more
	Checkpoints int   `json:"checkpoints"` // jobs whose checkpoints go
	Bytes       int64 `json:"bytes"`       // of output, files and checkpoints

	OutputBytes     int64 `json:"output_bytes"`
	FileBytes       int64 `json:"file_bytes"`
	CheckpointBytes int64 `json:"checkpoint_bytes"`
}
