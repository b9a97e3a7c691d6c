package slurmcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

// errNoJob is Slurm's wording, which tools look for.
var errNoJob = errors.New("Invalid job id specified") //nolint:staticcheck,revive // Slurm's capital

// list returns the jobs that a filter selects, from all pages. The members of an array appear as their latest runs, like
// jobs that Slurm has requeued. Other listings are Slurm's accounting, and have every run under its own job ID.
func (s *session) list(ctx context.Context, f entropy.JobFilter) (records []*record, err error) {
	newest := map[entropy.JobID]int{} // the highest listed index of each array
	err = s.walk(ctx, f, func(r *record) bool {
		if a := r.Spec.Array; a != nil {
			newest[a.Of] = max(newest[a.Of], a.Index)
		}
		records = append(records, r)
		return true
	})
	if err != nil {
		return nil, err
	}
	for id, index := range newest {
		f.Array, f.Fold = id, false // the next call needs the members in order
		more, err := s.laterMembers(ctx, f, index)
		if err != nil {
			return nil, err
		}
		records = append(records, more...)
	}
	return records, nil
}

// walk calls the visit function for each job that f selects, newest first, until that function returns false.
func (s *session) walk(ctx context.Context, f entropy.JobFilter, visit func(*record) bool) error {
	for j, err := range pages.Jobs(jobs.WithOriginal(ctx, f.Array == ""), s.page, f) {
		if err != nil {
			return err
		}
		if f.Array != "" {
			j.Spec.Array.Of = f.Array
		}
		r, err := s.record(ctx, j)
		if err != nil {
			return err
		}
		if !visit(r) {
			return nil
		}
	}
	return nil
}

// page returns one page of jobs, without their environment variables. The control plane may list one array member in
// place of several waiting ones. In that case, page recreates the omitted members as copies of the listed one, changing
// only the ID and index. Their other fields may be wrong, so the copies are suitable only as input to the fold
// function.
func (s *session) page(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	f.OmitEnv = true
	page, err := s.service.Jobs(ctx, f)
	if len(page.Folded) == 0 {
		return page, err
	}
	var all []*entropy.Job
	for _, j := range page.Jobs {
		for _, index := range slices.Backward(page.Folded[j.ID]) {
			member, place := *j, *j.Spec.Array
			place.Index = index
			member.ID, member.Spec.Array = entropy.MemberID(place.Of, index), &place
			all = append(all, &member)
		}
		all = append(all, j)
	}
	page.Jobs = all
	return page, err
}

// laterMembers completes the listing of the large array f.Array, which creates its members gradually. The index
// argument is the highest index listed so far. The result has a record for each member that was created during the
// listing, and a single record for all members that do not exist yet.
func (s *session) laterMembers(ctx context.Context, f entropy.JobFilter, index int) (records []*record, err error) {
	array, err := s.array(ctx, f.Array)
	if err != nil || array == nil || array.Array.Count <= jobs.MaxArray {
		return nil, err
	}
	last, err := s.service.Job(ctx, entropy.MemberID(f.Array, array.Array.Last))
	if err != nil {
		return nil, unlessMissing(err)
	}
	created := index
	if err := s.walk(ctx, entropy.JobFilter{Array: f.Array, Limit: 1}, func(r *record) bool {
		created = r.indexes[0].first
		return false
	}); err != nil {
		return nil, err
	}
	if last.Version == 0 && created < array.Array.Last && f.Selects(last) {
		rest, err := s.record(ctx, last)
		if err != nil {
			return nil, err
		}
		rest.indexes, records = spans{{created + 1, array.Array.Last}}, append(records, rest)
	}
	if created > index {
		err = s.walk(ctx, f, func(r *record) bool {
			i := r.indexes[0].first
			if index < i && i <= created {
				records = append(records, r)
			}
			return index < i
		})
	}
	return records, err
}

func unlessMissing(err error) error {
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return nil
	}
	return err
}

// array returns the job that represents an array, or nil if there is no such array. It caches the result.
func (s *session) array(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	if j, known := s.arrays[id]; known {
		return j, nil
	}
	j, err := s.service.Job(ctx, id)
	if unlessMissing(err) != nil {
		return nil, err
	}
	if err != nil || j.Array == nil {
		j = nil
	}
	if s.arrays == nil {
		s.arrays = map[entropy.JobID]*entropy.Job{}
	}
	s.arrays[id] = j
	return j, nil
}

// record converts a job to a record. For an array member, it also looks up the array's job number.
func (s *session) record(ctx context.Context, j *entropy.Job) (*record, error) {
	r := newRecord(j)
	a := j.Spec.Array
	if a == nil {
		return r, nil
	}
	array, err := s.array(ctx, a.Of)
	if r.array = string(a.Of); array != nil {
		r.array = cli.JobRef(array)
	}
	return r, err
}

// slurmID matches 17, 17_3, 17_[1-3,7] and 17_*.
var slurmID = lazyregexp.New(`^([1-9][0-9]{0,17})(?:_(?:([0-9]+)|\[([^\]]*)\]|(\*)))?$`)

// target is a resolved job argument: a job, an array, or some members of an array.
type target struct {
	job     *entropy.Job
	indexes spans // nil selects all members
}

