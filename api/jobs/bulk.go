package jobs

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// Verb is the operation that a [BulkRequest] applies to each job.
type Verb string

// The operations that a [BulkRequest] can apply.
const (
	VerbCancel     Verb = "cancel"
	VerbRetry      Verb = "retry"
	VerbHold       Verb = "hold"
	VerbRelease    Verb = "release"
	VerbPrioritize Verb = "prioritize"
)

// Verbs lists every verb.
var Verbs = []Verb{VerbCancel, VerbRetry, VerbHold, VerbRelease, VerbPrioritize}

// BulkRequest applies one operation to many jobs.
type BulkRequest struct {
	Verb Verb `json:"verb"`
	// Filter selects the jobs and must have at least one criterion. Its Limit is the number of jobs per call, and its
	// Cursor is Next from the previous reply. If States is empty, retry selects failed and canceled jobs, and the other
	// verbs select unfinished jobs. A retry skips the jobs that have been retried.
	Filter JobFilter `json:"filter,omitzero"`
	// Except lists up to MaxBatch jobs and arrays that Filter leaves out. An array includes its retries.
	Except []core.JobID `json:"except,omitempty"`
	// Only, if not empty, is like Except, but lists the jobs and arrays that Filter is limited to.
	Only []core.JobID `json:"only,omitempty"`
	// IDs lists up to MaxBatch jobs and arrays to act on, as an alternative to Filter.
	IDs []core.JobID `json:"ids,omitempty"`
	// Failed lists up to MaxBatch job numbers, and restricts a retry to the failed jobs among them. Filter may then be
	// empty. Such a retry skips jobs that were already retried, retries an array's members as a new array, and refuses
	// dependent jobs of other users.
	Failed []uint64 `json:"failed,omitempty"`
	// DryRun counts the selected jobs without changing them. For a retry by IDs, the reply has an item for each job
	// that would be refused.
	DryRun bool `json:"dry_run,omitempty"`
	// Priority is the new priority for [VerbPrioritize].
	Priority int `json:"priority,omitempty"`
	// Dependents extends a retry by IDs or Failed to the jobs that failed because they depended on the selected ones.
	// Their retries depend on the new jobs instead.
	Dependents bool `json:"dependents,omitempty"`
	// Resume makes retried jobs start from what the originals left: their checkpoints, an actor's state, and the files
	// in a copy of the submitter's directory. It is refused if none of the jobs can have left any.
	Resume bool `json:"resume,omitempty"`
	// Changes optionally overrides parts of the spec in a retry by IDs.
	Changes *RetryChanges `json:"changes,omitempty"`
	// WithJobs adds each changed job to its item, unless the request retries jobs.
	WithJobs bool `json:"with_jobs,omitempty"`
	// Operation makes the request idempotent, separately for each job.
	Operation core.Operation `json:"operation,omitzero"`
}

// BulkReply is the outcome of a [BulkRequest].
type BulkReply struct {
	Matched int64      `json:"matched"` // jobs acted on by this call; for a dry run, all selected jobs
	Items   []BulkItem `json:"items"`   // one per job, except in a dry run
	Next    string     `json:"next,omitempty"`
	// At is when a dry run by filter began to count. As the filter's Until, it leaves out the jobs that were submitted since.
	At time.Time `json:"at,omitzero"`
}

// BulkItem is the outcome for one job.
type BulkItem struct {
	ID    core.JobID  `json:"id"`
	New   core.JobID  `json:"new,omitempty"` // for a retry, the ID of the new job
	State State       `json:"state,omitempty"`
	Job   *Job        `json:"job,omitempty"`   // see [BulkRequest.WithJobs]
	Error *core.Error `json:"error,omitempty"` // set if the operation failed for this job
}

// Err returns the item's error, or nil.
func (i BulkItem) Err() error { return orNil(i.Error) }

