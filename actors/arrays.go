package actors

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
)

// array returns an array, or nil if there is none of this ID.
func (s *System) array(ctx context.Context, id entropy.JobID) (*entropy.Array, error) {
	d, err := s.cfg.Journal.Document(ctx, entropy.Entity(entropy.KindArray, string(id)))
	switch {
	case entropy.ErrorCode(err) == entropy.CodeNotFound:
		return nil, nil
	case err != nil:
		return nil, err
	}
	return d.(*entropy.Array), nil
}

// tallied returns an array and how all its members stand; nil if there is none of this ID.
func (s *System) tallied(ctx context.Context, id entropy.JobID) (a *entropy.Array, t entropy.ArrayTally, err error) {
	if a, err = s.array(ctx, id); err != nil || a == nil {
		return nil, t, err
	}
	if t, err = s.cfg.Journal.Members(ctx, id); err != nil {
		return a, t, err
	}
	if t.AddRest(a); lacksMembers(a, &t) { // it may have been pruned between the two reads
		if still, err := s.array(ctx, id); err != nil || still == nil {
			return nil, entropy.ArrayTally{}, err
		}
	}
	return a, t, nil
}

func lacksMembers(a *entropy.Array, t *entropy.ArrayTally) bool {
	n := int64(0)
	for _, members := range t.States {
		n += members
	}
	return n < int64(a.Count)
}

// checkWhole refuses a dependency on an array of which an earlier release pruned some members:
// one of those may have failed.
func (s *System) checkWhole(ctx context.Context, id entropy.JobID) error {
	a, t, err := s.tallied(ctx, id)
	if err == nil && a != nil && lacksMembers(a, &t) {
		return entropy.Errorf(entropy.CodeConflict, "the outcome of array %s is unknown, because some of its members were pruned; nothing was submitted", id).
			WithHint("submit the job without this dependency")
	}
	return err
}

// memberOfRest returns the member of a large array that has this ID and is not a job, or nil.
func (s *System) memberOfRest(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	dot := strings.LastIndexByte(string(id), '.')
	index, _ := strconv.Atoi(string(id[dot+1:])) // what is no number fails the comparison
	if dot < 0 || index < entropy.ArrayPiece || entropy.MemberID(id[:dot], index) != id {
		return nil, nil
	}
	a, err := s.array(ctx, id[:dot])
	if err != nil || a == nil {
		return nil, err
	}
	return a.MemberOfRest(index), nil
}

// notMade refuses to treat one member of an array's rest by itself.
func notMade(j *entropy.Job) error {
	return entropy.Errorf(entropy.CodeConflict, "member %s of array %s has not been created yet: a large array creates its members as earlier ones start", j.ID, j.Spec.Array.Of).
		WithHint("use the ID of the whole array, or wait until the member is created")
}

// notAnArray refuses for a job the ID of an array, or of a member that is not made yet.
func (s *System) notAnArray(ctx context.Context, id entropy.JobID) error {
	a, err := s.array(ctx, id)
	if err != nil {
		return err
	}
	if a != nil {
		return entropy.Errorf(entropy.CodeConflict, "the ID %s is already used by an array", id).WithHint("choose another ID")
	}
	m, err := s.memberOfRest(ctx, id)
	if m != nil {
		return entropy.Errorf(entropy.CodeConflict, "the ID %s is already used by an array member", id).WithHint("choose another ID")
	}
	return err
}

// seen returns a job, or the job that stands for an array or for a member that is not made.
func (s *System) seen(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	if err := entropy.ValidateID("job id", string(id)); err != nil {
		return nil, err
	}
	j, missing := s.cfg.Journal.Job(ctx, id)
	if entropy.ErrorCode(missing) != entropy.CodeNotFound {
		return j, missing
	}
	a, t, err := s.tallied(ctx, id)
	switch {
	case err != nil:
		return nil, err
	case a != nil:
		return a.Job(&t), nil
	}
	if m, err := s.memberOfRest(ctx, id); m != nil || err != nil {
		return m, err
	}
	return s.cfg.Journal.Job(ctx, id) // the feeder may have made it meanwhile
}

