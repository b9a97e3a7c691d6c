package actors

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
)

// A retry of an array is a new array, and a retry of a member is a new job. Both carry
// entropy.LabelRetryOf, by which the original array finds them.

// labelRetry marks the spec of a retry of an array or of its member.
func labelRetry(spec *entropy.JobSpec, original entropy.JobID) {
	if _, has := spec.Labels[entropy.LabelRetryOf]; original == "" || !has && len(spec.Labels) >= entropy.MaxLabels {
		return
	}
	labels := make(map[string]string, len(spec.Labels)+1)
	maps.Copy(labels, spec.Labels)
	labels[entropy.LabelRetryOf] = string(original)
	spec.Labels = labels
}

// unlabelRetry makes a spec the first of a new chain of retries.
func unlabelRetry(spec *entropy.JobSpec) {
	spec.Labels = maps.Clone(spec.Labels)
	if delete(spec.Labels, entropy.LabelRetryOf); len(spec.Labels) == 0 {
		spec.Labels = nil
	}
}

// retriesOf returns all jobs that retry members of an array, or of the array that it retries.
func (s *System) retriesOf(ctx context.Context, whole *entropy.Job) (all []*entropy.Job, err error) {
	for f := whole.RetriesFilter(); ; {
		page, err := s.cfg.Journal.Jobs(ctx, f)
		if err != nil {
			return nil, err
		}
		all = append(all, page.Jobs...)
		if f.Cursor = page.Next; f.Cursor == "" {
			return all, nil
		}
	}
}

// member is a member of an array, and the job that stands for it: itself, or a retry.
type member struct {
	index    int
	original *entropy.Job
	current  *entropy.Job
}

// followedMembers returns the members of an array that are in one of the states, or all, by index.
func (s *System) followedMembers(ctx context.Context, whole *entropy.Job, retries []*entropy.Job, states []entropy.State) ([]member, error) {
	originals, err := s.members(ctx, whole.ID, states)
	members := make([]member, len(originals))
	for i, current := range whole.FollowRetries(originals, retries) {
		members[i] = member{originals[i].Spec.Array.Index, originals[i], current}
	}
	return members, err
}

var unsuccessful = []entropy.State{entropy.Failed, entropy.Canceled}

// retriedMembers returns the members of an array that a retry stands for, and all its retries.
func (s *System) retriedMembers(ctx context.Context, whole *entropy.Job) ([]member, []*entropy.Job, error) {
	if whole.Array == nil || whole.Array.States[entropy.Failed]+whole.Array.States[entropy.Canceled] == 0 {
		return nil, nil, nil
	}
	retries, err := s.retriesOf(ctx, whole)
	if err != nil || len(retries) == 0 {
		return nil, nil, err
	}
	members, err := s.followedMembers(ctx, whole, retries, unsuccessful)
	return slices.DeleteFunc(members, func(m member) bool { return m.current == m.original }), retries, err
}

// addRetries adds to the job that stands for an array how its retries stand.
func (s *System) addRetries(ctx context.Context, whole *entropy.Job) error {
	members, _, err := s.retriedMembers(ctx, whole)
	if err != nil || len(members) == 0 {
		return err
	}
	slices.SortStableFunc(members, func(x, y member) int { return x.current.CreatedAt.Compare(y.current.CreatedAt) })
	r := &entropy.ArrayRetries{States: maps.Clone(whole.Array.States)}
	for _, m := range members {
		r.States[m.original.State]--
		r.States[m.current.State]++
		if id := submittedAs(m.current); !slices.Contains(r.Jobs, id) {
			r.Jobs = append(r.Jobs, id)
		}
	}
	maps.DeleteFunc(r.States, func(_ entropy.State, n int64) bool { return n == 0 })
	r.State = (&entropy.ArrayTally{States: r.States}).State()
	whole.Array.Retries = r
	return nil
}

// submittedAs returns the ID of a job's array, or its own.
func submittedAs(j *entropy.Job) entropy.JobID {
	if j.Spec.Array != nil {
		return j.Spec.Array.Of
	}
	return j.ID
}

