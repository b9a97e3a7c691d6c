package jobs

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// Verb is what a [BulkRequest] does to each job.
type Verb string

// The verbs.
const (
	VerbCancel     Verb = "cancel"
	VerbRetry      Verb = "retry"
	VerbHold       Verb = "hold"
	VerbRelease    Verb = "release"
	VerbPrioritize Verb = "prioritize"
)

// Verbs lists every verb.
var Verbs = []Verb{VerbCancel, VerbRetry, VerbHold, VerbRelease, VerbPrioritize}

// BulkRequest asks for one verb on many jobs.
type BulkRequest struct {
	Verb Verb `json:"verb"`
	// Filter selects the jobs; at least one of its criteria is set. Limit is how
	// many jobs one call acts on, Cursor is Next of the call before. Without States
	// it selects those that the verb is about: jobs that have failed or were canceled
	// for retry, else jobs that have not ended.
	Filter JobFilter `json:"filter,omitzero"`
	// IDs names jobs and arrays in place of a filter, at most MaxBatch.
	IDs []core.JobID `json:"ids,omitempty"`
	// DryRun counts the jobs that the request selects, and changes nothing. Of a retry by IDs, the
	// reply has an item for each job that would be refused.
	DryRun bool `json:"dry_run,omitempty"`
	// Priority is what prioritize sets.
	Priority int `json:"priority,omitempty"`
	// Dependents makes retry of IDs also make new jobs of those that failed because
	// one of them did, waiting for the new jobs in place of the old.
	Dependents bool `json:"dependents,omitempty"`
	// Resume makes the new jobs of retry start from the checkpoints of the old. A job without a
	// checkpoint is refused, unless it is an array member or a dependent beside one that has.
	Resume bool `json:"resume,omitempty"`
	// Changes are what the new jobs of a retry of IDs have in place of the old; nil means nothing.
	Changes *RetryChanges `json:"changes,omitempty"`
	// Operation makes repeating the request harmless: each job has its own part in it.
	Operation core.Operation `json:"operation,omitzero"`
}

// BulkReply is the outcome of a [BulkRequest].
type BulkReply struct {
	Matched int64      `json:"matched"` // jobs acted on by this call; of a dry run, all that are selected
	Items   []BulkItem `json:"items"`   // one per job; none of a dry run
	Next    string     `json:"next,omitempty"`
}

// BulkItem is the outcome for one job.
type BulkItem struct {
	ID    core.JobID  `json:"id"`
	New   core.JobID  `json:"new,omitempty"` // of retry: the job made from it
	State State       `json:"state,omitempty"`
	Error *core.Error `json:"error,omitempty"` // it was not done
}

// Err returns why it was not done, or nil.
func (i BulkItem) Err() error { return orNil(i.Error) }

