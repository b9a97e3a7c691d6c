package jobref

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/shell"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

// maxCandidates is how many jobs the error for an ambiguous name lists.
const maxCandidates = 5

// jobByName returns the job or array with the given name, or "" if there is none. Retries do not make a name
// ambiguous. If no job is named "last", that name means the caller's newest job. Any other name that no job has may
// be that of a schedule.
func (l *lookup) jobByName(ctx context.Context, name string) (entropy.JobID, error) {
	n, err := l.listNamesakes(ctx, entropy.JobFilter{Name: name}, 2)
	if err != nil {
		return "", err
	}
	switch found := n.newestRuns(); {
	case len(found) > 1:
		return l.chooseNamesake(ctx, name, found)
	case len(found) == 1:
		return found[0], nil
	case name == "last":
		if _, err := l.Source.Job(ctx, "last"); entropy.ErrorCode(err) != entropy.CodeNotFound { // in last.7 too, an ID takes precedence
			return "last", err
		}
		return l.lastJob(ctx)
	}
	return l.jobOfSchedule(ctx, name)
}

// chooseNamesake resolves a name that the jobs in found share to the caller's newest job of that name. It refuses if the
// caller has none, or if another of the caller's jobs of that name is unfinished.
func (l *lookup) chooseNamesake(ctx context.Context, name string, found []entropy.JobID) (entropy.JobID, error) {
	if l.unique {
		return "", l.ambiguousName(ctx, name, found)
	}
	filter, err := l.ownJobs(ctx)
	if err != nil {
		return "", err
	}
	filter.Name = name
	own, err := l.listNamesakes(ctx, filter, 1)
	if err == nil && len(own.list) == 0 {
		return "", l.ambiguousName(ctx, name, found)
	} else if err != nil {
		return "", err
	}
	id := own.newestRuns()[0]
	newest := own.list[slices.IndexFunc(own.list, func(x *namesake) bool { return x.id == id })]
	j, err := l.Source.Job(ctx, newest.key) // the listing may have ended between an array's retry and the array
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		j, err = l.Source.Job(ctx, id)
	}
	if err != nil {
		return "", err
	}
	filter.States, filter.Fold = UnfinishedStates(), true
	for other, err := range pages.Jobs(ctx, l.Source.Jobs, filter) {
		if err != nil {
			return "", err
		}
		key := cmp.Or(other.OriginalArray(), other.ID)
		if x := own.byID[key]; filter.Selects(other) && (x == nil || x.origin != newest.origin) {
			return "", l.ambiguousName(ctx, name, []entropy.JobID{j.ID, key})
		}
	}
	l.note = fmt.Sprintf("several jobs are named %q; using your newest, job %s", name, Of(j))
	return j.ID, nil
}

// ambiguousName returns the error for a name that several jobs share. The error lists the newest of those jobs.
func (l *lookup) ambiguousName(ctx context.Context, name string, ids []entropy.JobID) error {
	var list []string
	for _, id := range ids[:min(len(ids), maxCandidates)] {
		text := string(id)
		if j, err := l.Source.Job(ctx, id); err == nil {
			text = fmt.Sprintf("%s (%s, submitted %s ago)", Of(j), j.StateWithRetries(), human.Span(max(0, l.Now().Sub(j.CreatedAt))))
		}
		list = append(list, text)
	}
	if len(ids) > maxCandidates {
		list = append(list, "…")
	}
	return entropy.Errorf(entropy.CodeConflict, "more than one job is named %q: %s", name, strings.Join(list, ", ")).
		WithHint("use a job number or ID; to list them: entropy jobs --name %s", shell.Words(name))
}

// listNamesakes reads pages of the jobs that filter selects, until it has seen enough submissions.
func (l *lookup) listNamesakes(ctx context.Context, filter entropy.JobFilter, enough int) (*namesakes, error) {
	n := &namesakes{byID: make(map[entropy.JobID]*namesake)}
	filter.OmitEnv, filter.Fold, filter.Limit = true, true, 50
	for more := true; more && n.submitted < enough; more = filter.Cursor != "" {
		page, err := l.Source.Jobs(ctx, filter)
		if err != nil {
			return nil, err
		}
		for _, j := range page.Jobs {
			if filter.Selects(j) && (j.Spec.Named == nil || j.Spec.Named.String() == filter.Name) { // its job's name may be shortened
				n.add(j)
			}
		}
		filter.Cursor, filter.Limit = page.Next, entropy.MaxBatch
	}
	return n, nil
}

// namesake is a job, or an array with its retries.
type namesake struct {
	id      entropy.JobID // for an array that was pruned, its oldest remaining retry
	key     entropy.JobID // the job, or the original array
	origin  entropy.JobID // the first run; set by newestRuns
	retryOf entropy.JobID
	array   bool
}

// namesakes collects the jobs that share a name.
type namesakes struct {
	list      []*namesake                 // newest first
	byID      map[entropy.JobID]*namesake // also by the IDs of members
	submitted int                         // how many of list are certainly not retries
}

// add takes jobs newest first.
func (n *namesakes) add(j *entropy.Job) {
	key := cmp.Or(j.OriginalArray(), j.ID)
	x := n.byID[key]
	if x == nil {
		x = &namesake{key: key, array: j.OriginalArray() != ""}
		if n.list = append(n.list, x); j.Spec.RetryOf == "" {
			n.submitted++
		}
	}
	x.id, x.retryOf, n.byID[key], n.byID[j.ID] = reruns.SubmittedAs(j), j.Spec.RetryOf, x, x
	if first := j.Spec.Labels[reruns.LabelFirstRun]; first != "" && x.retryOf != "" {
		x.retryOf = entropy.JobID(first)
	}
}

