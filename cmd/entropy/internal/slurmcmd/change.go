package slurmcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

var errFinished = errors.New("Job has already finished") //nolint:staticcheck,revive // Slurm's wording

// selection holds the jobs that a command is to change.
type selection struct {
	records []*record
	arrays  map[entropy.JobID]string // whole arrays, with their numbers
	unknown []string                 // references that match no job
}

func (c *selection) addArray(id entropy.JobID, number string) {
	if c.arrays == nil {
		c.arrays = map[entropy.JobID]string{}
	}
	c.arrays[id] = number
}

// widenToArrays handles large arrays, which create their members gradually. A member that does not exist yet cannot be
// changed individually, so if the selection includes one, its whole array is selected instead of the members.
func (c *selection) widenToArrays() {
	for _, r := range c.records {
		if r.array != "" && r.Version == 0 {
			c.addArray(r.Spec.Array.Of, r.array)
		}
	}
	c.records = slices.DeleteFunc(c.records, func(r *record) bool { return r.array != "" && c.arrays[r.Spec.Array.Of] != "" })
}

// choose resolves job references to a selection, without listing the members of whole arrays.
func (s *session) choose(ctx context.Context, refs []string) (chosen selection, err error) {
	for _, ref := range refs {
		t, err := s.resolve(ctx, ref)
		var found []*record
		switch {
		case err != nil:
		case t.job.Array != nil && t.indexes == nil:
			chosen.addArray(t.job.ID, cli.JobRef(t.job))
		default:
			if found, err = s.expand(ctx, t, nil); err == nil && len(found) == 0 {
				err = errNoJob
			}
		}
		if errors.Is(err, errNoJob) {
			chosen.unknown = append(chosen.unknown, ref)
		} else if err != nil {
			return chosen, err
		}
		chosen.records = append(chosen.records, found...)
	}
	chosen.records = distinct(chosen.records)
	return chosen, nil
}

// change applies a verb, such as cancel or hold, to the selected jobs. It calls the "finished" callback for each job or
// array that had already ended.
func (s *session) change(ctx context.Context, verb entropy.Verb, chosen selection, finished func(name string)) error {
	names := maps.Clone(chosen.arrays)
	if names == nil {
		names = map[entropy.JobID]string{}
	}
	ids := slices.Sorted(maps.Keys(names))
	// Change pending jobs first, newest first, so that none starts in a slot that a canceled job frees.
	slices.SortStableFunc(chosen.records, func(a, b *record) int {
		return cmp.Or(cmp.Compare(a.state.code, b.state.code), compareIDs(b, a))
	})
	for _, r := range chosen.records {
		switch {
		case r.FinishedAt != nil:
			finished(r.id())
		case r.array != "" && r.Version == 0:
			s.fail(fmt.Errorf("cannot %s %s_[%s]: a large array creates its members as earlier ones start; name the whole array, %[2]s", verb, r.array, r.indexes))
		default:
			ids, names[r.ID] = append(ids, r.ID), r.id()
		}
	}
	for batch := range slices.Chunk(ids, entropy.MaxBatch) {
		request := entropy.BulkRequest{Verb: verb, IDs: batch, Operation: entropy.Operation{ID: entropy.NewID()}}
		var reply entropy.BulkReply
		if err := s.connect(ctx, func() (err error) { reply, err = s.service.Bulk(ctx, request); return err }); err != nil {
			return err
		}
		for _, item := range reply.Items {
			name := cmp.Or(names[item.ID], string(item.ID))
			if err := item.Err(); entropy.ErrorCode(err) == entropy.CodeConflict {
				finished(name)
			} else if err != nil {
				s.fail(fmt.Errorf("job %s: %w", name, err))
			}
		}
	}
	return nil
}
