package jobdir

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// Array returns the array with the given ID, or nil if there is none.
func (dir *Directory) Array(ctx context.Context, id entropy.JobID) (*jobs.Array, error) {
	d, err := dir.Journal.Document(ctx, core.Entity(jobs.KindArray, string(id)))
	switch {
	case entropy.ErrorCode(err) == entropy.CodeNotFound:
		return nil, nil
	case err != nil:
		return nil, err
	}
	return d.(*jobs.Array), nil
}

// Tally returns an array and the states of its members; nil if there is no array with this ID.
func (dir *Directory) Tally(ctx context.Context, id entropy.JobID) (a *jobs.Array, t jobs.ArrayTally, err error) {
	if a, err = dir.Array(ctx, id); err != nil || a == nil {
		return nil, t, err
	}
	if t, err = dir.Journal.Members(ctx, id); err != nil {
		return a, t, err
	}
	if t.AddRest(a); lacksMembers(a, &t) { // it may have been pruned between the two reads
		if still, err := dir.Array(ctx, id); err != nil || still == nil {
			return nil, jobs.ArrayTally{}, err
		}
	}
	return a, t, nil
}

func lacksMembers(a *jobs.Array, t *jobs.ArrayTally) bool {
	n := int64(0)
	for _, members := range t.States {
		n += members
	}
	return n < int64(a.Count)
}

// CheckWhole returns an error if an earlier release of Entropy pruned some of an array's members. Such an array cannot
// be a dependency, because a pruned member may have failed.
func (dir *Directory) CheckWhole(ctx context.Context, id entropy.JobID) error {
	a, t, err := dir.Tally(ctx, id)
	if err == nil && a != nil && lacksMembers(a, &t) {
		return entropy.Errorf(entropy.CodeConflict, "the outcome of array %s is unknown, because some of its members were pruned; nothing was submitted", id).
			WithHint("submit the job without this dependency")
	}
	return err
}

// UnmadeMember returns the member of a large array that has this ID and has not been created yet, or nil.
func (dir *Directory) UnmadeMember(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	dot := strings.LastIndexByte(string(id), '.')
	index, _ := strconv.Atoi(string(id[dot+1:])) // a non-numeric suffix fails the comparison below
	if dot < 0 || index < jobs.ArrayPiece || entropy.MemberID(id[:dot], index) != id {
		return nil, nil
	}
	a, err := dir.Array(ctx, id[:dot])
	if err != nil || a == nil {
		return nil, err
	}
	return a.MemberOfRest(index), nil
}

// NotMade returns the error for a command to a member that has not been created yet.
func NotMade(j *entropy.Job) error {
	return entropy.Errorf(entropy.CodeConflict, "member %s of array %s has not been created yet: a large array creates its members as earlier ones start",
		j.ID, j.Spec.Array.Of).
		WithHint("use the ID of the whole array, or wait until the member is created")
}

// CheckUnused returns an error if id belongs to an array, or to an array member that has not been created yet.
func (dir *Directory) CheckUnused(ctx context.Context, id entropy.JobID) error {
	a, err := dir.Array(ctx, id)
	if err != nil {
		return err
	}
	if a != nil {
		return entropy.Errorf(entropy.CodeConflict, "the ID %s is already used by an array", id).WithHint("choose another ID")
	}
	m, err := dir.UnmadeMember(ctx, id)
	if m != nil {
		return entropy.Errorf(entropy.CodeConflict, "the ID %s is already used by an array member", id).WithHint("choose another ID")
	}
	return err
}

// Members returns an array's members in the given states, sorted by index. Empty states selects all members.
func (dir *Directory) Members(ctx context.Context, array entropy.JobID, states []entropy.State) ([]*entropy.Job, error) {
	all, err := pages.Collect(pages.Jobs(ctx, dir.Journal.Jobs, entropy.JobFilter{Array: array, States: states}))
	slices.SortFunc(all, func(x, y *entropy.Job) int { return x.Spec.Array.Index - y.Spec.Array.Index })
	return all, err
}