// resolve resolves a job reference in Slurm's or Entropy's syntax. It returns errNoJob if there is no such job.
func (s *session) resolve(ctx context.Context, ref string) (t target, err error) {
	m := slurmID().FindStringSubmatch(ref)
	if m == nil {
		t.job, err = s.byReference(ctx, ref)
		return t, err
	}
	number, _ := strconv.ParseUint(m[1], 10, 63) // the pattern rules out overflow
	page, err := s.service.Jobs(ctx, entropy.JobFilter{Number: number, Limit: 1, OmitEnv: true})
	if err != nil {
		return t, err
	}
	if i := slices.IndexFunc(page.Jobs, func(j *entropy.Job) bool { return j.Number == number }); i >= 0 {
		t.job = page.Jobs[i]
	}
	if m[2]+m[3] != "" {
		var ok bool
		if t.indexes, ok = parseSpans(m[2] + m[3]); !ok {
			return t, fmt.Errorf("invalid array indexes in %q", ref)
		}
	}
	switch {
	case t.job != nil && t.job.Array != nil && ref != m[1]:
		return t, nil
	case t.job != nil && t.job.Spec.Batch != nil && ref == m[1]: // a number printed by sbatch takes precedence over an identical job ID
		return t, nil
	}
	t.job, err = s.byReference(ctx, ref)
	return target{job: t.job}, err
}

// byReference returns the job for a reference in Entropy's syntax.
func (s *session) byReference(ctx context.Context, ref string) (*entropy.Job, error) {
	id, err := s.ResolveJob(ctx, s.service, ref)
	if err == nil {
		var j *entropy.Job
		if j, err = s.service.Job(ctx, id); err == nil {
			return j, nil
		}
	}
	if code := entropy.ErrorCode(err); code == entropy.CodeNotFound || code == entropy.CodeInvalid {
		return nil, errNoJob
	}
	return nil, err
}

// find returns the jobs that ref identifies. It may leave out members of an array that are not in one of the states;
// nil means all states.
func (s *session) find(ctx context.Context, ref string, states []entropy.State) ([]*record, error) {
	t, err := s.resolve(ctx, ref)
	if err != nil {
		return nil, err
	}
	return s.expand(ctx, t, states)
}

// fewMembers is the size of the largest index range whose members are fetched one by one. For a larger range, the whole
// array is listed.
const fewMembers = 8

// expand returns the records of a target; see find.
func (s *session) expand(ctx context.Context, t target, states []entropy.State) (records []*record, err error) {
	if t.job.Array == nil {
		r, err := s.record(ctx, t.job)
		r.single = true
		return []*record{r}, err
	}
	if len(t.indexes) == 1 && t.indexes[0].last-t.indexes[0].first < fewMembers {
		for i := t.indexes[0].first; i <= t.indexes[0].last; i++ {
			j, err := s.member(ctx, t.job, i)
			if unlessMissing(err) != nil {
				return nil, err
			} else if err != nil {
				continue
			}
			r, err := s.record(ctx, j)
			if err != nil {
				return nil, err
			}
			r.single, records = true, append(records, r)
		}
		return records, nil
	}
	if records, err = s.list(ctx, entropy.JobFilter{Array: t.job.ID, States: states, Fold: s.folds && t.indexes == nil}); err != nil || t.indexes == nil {
		return records, err
	}
	return slices.DeleteFunc(records, func(r *record) bool {
		if len(r.indexes) > 0 {
			r.indexes = t.indexes.within(r.indexes[0])
		}
		return len(r.indexes) == 0
	}), nil
}

// member returns the latest run of a member of an array, as that member.
func (s *session) member(ctx context.Context, array *entropy.Job, index int) (*entropy.Job, error) {
	j, err := s.service.Job(ctx, entropy.MemberID(array.ID, index))
	if err != nil || !reruns.Unsuccessful(j) {
		return j, err
	}
	latest, err := s.service.ResolveJob(ctx, jobs.Ref{Text: string(j.ID)})
	if err == nil {
		latest.Job.Spec.Array = j.Spec.Array
	}
	return latest.Job, err
}

// findAll returns the distinct jobs that refs identify, and the refs that match no job.
func (s *session) findAll(ctx context.Context, refs []string, states []entropy.State) (records []*record, unknown []string, err error) {
	for _, ref := range refs {
		found, err := s.find(ctx, strings.TrimSpace(ref), states)
		if errors.Is(err, errNoJob) {
			unknown = append(unknown, ref)
		} else if err != nil {
			return nil, nil, err
		}
		records = append(records, found...)
	}
	return distinct(records), unknown, nil
}

// distinct removes the records of jobs that were already seen.
func distinct(records []*record) []*record {
	seen := make(map[entropy.JobID]*record, len(records))
	return slices.DeleteFunc(records, func(r *record) bool {
		first := seen[r.ID]
		if first == nil {
			seen[r.ID] = r
		} else {
			first.indexes = slices.Concat(first.indexes, r.indexes).merged()
		}
		return first != nil
	})
}

// fold sorts records by ID. Within each array, it merges the members that have never started and are in the same state
// into one record, which is printed like 17_[2-9].
func fold(records []*record) []*record {
	type kind struct {
		array    string
		state    state
		priority int
		blocked  bool
	}
	slices.SortStableFunc(records, compareIDs)
	first := map[kind]*record{}
	return slices.DeleteFunc(records, func(r *record) bool {
		if r.array == "" || r.single || r.StartedAt != nil || r.state != pending && r.state != canceled {
			return false
		}
		k := kind{r.array, r.state, r.priority(), r.Blocked}
		into := first[k]
		if into == nil {
			first[k], r.folded = r, true
			return false
		}
		for _, s := range r.indexes {
			into.indexes = into.indexes.add(s)
		}
		return true
	})
}

// unfold sorts records by ID, and expands any record that represents several array members into one record per member.
func unfold(records []*record) (each []*record) {
	slices.SortStableFunc(records, compareIDs)
	for _, r := range records {
		if r.array == "" || r.Version != 0 {
			each = append(each, r)
			continue
		}
		for _, s := range r.indexes {
			for i := s.first; i <= s.last; i++ {
				member := *r
				member.indexes = spans{{i, i}}
				each = append(each, &member)
			}
		}
	}
	return each
}
