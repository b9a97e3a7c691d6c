package journal

import (
	"slices"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Find resolves a prefix or suffix of a generated ID. An exact match takes precedence over a partial one.
func TestFind(t *testing.T) {
	t.Parallel()
	j := open(t, Config{})
	a, b, chosen := entropy.NewID(), entropy.NewID(), ""
	chosen = a[:9]
	for _, id := range []string{a, b, a + ".0", "nightly-20261218"} {
		must(t, j, newTracker(id).submit(t, spec()))
	}
	find := func(part string, want ...string) {
		t.Helper()
		got, err := j.Find(bg, part, 5, jobs.KindArray, entropy.KindJob)
		if slices.Sort(got); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s means %v (%v), want %v", part, got, err, want)
		}
	}
	find(a[:9], a, b)
	find(a[28:], a)
	find(b[:35], b)
	find("20261218") // only generated IDs may be abbreviated
	must(t, j, newTracker(chosen).submit(t, spec()))
	find(chosen, chosen)
}
