package jobdir

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// A member of an array means its latest run. The journal knows only runs, and this file presents them as members.

// Follow gives an array the state of its members' latest runs. Under [jobs.WithOriginal] it only adds their counts.
func (dir *Directory) Follow(ctx context.Context, j *entropy.Job) error {
	if err := dir.AddRetries(ctx, j); err != nil || j.Array == nil || j.Array.Retries == nil || jobs.OriginalFrom(ctx) {
		return err
	}
	r := j.Array.Retries
	j.State, j.Array.States, j.Array.Held, j.Message = r.State, r.States, r.Held, ""
	if n := r.States[entropy.Failed] + r.States[entropy.Canceled]; n > 0 {
		j.Message = fmt.Sprintf("of %d members, %d did not succeed, counting their retries", j.Array.Count, n)
	}
	if !r.State.Terminal() {
		j.FinishedAt = nil
	} else if j.FinishedAt == nil || r.FinishedAt.After(*j.FinishedAt) {
		j.FinishedAt = &r.FinishedAt
	}
	return nil
}

// selectsRuns reports whether a request is about particular runs, so that its filter applies as it stands. A job cannot see
// retries, which are outside its tree.
func selectsRuns(ctx context.Context, f *entropy.JobFilter) bool {
	return jobs.OriginalFrom(ctx) || f.Number != 0 || f.Labels[jobs.LabelRetryOf] != "" || inTree(f) && core.PrincipalFrom(ctx).Role == core.RoleJob
}

func inTree(f *entropy.JobFilter) bool { return f.Parent != "" || f.Ancestor != "" }

// maxRefills bounds the reads that fill one page after runs were left out.
const maxRefills = 100

// Lister reads one page of runs.
type Lister = func(context.Context, entropy.JobFilter) (entropy.JobPage, error)

// Latest returns a page of list without the finished runs that another run of their member supersedes. If the filter
// has an array or a tree, each member's latest run takes the member's place, and has its index in Spec.Array.
func (dir *Directory) Latest(ctx context.Context, f entropy.JobFilter, list Lister) (out entropy.JobPage, err error) {
	if selectsRuns(ctx, &f) {
		return list(ctx, f)
	}
	v, limit := dir.newView(), min(cmp.Or(f.Limit, 100), entropy.MaxBatch)
	row := v.unlessSuperseded
	if f.Array != "" || inTree(&f) {
		a, err := v.selected(ctx, &f)
		if err != nil {
			return out, err
		}
		if len(a.latest) == 0 {
			return list(ctx, f)
		}
		row, f = v.inPlaceOfMember(a, f), candidates(f)
	}
	out.Jobs = []*entropy.Job{}
	for range maxRefills {
		page, err := list(ctx, f)
		if err != nil {
			return out, err
		}
		rows, read, err := fill(ctx, page.Jobs, limit-len(out.Jobs), row)
		switch {
		case err != nil:
			return out, err
		case len(page.Folded) > 0 && v.retried: // a row may stand for members of which only some were retried
			f.Fold = false
		case read < len(page.Jobs): // only list can give the cursor that follows the last row
			f.Limit = read
		case !v.retried:
			return page, nil
		default:
			out.Jobs, out.Next = append(out.Jobs, rows...), page.Next
			if page.Next == "" || len(out.Jobs) >= limit {
				return out, nil
			}
			f.Cursor, f.Limit, f.Fold = page.Next, entropy.MaxBatch, false
		}
	}
	return out, nil
}

// rowFunc returns the job that a listing shows for a run, or nil.
type rowFunc func(context.Context, *entropy.Job) (*entropy.Job, error)

// fill returns up to n rows, and how many of the runs it has read for them.
func fill(ctx context.Context, runs []*entropy.Job, n int, row rowFunc) (rows []*entropy.Job, read int, _ error) {
	for ; read < len(runs) && len(rows) < n; read++ {
		j, err := row(ctx, runs[read])
		if err != nil {
			return nil, 0, err
		}
		if j != nil {
			rows = append(rows, j)
		}
	}
	return rows, read, nil
}

// candidates returns a filter for the jobs of f's array or tree whose latest run may match f.
func candidates(f entropy.JobFilter) entropy.JobFilter {
	if len(f.States) > 0 {
		f.States = append(slices.Clip(f.States), entropy.Failed, entropy.Canceled)
	}
	return entropy.JobFilter{Array: f.Array, Parent: f.Parent, Ancestor: f.Ancestor, Tenant: f.Tenant, States: f.States,
		Limit: f.Limit, Cursor: f.Cursor, OmitEnv: f.OmitEnv}
}

