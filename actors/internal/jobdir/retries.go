package jobdir

import (
	"context"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

// A retry of an array is a new array, and a retry of a member is a new job. Both carry
// jobs.LabelRetryOf, by which the original array finds them.

// RetriesOf returns all jobs that retry members of the given array. If that array is itself a retry, it returns those
// of the original array.
func (dir *Directory) RetriesOf(ctx context.Context, whole *entropy.Job) (all []*entropy.Job, err error) {
	all, err = pages.Collect(pages.Jobs(ctx, dir.Journal.Jobs, whole.RetriesFilter()))
	return append(all, dir.planned[whole.OriginalArray()]...), err
}

// WithRetries returns a copy of dir that treats planned retries as if they already existed. planned maps the ID of an
// original array to the jobs that are about to retry its members.
func (dir *Directory) WithRetries(planned map[entropy.JobID][]*entropy.Job) *Directory {
	return &Directory{Journal: dir.Journal, Shards: dir.Shards, planned: planned}
}

// Member is a member of an array. Current is its latest retry, or the original if it has none.
type Member struct {
	Index    int
	Original *entropy.Job
	Current  *entropy.Job
}

// FollowedMembers is like [Directory.Members], but pairs each member with its latest retry.
func (dir *Directory) FollowedMembers(ctx context.Context, whole *entropy.Job, retries []*entropy.Job, states []entropy.State) ([]Member, error) {
	originals, err := dir.Members(ctx, whole.ID, states)
	members := make([]Member, len(originals))
	for i, current := range whole.FollowRetries(originals, retries) {
		members[i] = Member{originals[i].Spec.Array.Index, originals[i], current}
	}
	return members, err
}

// retriedMembers returns the members of an array that a retry has replaced, and all its retries. The jobs are
// incomplete; see [Directory.runs].
func (dir *Directory) retriedMembers(ctx context.Context, whole *entropy.Job) ([]Member, []*entropy.Job, error) {
	if whole.Array == nil || whole.Array.States[entropy.Failed]+whole.Array.States[entropy.Canceled] == 0 {
		return nil, nil, nil
	}
	return dir.replacedMembers(ctx, whole)
}

// replacedMembers is like retriedMembers, but does not need the array's counts.
func (dir *Directory) replacedMembers(ctx context.Context, whole *entropy.Job) ([]Member, []*entropy.Job, error) {
	retries, err := dir.runs(ctx, whole.RetriesFilter())
	if retries = append(retries, dir.planned[whole.OriginalArray()]...); err != nil || len(retries) == 0 {
		return nil, nil, err
	}
	originals, err := dir.runs(ctx, entropy.JobFilter{Array: whole.ID, States: []entropy.State{entropy.Failed, entropy.Canceled}})
	var members []Member
	for i, current := range whole.FollowRetries(originals, retries) {
		if old := originals[i]; current != old && old.Spec.Array != nil {
			members = append(members, Member{old.Spec.Array.Index, old, current})
		}
	}
	slices.SortFunc(members, func(x, y Member) int { return x.Index - y.Index })
	return members, retries, err
}

// runReader is a [Journal] that can list jobs without replaying them; see journal.Journal.Runs.
type runReader interface {
	Runs(ctx context.Context, f entropy.JobFilter) ([]*entropy.Job, error)
	LabelValues(ctx context.Context, key string) (map[string]int64, error)
}

// runs returns the jobs that f selects. They may have only the fields that a [runReader] sets.
func (dir *Directory) runs(ctx context.Context, f entropy.JobFilter) ([]*entropy.Job, error) {
	if r, ok := dir.Journal.(runReader); ok {
		return r.Runs(ctx, f)
	}
	return pages.Collect(pages.Jobs(ctx, dir.Journal.Jobs, f))
}

// AddRetries adds the states of an array's retries to the job that represents it.
func (dir *Directory) AddRetries(ctx context.Context, whole *entropy.Job) error {
	members, _, err := dir.retriedMembers(ctx, whole)
	if err != nil || len(members) == 0 {
		return err
	}
	slices.SortStableFunc(members, func(x, y Member) int { return x.Current.CreatedAt.Compare(y.Current.CreatedAt) })
	r := &jobs.ArrayRetries{States: maps.Clone(whole.Array.States), Held: whole.Array.Held}
	for _, m := range members {
		r.States[m.Original.State]--
		r.States[m.Current.State]++
		if at := m.Current.FinishedAt; at == nil && m.Current.Held {
			r.Held++
		} else if at != nil && at.After(r.FinishedAt) {
			r.FinishedAt = *at
		}
		if id := reruns.SubmittedAs(m.Current); !slices.Contains(r.Jobs, id) {
			r.Jobs = append(r.Jobs, id)
		}
	}
	maps.DeleteFunc(r.States, func(_ entropy.State, n int64) bool { return n == 0 })
	r.State = (&jobs.ArrayTally{States: r.States}).State()
	whole.Array.Retries = r
	return nil
}

// FollowDependencies rewrites a submission's dependencies on arrays whose failed members have been retried. The
// submission then waits for those retries, instead of failing because of the original members. The known map caches
// lookups across the submissions of one call.
func (dir *Directory) FollowDependencies(ctx context.Context, sub *entropy.Submission, known map[entropy.JobID][]entropy.Dependency) error {
	spec := &sub.Spec
	if len(spec.After) == 0 {
		return nil
	}
	if old, err := dir.Find(ctx, sub.ID); err == nil { // a repeated submission must keep the dependencies that it got the first time
		if extends(old.Spec.After, spec.After) {
			spec.After = old.Spec.After
		}
		return nil
	}
	for i, d := range slices.Clone(spec.After) {
		if !d.NeedsSuccess() && d.Into == "" {
			continue
		}
		instead, ok := known[d.Job]
		if !ok {
			var err error
			if instead, err = dir.standIns(ctx, d.Job, d.On == jobs.OnEnd); err != nil {
				return err
			}
			if d.On != jobs.OnEnd {
				known[d.Job] = instead
			}
		}
		if len(instead) == 0 {
			continue
		}
		if n := len(spec.After) + len(instead); n > jobs.MaxAfter {
			return entropy.Errorf(entropy.CodeTooLarge, "following the retries of array %s takes %d dependencies, at most %d are allowed; "+
				"submit the job after the array and its retries have ended", d.Job, n, jobs.MaxAfter)
		}
		spec.After[i].On = jobs.OnEnd
		for _, x := range instead {
			if x.On, x.RetryOf = d.On, d.Job; !slices.Contains(spec.After, x) {
				spec.After = append(spec.After, x)
			}
		}
	}
	return nil
}

// extends reports whether FollowDependencies could have produced the first list from the second.
func extends(followed, asked []entropy.Dependency) bool {
	return len(followed) > len(asked) &&
		slices.EqualFunc(followed[:len(asked)], asked, func(x, y entropy.Dependency) bool { return x.Job == y.Job && x.Into == y.Into }) &&
		!slices.ContainsFunc(followed[len(asked):], func(d entropy.Dependency) bool { return d.RetryOf == "" })
}

// standIns returns the jobs that must succeed for an array with retried members to count as successful. It returns none
// if no member was retried. Unless the partial argument is true, it also returns none if some failed member was not
// retried.
func (dir *Directory) standIns(ctx context.Context, id entropy.JobID, partial bool) (deps []entropy.Dependency, err error) {
	a, t, err := dir.Tally(ctx, id)
	if err != nil || a == nil {
		return nil, err
	}
	members, retries, err := dir.retriedMembers(ctx, a.Job(&t))
	if err != nil || len(members) == 0 ||
		!partial && (int64(len(members)) < t.States[entropy.Failed]+t.States[entropy.Canceled] || a.Rest != nil || lacksMembers(a, &t)) {
		return nil, err
	}
	replaced := make(map[entropy.JobID]int) // for each retry job or array, how many of its jobs are no longer the latest run
	for _, j := range retries {
		replaced[reruns.SubmittedAs(j)]++
	}
	for _, m := range members {
		replaced[reruns.SubmittedAs(m.Current)]--
	}
	for _, m := range members {
		if m.Current.State == entropy.Succeeded && len(deps) > 0 { // nothing to wait for
			continue
		}
		d := entropy.Dependency{Job: m.Current.ID}
		if whole := reruns.SubmittedAs(m.Current); replaced[whole] == 0 {
			d.Job = whole
		}
		if !slices.Contains(deps, d) {
			deps = append(deps, d)
		}
	}
	if partial || t.State().Terminal() {
		return deps, nil
	}
	// The array is still running, so its unfinished members must succeed too.
	others, err := dir.Members(ctx, id, nil)
	for _, j := range others {
		if j.State != entropy.Succeeded && !slices.ContainsFunc(members, func(m Member) bool { return m.Original.ID == j.ID }) {
			deps = append(deps, entropy.Dependency{Job: j.ID})
		}
	}
	return deps, err
}

// ToRetry returns the members of an array that a retry should run again, each paired with its latest retry, if any. The
// next argument is the ID of the new array.
func (dir *Directory) ToRetry(ctx context.Context, whole *entropy.Job, next entropy.JobID, states []entropy.State) ([]Member, error) {
	originals, err := dir.Members(ctx, whole.ID, states)
	if err != nil {
		return nil, err
	}
	var members []Member
	index, failed := reruns.NewIndex(dir.Journal), len(originals)
	for _, j := range originals {
		runs, err := index.Runs(ctx, j)
		if err != nil {
			return nil, err
		}
		current := reruns.Current(slices.DeleteFunc(slices.Clone(runs), func(run *entropy.Job) bool { return reruns.SubmittedAs(run) == next }))
		switch {
		case j.State == entropy.Succeeded || current.ID == j.ID:
			current = j
		case current.State == entropy.Succeeded:
			continue
		case !current.State.Terminal():
			return nil, entropy.Errorf(entropy.CodeConflict, "array %s is already being retried by %s", whole.ID, reruns.SubmittedAs(current)).
				WithHint("cancel it first, or wait")
		default:
			if current, err = dir.Journal.Job(ctx, current.ID); err != nil { // reread the job, because the index omits its environment variables
				return nil, err
			}
		}
		members = append(members, Member{j.Spec.Array.Index, j, current})
	}
	if states != nil && len(members) == 0 && int64(failed) == whole.Array.States[entropy.Failed]+whole.Array.States[entropy.Canceled] {
		return nil, entropy.Errorf(entropy.CodeConflict, "every member of array %s has succeeded, %d of them in a retry; there is nothing to retry",
			whole.ID, failed)
	}
	return members, nil
}