// followDependencies lets a submission wait for the retries of an array in place of the members that
// they replace. Known remembers the answers within one call.
func (s *System) followDependencies(ctx context.Context, sub *entropy.Submission, known map[entropy.JobID][]entropy.Dependency) error {
	spec := &sub.Spec
	if len(spec.After) == 0 {
		return nil
	}
	if old, err := s.seen(ctx, sub.ID); err == nil { // a repeat gets the same, whatever was retried since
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
			if instead, err = s.standIns(ctx, d.Job, d.On == entropy.OnEnd); err != nil {
				return err
			}
			if d.On != entropy.OnEnd {
				known[d.Job] = instead
			}
		}
		if len(instead) == 0 {
			continue
		}
		if n := len(spec.After) + len(instead); n > entropy.MaxAfter {
			return entropy.Errorf(entropy.CodeTooLarge, "following the retries of array %s takes %d dependencies, at most %d are allowed; submit the job after the array and its retries have ended", d.Job, n, entropy.MaxAfter)
		}
		spec.After[i].On = entropy.OnEnd
		for _, x := range instead {
			if x.On, x.RetryOf = d.On, d.Job; !slices.Contains(spec.After, x) {
				spec.After = append(spec.After, x)
			}
		}
	}
	return nil
}

// extends reports whether followDependencies can have made followed of asked.
func extends(followed, asked []entropy.Dependency) bool {
	return len(followed) > len(asked) && slices.EqualFunc(followed[:len(asked)], asked, func(x, y entropy.Dependency) bool { return x.Job == y.Job && x.Into == y.Into }) &&
		!slices.ContainsFunc(followed[len(asked):], func(d entropy.Dependency) bool { return d.RetryOf == "" })
}

// standIns returns the jobs that must succeed for an array to succeed through its retries. It
// returns none if the array has no retries or, unless partial, if a failed member has none.
func (s *System) standIns(ctx context.Context, id entropy.JobID, partial bool) (deps []entropy.Dependency, err error) {
	a, t, err := s.tallied(ctx, id)
	if err != nil || a == nil {
		return nil, err
	}
	members, retries, err := s.retriedMembers(ctx, a.Job(&t))
	if err != nil || len(members) == 0 || !partial && (int64(len(members)) < t.States[entropy.Failed]+t.States[entropy.Canceled] || a.Rest != nil || lacksMembers(a, &t)) {
		return nil, err
	}
	replaced := make(map[entropy.JobID]int) // members of each retry that a later one stands for
	for _, j := range retries {
		replaced[submittedAs(j)]++
	}
	for _, m := range members {
		replaced[submittedAs(m.current)]--
	}
	for _, m := range members {
		if m.current.State == entropy.Succeeded && len(deps) > 0 { // nothing to wait for
			continue
		}
		d := entropy.Dependency{Job: m.current.ID}
		if whole := submittedAs(m.current); replaced[whole] == 0 {
			d.Job = whole
		}
		if !slices.Contains(deps, d) {
			deps = append(deps, d)
		}
	}
	if partial || t.State().Terminal() {
		return deps, nil
	}
	// The members that were open when the array was tallied must succeed too.
	others, err := s.members(ctx, id, nil)
	for _, j := range others {
		if j.State != entropy.Succeeded && !slices.ContainsFunc(members, func(m member) bool { return m.original.ID == j.ID }) {
			deps = append(deps, entropy.Dependency{Job: j.ID})
		}
	}
	return deps, err
}

// toRetry returns the members that a retry of an array runs again, each as its latest retry had it.
func (s *System) toRetry(ctx context.Context, whole *entropy.Job, next entropy.JobID, states []entropy.State) ([]member, error) {
	retries, err := s.retriesOf(ctx, whole)
	if err != nil {
		return nil, err
	}
	members, err := s.followedMembers(ctx, whole, retries, states)
	if err != nil || states == nil {
		return members, err
	}
	if repeat, err := s.array(ctx, next); err != nil || repeat != nil { // the same operation again creates nothing
		return members, err
	}
	failed := len(members)
	if i := slices.IndexFunc(members, func(m member) bool { return !m.current.State.Terminal() }); i >= 0 {
		return nil, entropy.Errorf(entropy.CodeConflict, "array %s is already being retried by %s", whole.ID, submittedAs(members[i].current)).WithHint("cancel it first, or wait")
	}
	members = slices.DeleteFunc(members, func(m member) bool { return m.current.State == entropy.Succeeded })
	if len(members) == 0 && int64(failed) == whole.Array.States[entropy.Failed]+whole.Array.States[entropy.Canceled] {
		return nil, entropy.Errorf(entropy.CodeConflict, "every member of array %s has succeeded, %d of them in a retry; there is nothing to retry", whole.ID, failed)
	}
	return members, nil
}

// newest returns the member whose current job was created last.
func newest(members []member) member {
	return slices.MaxFunc(members, func(x, y member) int {
		return cmp.Compare(x.current.CreatedAt.UnixNano(), y.current.CreatedAt.UnixNano())
	})
}
