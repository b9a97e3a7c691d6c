package service

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/joblabel"
)

// Retention determines how long finished jobs and actions are kept. The zero value keeps everything except old runners
// and the old history of named actors; see [jobs.ActorKind.History].
type Retention struct {
	// Rules apply to jobs. The first matching rule applies, but among equally specific matches the longest retention
	// wins. A job that matches no rule is kept.
	Rules []RetentionRule `json:"rules,omitempty"`
	// Actions is how long finished actions are kept; 0 means forever.
	Actions core.Duration `json:"actions,omitzero"`
	// Pinned lists jobs and arrays that are kept, with all their data, regardless of the rules.
	Pinned []core.JobID `json:"pinned,omitempty"`
	// NoArchive deletes old events without archiving them first.
	NoArchive bool `json:"no_archive,omitempty"`
}

// RetentionRule sets how long the finished jobs that match it are kept.
type RetentionRule struct {
	Queue  string            `json:"queue,omitempty"`  // "" means any
	Labels map[string]string `json:"labels,omitempty"` // a job must have all of these labels

	Jobs     core.Duration `json:"jobs,omitzero"`       // delete a job and its data this long after it ends; 0 means no age limit
	MaxJobs  int           `json:"max_jobs,omitempty"`  // beyond this many jobs, delete the earliest submitted; 0 means no limit
	MaxBytes jobs.Amount   `json:"max_bytes,omitempty"` // like MaxJobs, for the total size of files and output
	Output   core.Duration `json:"output,omitzero"`     // delete a job's output this long after it ends; 0 means together with the job
	Files    core.Duration `json:"files,omitzero"`      // like Output, for artifacts, changes and checkpoints
	Projects core.Duration `json:"projects,omitzero"`   // like Output, for the directory that a --here job shipped
}

// MinRetention is the shortest retention period for jobs and actions. Quotas and the console both need a week of
// history.
const MinRetention = 7 * 24 * time.Hour

// Fits reports whether the rule matches a job with the given queue and labels.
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

// Set adds rule ahead of less specific rules, replacing any rule for the same jobs. A rule without limits keeps its
// jobs forever. A catch-all rule without limits is not stored, because it equals the default.
func (r *Retention) Set(rule RetentionRule) {
	r.Remove(rule)
	rules := r.Rules
	if rule.Specificity() > 0 || rule.Jobs != 0 || rule.MaxJobs != 0 || rule.MaxBytes != 0 || rule.Output != 0 || rule.Files != 0 || rule.Projects != 0 {
		rules = append(rules, rule)
	}
	slices.SortStableFunc(rules, func(a, b RetentionRule) int { return cmp.Compare(b.Specificity(), a.Specificity()) })
	r.Rules = rules
}

// Remove removes the rule for the same jobs as rule, if there is one.
func (r *Retention) Remove(rule RetentionRule) {
	r.Rules = slices.DeleteFunc(slices.Clone(r.Rules), func(o RetentionRule) bool { return o.SameJobs(&rule) })
}

// Pins reports whether a job is pinned, either directly or because its array, or the job or array that it retries, is pinned.
func (r *Retention) Pins(j *jobs.Job) bool {
	return slices.Contains(r.Pinned, j.ID) || j.Spec.Array != nil && slices.Contains(r.Pinned, j.Spec.Array.Of) ||
		j.Spec.RetryOf != "" && slices.Contains(r.Pinned, cmp.Or(j.OriginalArray(), core.JobID(j.Spec.Labels[joblabel.FirstRun])))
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
		if rule.MaxJobs < 0 || rule.MaxBytes < 0 || rule.Output < 0 || rule.Files < 0 || rule.Projects < 0 {
			bad("the durations of a retention rule must not be negative")
		}
		if rule.Jobs > 0 && max(rule.Output, rule.Files, rule.Projects) > rule.Jobs {
			bad("output, files and projects cannot be kept longer than their jobs (%s)", rule.Jobs)
		}
	}
}

// Saving is the disk space that a retention rule would free at the next prune.
type Saving struct {
	Command string `json:"command"` // the command that sets the rule
	Bytes   int64  `json:"bytes"`
}

// PruneRequest applies the retention policy now.
type PruneRequest struct {
	DryRun bool `json:"dry_run,omitempty"` // only report what would be deleted
	// ClockIsRight confirms that the control plane's clock is correct after a jump.
	ClockIsRight bool `json:"clock_is_right,omitempty"`
}

// PruneReport summarizes the data that pruning deleted or, in a dry run, would delete.
type PruneReport struct {
	Running bool      `json:"running,omitempty"` // pruning is in progress; the other fields describe the previous run
	DryRun  bool      `json:"dry_run"`
	At      time.Time `json:"at"`
	Jobs    int       `json:"jobs"`
	Actions int       `json:"actions"`
	Events  uint64    `json:"events"`
	Note    string    `json:"note,omitempty"`   // why pruning was incomplete
	Failed  bool      `json:"failed,omitempty"` // pruning stopped with the error in Note

	Outputs     int   `json:"outputs"`     // attempts whose output was deleted
	Files       int   `json:"files"`       // unreferenced files deleted
	Checkpoints int   `json:"checkpoints"` // jobs whose checkpoints were deleted
	Bytes       int64 `json:"bytes"`       // total size of the output, files and checkpoints

	OutputBytes     int64 `json:"output_bytes"`
	FileBytes       int64 `json:"file_bytes"`
	CheckpointBytes int64 `json:"checkpoint_bytes"`
}