// Validate returns a [core.Error] if r is invalid.
func (r *BulkRequest) Validate() error {
	f := &r.Filter
	filtered := len(f.States) > 0 || f.Queue != "" || f.Tenant != "" || f.Name != "" || f.Array != "" || len(f.Labels) > 0 || f.Search != "" ||
		f.Number != 0 || f.User != "" || !f.Since.IsZero() || !f.Until.IsZero() || !f.ActiveSince.IsZero() || f.Held || f.Parent != "" || f.Ancestor != "" ||
		f.Dir != "" || len(r.Failed) > 0
	switch {
	case !slices.Contains(Verbs, r.Verb):
		return core.Errorf(core.CodeInvalid, "unknown verb %.40q", string(r.Verb)).WithHint("use one of %v", Verbs)
	case filtered && len(r.IDs) > 0:
		return core.Errorf(core.CodeInvalid, "select jobs by ids or by a filter, not both")
	case !filtered && len(r.IDs) == 0:
		return core.Errorf(core.CodeInvalid, "the request selects every job").
			WithHint("filter by queue, state, label, name, tenant or array; to select all jobs, list every state")
	case len(r.IDs)+len(r.Failed)+len(r.Except)+len(r.Only) > core.MaxBatch || f.Limit > core.MaxBatch:
		return core.Errorf(core.CodeTooLarge, "one call acts on at most %d jobs", core.MaxBatch)
	case len(r.Except)+len(r.Only) > 0 && len(r.IDs)+len(r.Failed) > 0:
		return core.Errorf(core.CodeInvalid, "except and only are valid only when selecting jobs by a filter")
	case slices.Contains(r.Failed, 0):
		return core.Errorf(core.CodeInvalid, "job numbers start at 1")
	case f.Limit < 0:
		return core.Errorf(core.CodeInvalid, "limit must not be negative")
	case len(r.Failed) > 0 && r.Verb != VerbRetry:
		return core.Errorf(core.CodeInvalid, "failed is valid only when retrying jobs")
	case r.Dependents && (r.Verb != VerbRetry || len(r.IDs)+len(r.Failed) == 0):
		return core.Errorf(core.CodeInvalid, "dependents is valid only when retrying jobs by id")
	case r.Changes != nil && (r.Verb != VerbRetry || len(r.IDs) == 0):
		return core.Errorf(core.CodeInvalid, "changes are valid only when retrying jobs by id")
	case r.Resume && r.Verb != VerbRetry:
		return core.Errorf(core.CodeInvalid, "resume is valid only when retrying jobs")
	case r.Verb == VerbPrioritize && (r.Priority < MinPriority || r.Priority > MaxPriority):
		return core.Errorf(core.CodeInvalid, "priority %d must be between %d and %d", r.Priority, MinPriority, MaxPriority)
	case r.Operation.ID != "":
		return core.ValidateID("operation_id", r.Operation.ID)
	}
	return nil
}

// Selected returns the filter, with the verb's default states filled in if it names none.
func (r *BulkRequest) Selected() JobFilter {
	f := r.Filter.Listed()
	if r.Verb == VerbCancel { // even a held actor would lose its state
		f.OmitActors = !f.NamesActors()
	}
	switch {
	case len(f.States) > 0:
	case r.Verb == VerbRetry:
		f.States = []State{Failed, Canceled}
	default:
		f.States = []State{Scheduled, Pending, Assigned, Running, Lost, Retrying}
	}
	f.Limit, f.Fold = cmp.Or(f.Limit, core.MaxBatch), false
	return f
}

// NamesActors reports whether the filter has a name, a number or the label of a kind.
func (f *JobFilter) NamesActors() bool {
	return f.Labels[LabelKind] != "" || f.Name != "" || f.Number != 0
}

// Listed returns the filter that a user's listing applies. It omits unfinished named actors unless it names them or asks
// for held jobs, so that canceling the listed jobs deletes no state.
func (f *JobFilter) Listed() JobFilter {
	listed := *f
	listed.OmitActors = !f.NamesActors() && !f.Held
	return listed
}

// LiveActor reports whether j is an unfinished named actor. Counts of jobs by state omit those.
func (j *Job) LiveActor() bool { return j.Spec.Named != nil && !j.State.Terminal() }

// Selects reports whether the filter selects j.
func (f *JobFilter) Selects(j *Job) bool {
	for k, v := range f.Labels {
		if got, ok := j.Spec.Labels[k]; !ok || got != v {
			return false
		}
	}
	switch {
	case f.Array != "" && (j.Spec.Array == nil || j.Spec.Array.Of != f.Array), f.Held && (!j.Held && !j.ActorHeld() || j.State.Terminal()):
		return false
	case f.OmitActors && j.LiveActor():
		return false
	case f.Parent != "" && f.Parent != j.Parent(), f.Ancestor != "" && !slices.Contains(j.Ancestors(), f.Ancestor):
		return false
	case j.FinishedAt != nil && j.FinishedAt.Before(f.ActiveSince), f.Dir != "" && !strings.HasPrefix(j.SubmittedDir(), strings.TrimRight(f.Dir, "/")+"/"):
		return false
	case f.Queue != "" && f.Queue != j.QueueName(), f.Tenant != "" && f.Tenant != j.TenantName(), f.Name != "" && f.Name != j.Spec.Name:
		return false
	case f.Number != 0 && f.Number != j.Number, j.CreatedAt.Before(f.Since),
		!f.Until.IsZero() && !j.CreatedAt.Before(f.Until), f.User != "" && !j.submittedBy(f.User):
		return false
	}
	return (len(f.States) == 0 || slices.Contains(f.States, j.State)) && (f.Search == "" || j.matches(strings.Fields(strings.ToLower(f.Search))))
}

