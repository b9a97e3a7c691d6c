package jobs

import (
	"slices"
	"testing"
)

// A delivery lists all of a member's artifacts, including those that came with its completion.
func TestDeliveryCompletesAMembersFiles(t *testing.T) {
	for _, early := range []string{"member-1/a", "member-1/b"} {
		attempt := Attempt{Artifacts: []Artifact{{Name: "a"}, {Name: early}}}
		attempt.addMemberFiles(1, []Artifact{{Name: "a"}, {Name: "b"}})
		if want := []Artifact{{Name: "a"}, {Name: "member-1/a"}, {Name: "member-1/b"}}; !slices.Equal(attempt.Artifacts, want) || len(attempt.Notes) > 0 {
			t.Errorf("after %s: %+v, notes %q", early, attempt.Artifacts, attempt.Notes)
		}
	}
}
