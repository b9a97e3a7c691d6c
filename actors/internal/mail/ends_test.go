package mail

import (
	"context"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// prunedIndex returns an index whose journal has no children left.
func prunedIndex() *EndIndex {
	return &EndIndex{Bell: bell.New(), Jobs: func(context.Context, entropy.JobFilter) (entropy.JobPage, error) { return entropy.JobPage{}, nil }}
}

func TestEndOfAReusedID(t *testing.T) {
	x, actor := prunedIndex(), &entropy.Job{ID: "a"}
	child := &entropy.Job{ID: "c", Lineage: &jobs.Lineage{Parent: "a", Ancestors: []entropy.JobID{"a"}}}
	for i := range uint64(3) {
		if ends, err := x.after(t.Context(), actor, 0); err != nil || uint64(len(ends)) != i {
			t.Fatalf("after %d children, the ends are %v, %v", i, ends, err)
		}
		x.Follow(child, []entropy.Event{{Seq: 2*i + 1, Type: entropy.JobSubmitted}})
		x.Follow(child, []entropy.Event{{Seq: 2*i + 2, Type: entropy.JobSucceeded}})
	}
}

func TestPrunedEndIsNotLost(t *testing.T) {
	s := New(Config{Ends: prunedIndex(), TakenOver: map[entropy.AssignmentID]bool{"x": true}})
	actor := &entropy.Job{ID: "a", Lease: &jobs.Lease{AssignmentID: "x"}}
	actor.Actor = new(actor.ActorRecord())
	actor.Spec.Retry.NoRetry, actor.Actor.Ends = true, 7
	for seq, want := range map[uint64]entropy.Code{7: "", 8: entropy.CodeConflict} {
		if err := s.checkEnd(t.Context(), actor, seq); entropy.ErrorCode(err) != want {
			t.Errorf("end %d: got %v, want code %q", seq, err, want)
		}
	}
}
