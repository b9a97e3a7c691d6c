// Package reruns follows jobs to their retries. A retry is a new job, so one piece of work can have several runs: the
// submitted job and every job that retries one of its unsuccessful runs. Only one of them is current.
package reruns

import (
	"cmp"
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/joblabel"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// LabelFirstRun is the label on a retry that identifies the original job, so that its retries can be looked up. The
// retries of an array's members have [jobs.LabelRetryOf] instead.
const LabelFirstRun = joblabel.FirstRun

// FirstRun returns the value of [LabelFirstRun] for a retry of the given job, or "" if the retry gets no such label.
func FirstRun(old *entropy.Job) string {
	if old.State == entropy.Succeeded || old.OriginalArray() != "" {
		return ""
	}
	return cmp.Or(old.Spec.Labels[LabelFirstRun], string(old.ID))
}

// Source reads jobs. Both the journal and a client implement it.
type Source interface {
	Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error)
	Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error)
}

// Index caches the runs that one request looks up. Its jobs may lack their environment variables and attempts.
// It is not safe for concurrent use.
type Index struct {
	source Source
	jobs   map[entropy.JobID]*entropy.Job
	first  map[entropy.JobID]entropy.JobID
	runs   map[entropy.JobID][]*entropy.Job // keyed by the ID of the first run
	listed map[listing]bool
}

type listing struct{ tenant, label, value string }

// NewIndex returns an empty index.
func NewIndex(source Source) *Index {
	return &Index{source, make(map[entropy.JobID]*entropy.Job), make(map[entropy.JobID]entropy.JobID),
		make(map[entropy.JobID][]*entropy.Job), make(map[listing]bool)}
}

// Add indexes the given jobs and the earlier runs that they retry. Retries created by release 0.3.0 lack the label by
// which [Index.Runs] searches, so the index knows them only if they are passed to Add.
func (x *Index) Add(ctx context.Context, jobs ...*entropy.Job) error {
	for _, j := range jobs {
		x.jobs[j.ID] = j
	}
	for _, j := range jobs {
		if _, err := x.firstOf(ctx, j); err != nil {
			return err
		}
	}
	return nil
}

// Known returns all runs of j that are in the index, including j, which must have been passed to [Index.Add]. The
// original job comes first, unless it was pruned. The caller must not change the slice.
func (x *Index) Known(j *entropy.Job) []*entropy.Job { return x.runs[x.first[j.ID]] }

// Runs is like [Index.Known], but first looks up the job's other runs. The job must not be a whole array.
func (x *Index) Runs(ctx context.Context, j *entropy.Job) ([]*entropy.Job, error) {
	if err := x.Add(ctx, j); err != nil {
		return nil, err
	}
	for i := 0; i < len(x.Known(j)); i++ { // the list grows during the loop
		run := x.Known(j)[i]
		l := listing{run.TenantName(), LabelFirstRun, FirstRun(run)}
		if array := run.OriginalArray(); array != "" {
			l.label, l.value = jobs.LabelRetryOf, string(array)
		}
		if l.value == "" || x.listed[l] {
			continue
		}
		x.listed[l] = true
		retries, err := pages.Collect(pages.Jobs(ctx, x.source.Jobs, entropy.JobFilter{Tenant: l.tenant, Labels: map[string]string{l.label: l.value}, OmitEnv: true}))
		if err == nil {
			slices.Reverse(retries)
			err = x.Add(ctx, retries...)
		}
		if err != nil {
			return nil, err
		}
	}
	return x.Known(j), nil
}

// firstOf indexes a job, and returns its first run. The retry of a successful job counts as a new first run.
func (x *Index) firstOf(ctx context.Context, j *entropy.Job) (first entropy.JobID, err error) {
	if first, known := x.first[j.ID]; known {
		return first, nil
	}
	first, x.first[j.ID] = j.ID, j.ID // set this now, because user-supplied retry links can form a cycle
	if j.Spec.RetryOf != "" {
		id := cmp.Or(entropy.JobID(j.Spec.Labels[LabelFirstRun]), j.Spec.RetryOf)
		old := x.jobs[id]
		if old == nil {
			old, err = x.source.Job(ctx, id)
		}
		switch {
		case entropy.ErrorCode(err) == entropy.CodeNotFound, err == nil && (old.TenantName() != j.TenantName() || old.CreatedAt.After(j.CreatedAt)):
			first, err = entropy.JobID(j.TenantName()+"/")+id, nil // the first run was pruned; the prefix avoids a clash with a new job that reuses its ID
		case err == nil && old.State != entropy.Succeeded:
			first, err = x.firstOf(ctx, old)
		}
	}
	x.first[j.ID], x.runs[first] = first, append(x.runs[first], j)
	return first, err
}

// Current returns the run that counts: the newest successful one, else the newest unfinished one, else the newest.
func Current(runs []*entropy.Job) (current *entropy.Job) {
	for _, j := range runs {
		if current == nil || j.CompareRun(current) >= 0 {
			current = j
		}
	}
	return current
}

// Unsuccessful reports whether a job has failed or was canceled. For an array, it reports whether that is true of any
// member, as counted by [MemberStates].
func Unsuccessful(j *entropy.Job) bool {
	if j.Array == nil {
		return j.State == entropy.Failed || j.State == entropy.Canceled
	}
	states := MemberStates(j)
	return states[entropy.Failed]+states[entropy.Canceled] > 0
}

// MemberStates counts an array's members by state. If the array has counts that take its retries into account, it
// returns those.
func MemberStates(array *entropy.Job) map[entropy.State]int64 {
	if r := array.Array.Retries; r != nil {
		return r.States
	}
	return array.Array.States
}

// SubmittedAs returns the ID of the job's array if it is a member, and otherwise the job's own ID.
func SubmittedAs(j *entropy.Job) entropy.JobID {
	if j.Spec.Array != nil {
		return j.Spec.Array.Of
	}
	return j.ID
}

// Follow returns the ID that now represents an unsuccessful job or array. For a job, that is its current run. For an
// array, it is the first array in the chain of retries, whose state includes the retries' results.
func (x *Index) Follow(ctx context.Context, j *entropy.Job) (entropy.JobID, error) {
	if j.Array == nil {
		runs, err := x.Runs(ctx, j)
		return cmp.Or(Current(runs), j).ID, err
	}
	ctx = jobs.WithOriginal(ctx, true)
	page, err := x.source.Jobs(ctx, entropy.JobFilter{Tenant: j.TenantName(), Array: j.OriginalArray(), Until: j.CreatedAt, Limit: 1, OmitEnv: true})
	if err != nil || len(page.Jobs) == 0 { // j is the first array, or the first array was pruned
		return j.ID, err
	}
	return j.OriginalArray(), nil
}