// Validate reports what is wrong with r, as an [core.Error].
func (r *BulkRequest) Validate() error {
	f := &r.Filter
	filtered := len(f.States) > 0 || f.Queue != "" || f.Tenant != "" || f.Name != "" || f.Array != "" || len(f.Labels) > 0 || f.Search != "" ||
		f.Number != 0 || f.User != "" || !f.Since.IsZero() || !f.Until.IsZero() || !f.ActiveSince.IsZero() || f.Held || f.Parent != "" || f.Ancestor != ""
	switch {
	case !slices.Contains(Verbs, r.Verb):
		return core.Errorf(core.CodeInvalid, "unknown verb %.40q", string(r.Verb)).WithHint("use one of %v", Verbs)
	case filtered && len(r.IDs) > 0:
		return core.Errorf(core.CodeInvalid, "select jobs by ids or by a filter, not both")
	case !filtered && len(r.IDs) == 0:
		return core.Errorf(core.CodeInvalid, "the request selects every job").
			WithHint("filter by queue, state, label, name, tenant or array; to select all jobs, list every state")
	case len(r.IDs) > core.MaxBatch || f.Limit > core.MaxBatch:
		return core.Errorf(core.CodeTooLarge, "one call acts on at most %d jobs", core.MaxBatch)
	case f.Limit < 0:
		return core.Errorf(core.CodeInvalid, "limit must not be negative")
	case r.Dependents && (r.Verb != VerbRetry || len(r.IDs) == 0):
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

// Selected returns the filter with the states that the verb is about, if none are named.
func (r *BulkRequest) Selected() JobFilter {
	f := r.Filter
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

// Selects reports whether the filter selects j.
func (f *JobFilter) Selects(j *Job) bool {
	for k, v := range f.Labels {
		if got, ok := j.Spec.Labels[k]; !ok || got != v {
			return false
		}
	}
	switch {
	case f.Array != "" && (j.Spec.Array == nil || j.Spec.Array.Of != f.Array), f.Held && (!j.Held || j.State.Terminal()):
		return false
	case f.Parent != "" && f.Parent != j.Parent(), f.Ancestor != "" && !slices.Contains(j.Ancestors(), f.Ancestor):
		return false
	case j.FinishedAt != nil && j.FinishedAt.Before(f.ActiveSince):
		return false
	case f.Queue != "" && f.Queue != j.QueueName(), f.Tenant != "" && f.Tenant != j.TenantName(), f.Name != "" && f.Name != j.Spec.Name:
		return false
	case f.Number != 0 && f.Number != j.Number, j.CreatedAt.Before(f.Since),
		!f.Until.IsZero() && !j.CreatedAt.Before(f.Until), f.User != "" && !j.submittedBy(f.User):
		return false
	}
	return (len(f.States) == 0 || slices.Contains(f.States, j.State)) && (f.Search == "" || j.matches(strings.Fields(strings.ToLower(f.Search))))
}

// submittedBy reports whether the job's principal, "ROLE:NAME", is user or has that name.
func (j *Job) submittedBy(user string) bool {
	_, name, _ := strings.Cut(j.Principal, ":")
	return user == name || user == j.Principal
}

// matches reports whether each of the words, in lower case, is found in the job.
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
	return !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(all, w) && (j.Number == 0 || w != number) })
}

// JobFilter selects jobs. Zero fields select all.
type JobFilter struct {
	States []State           `json:"states,omitempty"`
	Queue  string            `json:"queue,omitempty"`
	Tenant string            `json:"tenant,omitempty"`
	Name   string            `json:"name,omitempty"`
	Array  core.JobID        `json:"array,omitempty"` // the members of this array
	Labels map[string]string `json:"labels,omitempty"`
	Number uint64            `json:"number,omitempty"` // the job or array with this number
	User   string            `json:"user,omitempty"`   // jobs submitted by this user or token; pages may be short, as with Search
	Since  time.Time         `json:"since,omitzero"`   // jobs submitted at or after this time
	Until  time.Time         `json:"until,omitzero"`   // jobs submitted before this time
	Held   bool              `json:"held,omitempty"`   // only jobs that are held and have not ended

	ActiveSince time.Time `json:"active_since,omitzero"` // jobs that have not ended, or ended at or after this time

	Parent   core.JobID `json:"parent,omitempty"`   // the jobs that this job submitted
	Ancestor core.JobID `json:"ancestor,omitempty"` // the descendants of this actor

	// Search selects jobs in which each of its words is found, whatever the case of the
	// letters: in the ID, name, command, handler, image, queue, tenant, or a label
	// written KEY=VALUE; in the IDs of jobs that it waits for; as its whole number; or as the name of the
	// worker that has it. A page may then hold fewer jobs than Limit, or none, though
	// Next says that there are more.
	Search string `json:"search,omitempty"`
	Limit  int    `json:"limit,omitempty"`  // 0 means 100, at most MaxBatch
	Cursor string `json:"cursor,omitempty"` // Next of the page before

	// OmitEnv lets a listing leave out Spec.Env, which is often most of a job.
	OmitEnv bool `json:"-"`
	// Fold lets one member of an array stand for others on its page that have never started and
	// have the same state, priority, Held and Blocked. The page's Folded names them. An older
	// control plane ignores OmitEnv and Fold.
	Fold bool `json:"-"`
}