// newestRuns returns one ID for each submission: that of its newest run. The rerun of one member does not stand for
// its array.
func (n *namesakes) newestRuns() (ids []entropy.JobID) {
	newest := make(map[entropy.JobID]*namesake)
	for _, x := range slices.Backward(n.list) {
		first := cmp.Or(x.retryOf, x.id)
		if previous := n.byID[x.retryOf]; previous != nil {
			first = cmp.Or(previous.origin, first)
		}
		if old := n.byID[first]; old != nil {
			first = old.id
		}
		if x.origin = first; newest[first] == nil || x.array || !newest[first].array {
			newest[first] = x
		}
	}
	for _, x := range n.list {
		if newest[x.origin] == x {
			ids = append(ids, x.id)
		}
	}
	return ids
}

// ownJobs returns a filter for the caller's jobs. With a job's token, those are the job's children.
func (l *lookup) ownJobs(ctx context.Context) (entropy.JobFilter, error) {
	me, err := l.Source.Session(ctx)
	if me.Role == core.RoleJob {
		return entropy.JobFilter{OmitEnv: true, Parent: entropy.JobID(me.Name)}, err
	}
	return entropy.JobFilter{OmitEnv: true, User: core.Principal{Role: me.Role, Name: me.Name}.String()}, err
}

// lastJob returns the job or array that the caller submitted, retried or fired last.
func (l *lookup) lastJob(ctx context.Context) (entropy.JobID, error) {
	own, err := l.ownJobs(ctx)
	if err != nil {
		return "", err
	}
	last, err := l.lastSubmitted(ctx, own)
	if err == nil && own.User != "" {
		last, err = l.firedAfter(ctx, own.User, last)
	}
	if err != nil {
		return "", err
	}
	if last == nil {
		return "", entropy.Errorf(entropy.CodeNotFound, "last means your newest job, but you have none")
	}
	return reruns.SubmittedAs(last), nil
}

// lastSubmitted returns the newest job that filter selects, or nil. It skips the jobs that the caller's schedules and
// other jobs have submitted, named actors and their runners.
func (l *lookup) lastSubmitted(ctx context.Context, filter entropy.JobFilter) (*entropy.Job, error) {
	filter.Collapse, filter.Limit = true, 10
	for more := true; more; more = filter.Cursor != "" {
		page, err := l.Source.Jobs(ctx, filter)
		if err != nil {
			return nil, err
		}
		for _, j := range page.Jobs {
			retried := j.Spec.RetryOf != "" || j.Array != nil && j.Array.Retries != nil
			scheduled := j.Spec.Labels[schedules.LabelSchedule] != "" && !retried
			if filter.Selects(j) && !scheduled && j.Spec.Named == nil && j.RunnerOf() == "" && (j.Parent() == "" || j.Parent() == l.Self) {
				return j, nil
			}
		}
		filter.Cursor, filter.Limit = page.Next, entropy.MaxBatch
	}
	return nil, nil
}

// firedAfter returns the newest job that user has fired by hand since the job last, or else last, which may be nil.
// A fired job belongs to the schedule's owner, and only its environment names who fired it. Environments are large, so
// firedAfter reads only one page of scheduled jobs.
func (l *lookup) firedAfter(ctx context.Context, user string, last *entropy.Job) (*entropy.Job, error) {
	filter := entropy.JobFilter{Search: schedules.LabelSchedule + "=", Collapse: true, Limit: 100}
	if last != nil {
		filter.Since = last.CreatedAt
	}
	page, err := l.Source.Jobs(ctx, filter)
	for _, j := range page.Jobs {
		fired := j.Spec.Labels[schedules.LabelSchedule] != "" && j.Spec.Env[schedules.EnvFiredBy] == user && j.Spec.RetryOf == ""
		if fired && (last == nil || j.Number > last.Number) {
			return j, nil
		}
	}
	return last, err
}

// jobOfSchedule returns the newest job or array of the schedule with the given name, or "". It refuses a name that
// schedules of several tenants share.
func (l *lookup) jobOfSchedule(ctx context.Context, name string) (entropy.JobID, error) {
	if l.unique || core.ValidateID("schedule", name) != nil {
		return "", nil
	}
	page, err := l.Source.Jobs(ctx, entropy.JobFilter{Labels: map[string]string{schedules.LabelSchedule: name}, OmitEnv: true, Collapse: true})
	jobs := slices.DeleteFunc(page.Jobs, func(j *entropy.Job) bool { return j.Spec.Labels[schedules.LabelSchedule] != name })
	if err != nil || len(jobs) == 0 {
		return "", err
	}
	newest := jobs[0]
	if slices.ContainsFunc(jobs, func(j *entropy.Job) bool { return j.TenantName() != newest.TenantName() }) {
		return "", entropy.Errorf(entropy.CodeConflict, "several tenants have a schedule named %s", name).
			WithHint("give a job's number; list the jobs with: entropy jobs --label schedule=%s", name)
	}
	id := cmp.Or(newest.OriginalArray(), newest.ID)
	l.note = fmt.Sprintf("%s is a schedule; using its newest job, %s", name, OfID(ctx, l.Source, id))
	return id, nil
}