// CountLatest corrects n, the number of runs that f selects, to the number that [Directory.Latest] lists.
func (dir *Directory) CountLatest(ctx context.Context, f entropy.JobFilter, n int64) (int64, error) {
	if selectsRuns(ctx, &f) {
		return n, nil
	}
	v := dir.newView()
	if f.Array != "" || inTree(&f) {
		a, err := v.selected(ctx, &f)
		if err != nil || len(a.latest) == 0 {
			return n, err
		}
		n, f.OmitEnv, f.Cursor, f.Limit = 0, true, "", 0
		row := v.inPlaceOfMember(a, f)
		for j, err := range pages.Jobs(ctx, dir.Journal.Jobs, candidates(f)) {
			if err == nil {
				j, err = row(ctx, j)
			}
			if err != nil {
				return 0, err
			} else if j != nil {
				n++
			}
		}
		return n, nil
	}
	if !slices.ContainsFunc(f.States, entropy.State.Terminal) {
		return n, nil
	}
	f.Cursor = ""
	runs, err := dir.runs(ctx, f)
	if err != nil {
		return 0, err
	}
	rows, _, err := fill(ctx, runs, len(runs), v.unlessSuperseded)
	return int64(len(rows)), err
}

// view caches the retries of the arrays that one request meets.
type view struct {
	dir     *Directory
	arrays  map[entropy.JobID]*arrayRuns
	retried bool // one of the arrays has retries
}

// arrayRuns says which runs stand for the members of an array.
type arrayRuns struct {
	number     uint64
	original   entropy.JobID                   // the array that this one retries, or its own ID
	latest     map[entropy.JobID]entropy.JobID // by the IDs of the members that were retried
	superseded map[entropy.JobID]bool          // those members, and their other retries
	ended      map[entropy.State]int64         // counts the superseded runs that have ended
}

func newArrayRuns(id entropy.JobID) *arrayRuns {
	return &arrayRuns{0, id, make(map[entropy.JobID]entropy.JobID), make(map[entropy.JobID]bool), make(map[entropy.State]int64)}
}

// forMembers returns f without the search words that are the array's number, which matches all its members.
func (a *arrayRuns) forMembers(f entropy.JobFilter) entropy.JobFilter {
	isNumber := func(word string) bool {
		return a.number != 0 && strings.TrimPrefix(word, "#") == strconv.FormatUint(a.number, 10)
	}
	f.Search = strings.Join(slices.DeleteFunc(strings.Fields(f.Search), isNumber), " ")
	return f
}

func (dir *Directory) newView() *view {
	return &view{dir: dir, arrays: make(map[entropy.JobID]*arrayRuns)}
}

// array returns the runs of an array. They are empty if it does not exist.
func (v *view) array(ctx context.Context, id entropy.JobID) (*arrayRuns, error) {
	if a := v.arrays[id]; a != nil {
		return a, nil
	}
	a := newArrayRuns(id)
	v.arrays[id] = a
	record, err := v.dir.Array(ctx, id)
	if err != nil || record == nil {
		return a, err
	}
	whole := record.Job(new(jobs.ArrayTally))
	members, retries, err := v.dir.replacedMembers(ctx, whole)
	a.number, a.original, v.retried = whole.Number, whole.OriginalArray(), v.retried || len(members) > 0
	next := make(map[entropy.JobID][]entropy.JobID)
	for _, j := range retries {
		next[j.Spec.RetryOf] = append(next[j.Spec.RetryOf], j.ID)
	}
	for _, m := range members {
		a.latest[m.Original.ID] = m.Current.ID
		a.ended[m.Original.State]++
		for runs := []entropy.JobID{m.Original.ID}; len(runs) > 0; runs = runs[1:] {
			a.superseded[runs[0]], runs = runs[0] != m.Current.ID, append(runs, next[runs[0]]...)
			delete(next, runs[0]) // submitted values of RetryOf can form a cycle
		}
	}
	for _, j := range retries {
		if a.superseded[j.ID] && j.State.Terminal() {
			a.ended[j.State]++
		}
	}
	return a, err
}

