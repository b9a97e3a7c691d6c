package claims

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// An attempt submitted the same child three times: twice under an older release, which recorded no claims, and once
// after the upgrade. Later attempts get those children in the same order.
func TestChildrenFromBeforeAnUpgradeKeepTheirPlaces(t *testing.T) {
	table, j := New(), new(entropy.Job)
	old := []jobs.ChildClaim{{Name: Adopted + "1", Work: "w"}, {Name: Adopted + "2", Work: "w"}}
	table.Claim(j, &Claim{Assignment: "first", Existing: old, Requests: []Request{{Name: "key:x/3", ID: "3", Work: "w"}}}, 0)
	for _, spec := range []string{"x", "changed"} {
		for i, want := range []string{Adopted + "1", Adopted + "2", "key:x/3"} {
			r := Request{Name: fmt.Sprintf("key:%s/%d", spec, i+1), Work: "w"}
			if spec == "x" {
				r.ID = entropy.JobID(strconv.Itoa(i + 1))
			}
			if got, _ := table.Claim(j, &Claim{Assignment: entropy.AssignmentID(spec), Requests: []Request{r}}, 0); got[0].Name != want {
				t.Errorf("%s gets %s, want %s", r.Name, got[0].Name, want)
			}
		}
	}
}

// A pool of the 0.3.0 Python client shares calls only with a pool that has the same key, also if 0.4.0 recorded the claim.
func TestOldPoolsWithDifferentKeysShareNoCalls(t *testing.T) {
	table, j := New(), new(entropy.Job)
	table.Claim(j, &Claim{Assignment: "first", Requests: []Request{{Name: "key:a/1", Work: "w"}}}, 0)
	for attempt, name := range []string{"key:b/1", "key:c/1", "key:a/1", "key:b/1"} {
		r := Request{Name: name, Work: "w"}
		r.SeparatePools(&entropy.JobSpec{Inputs: []entropy.Input{{Path: "entropy-call.pickle"}}})
		got, _ := table.Claim(j, &Claim{Assignment: entropy.AssignmentID(strconv.Itoa(attempt)), Requests: []Request{r}}, 0)
		if got[0].Name != name || got[0].Known != (attempt >= 2) {
			t.Errorf("attempt %d asks for %s, and gets %+v", attempt, name, got[0])
		}
	}
}