// members calls f with every member of an array in one of the states, the lowest
// index first.
func (s *System) members(ctx context.Context, array entropy.JobID, states []entropy.State) ([]*entropy.Job, error) {
	f := entropy.JobFilter{Array: array, States: states, Limit: entropy.MaxBatch}
	var all []*entropy.Job
	for {
		page, err := s.cfg.Journal.Jobs(ctx, f)
		if err != nil {
			return nil, err
		}
		all = append(all, page.Jobs...)
		if page.Next == "" {
			break
		}
		f.Cursor = page.Next
	}
	slices.SortFunc(all, func(x, y *entropy.Job) int { return x.Spec.Array.Index - y.Spec.Array.Index })
	return all, nil
}

// wishAll has a wish carried out on every member of an array that has not ended.
func (s *System) wishAll(ctx context.Context, w *wish, whole *entropy.Job) (*entropy.Job, error) {
	if whole.State.Terminal() {
		if w.verb == "cancel" && whole.State == entropy.Canceled {
			return whole, nil
		}
		ended := entropy.Errorf(entropy.CodeConflict, "every member of array %s has already finished", whole.ID)
		if s.addRetries(ctx, whole) == nil && whole.Array.Retries != nil && !slices.Contains(unsuccessful, whole.Array.Retries.State) {
			return nil, ended // a retry would be refused
		}
		return nil, ended.WithHint("rerun the members that did not succeed with entropy retry %s", whole.ID)
	}
	if whole.Array.Last >= entropy.MaxArray { // its rest comes first: members that are made meanwhile then have the wish
		if _, err := s.feeder.Ask(ctx, w).Await(ctx); err != nil {
			return nil, err
		}
	}
	open, err := s.members(ctx, whole.ID, []entropy.State{entropy.Scheduled, entropy.Pending, entropy.Assigned, entropy.Running, entropy.Lost, entropy.Retrying})
	if err != nil {
		return nil, err
	}
	errs := make([]error, len(open))
	s.parallel(len(open), func(i int) {
		part := *w
		part.id, part.op = open[i].ID, partOf(ctx, w.op, open[i].ID)
		_, errs[i] = s.wish(ctx, &part)
	})
	for _, err := range errs {
		if err != nil && entropy.ErrorCode(err) != entropy.CodeConflict { // it ended meanwhile
			return nil, err
		}
	}
	return s.seen(ctx, whole.ID)
}

// partOf returns the part that one job has in an operation on many.
func partOf(ctx context.Context, op entropy.Operation, id entropy.JobID) entropy.Operation {
	if op.ID != "" {
		op.ID = string(derivedID("part", entropy.PrincipalFrom(ctx).String(), op.ID, string(id)))
	}
	return op
}

// retryArray makes a new array of the members that did not succeed, or of all
// when all did.
func (s *System) retryArray(ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
	c := s.newCloning(ctx, op)
	if err := c.addArray(ctx, id); err != nil {
		return nil, err
	}
	if err := c.accept(ctx); err != nil {
		return nil, err
	}
	return s.seen(ctx, c.to[id])
}

// retried returns the spec of a job that runs another again.
func retried(old *entropy.Job) entropy.JobSpec {
	spec := old.Spec
	spec.RetryOf = old.ID
	labelRetry(&spec, old.OriginalArray())
	spec.NotBefore, spec.NotAfter = nil, nil // they belong to the old job's time
	spec.Array = nil                         // the array is complete without it
	spec.Console = nil                       // no client stays with this one
	return spec
}

func notEnded(j *entropy.Job) error {
	return entropy.Errorf(entropy.CodeConflict, "job %s is %s; only a finished job can be retried", j.ID, j.State).WithHint("cancel it first, or wait")
}