// selected returns the runs of f's array or, without one, of all arrays in its tree. In a tree, latest runs count as superseded
// too, because they appear in the places of their members.
func (v *view) selected(ctx context.Context, f *entropy.JobFilter) (*arrayRuns, error) {
	if f.Array != "" {
		return v.array(ctx, f.Array)
	}
	all, seen := newArrayRuns(""), make(map[entropy.JobID]bool)
	failed, err := v.dir.runs(ctx, entropy.JobFilter{Parent: f.Parent, Ancestor: f.Ancestor, Tenant: f.Tenant,
		States: []entropy.State{entropy.Failed, entropy.Canceled}})
	for _, j := range failed {
		if j.Spec.Array == nil || j.Spec.RetryOf != "" || seen[j.Spec.Array.Of] {
			continue
		}
		a, err := v.array(ctx, j.Spec.Array.Of)
		if err != nil {
			return nil, err
		}
		seen[j.Spec.Array.Of] = true
		maps.Copy(all.latest, a.latest)
		for id := range a.superseded { // its keys are all runs of the retried members
			all.superseded[id] = true
		}
	}
	return all, err
}

// Superseded counts the finished runs that listings leave out. Its zero value is ready, and it is safe for concurrent use.
type Superseded struct {
	mu     sync.Mutex
	key    [3]int64 // the numbers of failed jobs, canceled jobs and retries for which counts is valid
	counts map[entropy.State]int64
}

// Subtract corrects the numbers of all runs by state, so that each member counts once, as its latest run.
func (s *Superseded) Subtract(ctx context.Context, dir *Directory, states map[entropy.State]int64) error {
	key := [3]int64{states[entropy.Failed], states[entropy.Canceled]}
	r, ok := dir.Journal.(runReader)
	if !ok || key[0]+key[1] == 0 || jobs.OriginalFrom(ctx) {
		return nil
	}
	arrays, err := r.LabelValues(ctx, jobs.LabelRetryOf)
	if err != nil {
		return err
	}
	for _, n := range arrays {
		key[2] += n
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if key != s.key {
		counts := make(map[entropy.State]int64)
		for id := range arrays {
			a, err := dir.newView().array(ctx, entropy.JobID(id))
			if err != nil {
				return err
			}
			for state, n := range a.ended {
				counts[state] += n
			}
		}
		s.key, s.counts = key, counts
	}
	for state, n := range s.counts {
		states[state] = max(0, states[state]-n) // the journal may be ahead of the caller's numbers
	}
	return nil
}

// unlessSuperseded is the [rowFunc] for a listing of any jobs. Unfinished runs always stay, so that they can be stopped.
// j may be incomplete; see [Directory.runs].
func (v *view) unlessSuperseded(ctx context.Context, j *entropy.Job) (*entropy.Job, error) {
	if !j.State.Terminal() || j.Spec.RetryOf == "" && (j.Spec.Array == nil || j.State == entropy.Succeeded) {
		return j, nil
	}
	id, err := v.originalArray(ctx, j)
	if err != nil || id == "" {
		return j, err
	}
	a, err := v.array(ctx, id)
	if a.superseded[j.ID] {
		return nil, err
	}
	return j, err
}

// originalArray is like [entropy.Job.OriginalArray] for a job that may lack its labels.
func (v *view) originalArray(ctx context.Context, j *entropy.Job) (entropy.JobID, error) {
	switch {
	case j.Version > 0 || j.Spec.RetryOf == "":
		return j.OriginalArray(), nil
	case j.Spec.Array != nil:
		a, err := v.array(ctx, j.Spec.Array.Of)
		return a.original, err
	}
	j, err := v.dir.Journal.Job(ctx, j.ID)
	if err != nil {
		return "", err
	}
	return j.OriginalArray(), nil
}

// inPlaceOfMember returns the [rowFunc] for the jobs of f's array or tree.
func (v *view) inPlaceOfMember(a *arrayRuns, f entropy.JobFilter) rowFunc {
	f.Array, f.Parent, f.Ancestor = "", "", ""
	return func(ctx context.Context, j *entropy.Job) (*entropy.Job, error) {
		f := a.forMembers(f)
		if id := a.latest[j.ID]; id != "" {
			run, err := v.dir.Journal.Job(ctx, id)
			if err == nil && run.Spec.Array != nil && f.Search != "" {
				var retry *arrayRuns
				retry, err = v.array(ctx, run.Spec.Array.Of)
				f = retry.forMembers(f)
			}
			if err != nil {
				return nil, err
			}
			run = new(*run.Summary())
			if run.Spec.Array = cmp.Or(run.Spec.Array, j.Spec.Array); f.OmitEnv { // the retry of a single member is in no array
				pages.OmitEnv(run)
			}
			j = run
		} else if a.superseded[j.ID] {
			return nil, nil
		}
		if !f.Selects(j) {
			return nil, nil
		}
		return j, nil
	}
}
