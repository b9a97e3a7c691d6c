package actors

import (
	"testing"

	"github.com/entropy-fabric/entropy"
)

func TestNewMembersAreBoundedAndNeverStale(t *testing.T) {
	m := &newMembers{jobs: make(map[entropy.JobID]newMember)}
	commitAll := func(version uint64) {
		events := []entropy.Event{{Attrs: make([]byte, maxNewMemberBytes/10)}}
		for i := range 100 {
			spec := entropy.JobSpec{Array: &entropy.ArrayMember{Of: "a", Index: i}}
			m.changed(&entropy.Job{ID: entropy.MemberID("a", i), State: entropy.Pending, Version: version, Spec: spec}, events)
		}
	}
	commitAll(1)
	if j, err := m.Job(t.Context(), "a.0"); err != nil || j.ID != "a.0" || len(m.jobs) != 10 {
		t.Fatalf("%d members are kept; the first is %v, %v", len(m.jobs), j, err)
	}
	if commitAll(2); len(m.jobs) > 0 || m.bytes != 0 {
		t.Errorf("%d members of %d bytes are kept after they changed", len(m.jobs), m.bytes)
	}
}