// submittedBy reports whether user matches the job's principal, either in full ("ROLE:NAME") or by NAME alone.
func (j *Job) submittedBy(user string) bool {
	_, name, _ := strings.Cut(j.Principal, ":")
	return user == name || user == j.Principal
}

// matches reports whether the job matches all of the lower-case search words; see JobFilter.Search.
func (j *Job) matches(words []string) bool {
	s := &j.Spec
	text := []string{string(j.ID), s.Name, s.Handler, s.Image, j.QueueName(), j.TenantName()}
	if j.Lease != nil {
		text = append(text, string(j.Lease.WorkerID))
	}
	for _, m := range j.Members() {
		text = append(text, string(m.WorkerID))
	}
	text = append(text, s.Command...)
	for _, d := range s.After {
		text = append(text, string(d.Job))
	}
	for k, v := range s.Labels {
		text = append(text, k+"="+v)
	}
	all := strings.ToLower(strings.Join(text, "\x00"))
	number := strconv.FormatUint(j.Number, 10)
	return !slices.ContainsFunc(words, func(w string) bool {
		return !strings.Contains(all, w) && (j.Number == 0 || strings.TrimPrefix(w, "#") != number)
	})
}

// JobFilter selects jobs. Zero fields select all.
type JobFilter struct {
	States []State           `json:"states,omitempty"` // jobs in any of these states
	Queue  string            `json:"queue,omitempty"`  // jobs in this queue
	Tenant string            `json:"tenant,omitempty"` // jobs of this tenant
	Name   string            `json:"name,omitempty"`   // jobs with exactly this name
	Array  core.JobID        `json:"array,omitempty"`  // the latest run of each member of this array
	Labels map[string]string `json:"labels,omitempty"` // jobs with all of these labels
	Number uint64            `json:"number,omitempty"` // the job or array with this number
	User   string            `json:"user,omitempty"`   // jobs submitted by this user or token
	Since  time.Time         `json:"since,omitzero"`   // jobs submitted at or after this time
	Until  time.Time         `json:"until,omitzero"`   // jobs submitted before this time
	Held   bool              `json:"held,omitempty"`   // only jobs that are held and have not ended

	// Dir selects the jobs that were submitted to start in this directory or below it, by Here, Batch or Cwd. It is an absolute path.
	Dir string `json:"dir,omitempty"`

	ActiveSince time.Time `json:"active_since,omitzero"` // jobs that have not ended, or ended at or after this time

	Parent   core.JobID `json:"parent,omitempty"`   // the jobs that this job submitted
	Ancestor core.JobID `json:"ancestor,omitempty"` // the descendants of this actor

	// Search selects jobs that match all of its words, ignoring case. A word matches if it is the job number (17 or
	// #17), or occurs in the ID, name, command, handler, image, queue, tenant, a KEY=VALUE label, a dependency's ID or the
	// worker's name.
	Search string `json:"search,omitempty"`
	Limit  int    `json:"limit,omitempty"`  // jobs per page; 0 means 100, at most MaxBatch
	Cursor string `json:"cursor,omitempty"` // Next from the previous page

	// OmitActors leaves out unfinished named actors. The control plane sets it; see [JobFilter.Listed].
	OmitActors bool `json:"-"`
	// OmitEnv lets a listing leave out Spec.Env, which is often most of a job.
	OmitEnv bool `json:"-"`
	// Fold shortens a listing of array members. Members on one page that have never started, and have the same state,
	// priority, Held and Blocked, are listed as one job. JobPage.Folded gives the indexes of the omitted ones. An older
	// control plane ignores OmitEnv and Fold.
	Fold bool `json:"-"`
	// Collapse lists an array and its retries as one job, if any member matches; it may appear on several pages.
	// Only the HTTP client supports it.
	Collapse bool `json:"-"`
	// Group, with Collapse, also lists the calls of a pool and the actors of a kind as one job each; see JobPage.Groups.
	// It has no effect if the filter has a number, or the label of a pool or kind.
	Group bool `json:"-"`
}
