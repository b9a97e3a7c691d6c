package jobs_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves J-10: the jobs of a large array are created in batches, which together contain each index once. Replaying the
// array's events rebuilds its record.
func TestPiecesOfAnArray(t *testing.T) {
	t.Parallel()
	const first, last = 7, 7 + jobs.MaxArray
	now := time.Unix(1_800_000_000, 0)
	g, err := jobs.NewGroup([]jobs.Submission{{ID: "a", Hold: true, Spec: jobs.JobSpec{Handler: "h"}, Array: &jobs.ArraySpec{First: first, Last: last}}}, "me", now)
	if err != nil {
		t.Fatal(err)
	}
	a, members, replayed := g.Arrays[0], g.Jobs, new(jobs.Array)
	ch, err := a.Change()
	for err == nil {
		a = ch.State.(*jobs.Array)
		if err := replayed.Apply(ch.Events[0]); err != nil || !reflect.DeepEqual(replayed, a) {
			t.Fatalf("the events lead to %+v, not to %+v: %v", replayed, a, err)
		}
		if a.Unmade() == 0 {
			break
		}
		piece, rest, perr := a.NextPiece(jobs.ArrayPiece)
		if perr != nil {
			t.Fatal(perr)
		}
		members = append(members, piece...)
		ch, err = a.ChangeRest(rest, now)
	}
	if err != nil || a.Rest != nil || len(members) != last-first+1 {
		t.Fatalf("%d members, the rest is %+v: %v", len(members), a.Rest, err)
	}
	for i := range members {
		if m := &members[i]; m.ID != jobs.MemberID("a", first+i) || !m.Hold {
			t.Fatalf("member %d is %s, held: %t", i, m.ID, m.Hold)
		}
	}
}
