package claims

import (
	"testing"

	"github.com/entropy-fabric/entropy"
)

// An attempt asked for equal work twice before an upgrade, which left no claims, and once after it.
func TestChildrenFromBeforeAnUpgradeKeepTheirPlaces(t *testing.T) {
	table, j := New(), new(entropy.Job)
	table.Claim(j, &Claim{Assignment: "first", Requests: []Request{{Name: "key:x/3", Work: "w"}}}, 0)
	for _, name := range []string{"key:x/1", "key:x/2", "key:x/3"} {
		got, _ := table.Claim(j, &Claim{Assignment: "second", Requests: []Request{{Name: name, Work: "w", Taken: true}}}, 0)
		if got[0].Name != name {
			t.Errorf("%s gets %s", name, got[0].Name)
		}
	}
}
