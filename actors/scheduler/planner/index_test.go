package planner

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/entropy-fabric/entropy"
)

// The index answers as a map does, while it grows and while entries leave it.
func TestIndex(t *testing.T) {
	t.Parallel()
	chance := rand.New(rand.NewPCG(1, 2))
	for _, jobs := range []int{3, 11, 1400} {
		var x index
		want := make(map[entropy.JobID]*entry)
		for range 20_000 {
			id := entropy.JobID(strconv.Itoa(chance.IntN(jobs)))
			switch e := want[id]; {
			case x.get(id) != e || e != nil && e.id() != id:
				t.Fatalf("job %s: %v, want %v", id, x.get(id), e)
			case e == nil:
				want[id] = x.add(id)
			default:
				delete(want, id)
				x.remove(id)
			}
		}
		if all := slices.Collect(x.all); len(all) != len(want) || x.n != len(want) {
			t.Errorf("%d entries, counted as %d; want %d", len(all), x.n, len(want))
		}
		for id := range want {
			x.remove(id)
		}
		if e := x.add("again"); x.get("again") != e || len(x.pages) != 1 {
			t.Errorf("after it was empty: %v in %d pages", x.get("again"), len(x.pages))
		}
	}
}
