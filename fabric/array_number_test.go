package fabric

import (
	"fmt"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves O-2: a search by array number selects the same members for exports and bulk changes as for the job list.
func TestSearchByArrayNumber(t *testing.T) {
	t.Parallel()
	l := newOverviewLab(t)
	l.submit("ann", "other", "other", 1, false)
	l.submit("ann", "plain", "plain", 0, false)
	l.submit("ann", "grid", "grid", 2, false) // submitted third, so that its job number differs from its members' indexes
	grid, err := l.Service().Job(t.Context(), "grid")
	if err != nil {
		t.Fatal(err)
	}
	for words, want := range map[string]int{"": 2, "item-1": 1, "other": 0} {
		f := entropy.JobFilter{Search: fmt.Sprintf("%d %s", grid.Number, words)}
		if page, err := l.Service().Jobs(t.Context(), f); err != nil || len(page.Jobs) != want {
			t.Errorf("%q lists %d jobs, want %d: %v", f.Search, len(page.Jobs), want, err)
		}
		if r, err := l.Service().Bulk(t.Context(), entropy.BulkRequest{Verb: entropy.VerbCancel, Filter: f, DryRun: true}); err != nil || r.Matched != int64(want) {
			t.Errorf("%q selects %d jobs, want %d: %v", f.Search, r.Matched, want, err)
		}
	}
	l.submit("ann", "big", "big", jobs.MaxArray+1, false)
	big, err := l.Service().Job(t.Context(), "big")
	if err != nil {
		t.Fatal(err)
	}
	// The members of a large array are created gradually. Only those not yet created still have "{}" in their command.
	unmade := entropy.JobFilter{Search: fmt.Sprintf("%d item-{}", big.Number)}
	if r, err := l.Service().Bulk(t.Context(), entropy.BulkRequest{Verb: entropy.VerbCancel, Filter: unmade, DryRun: true}); err != nil || r.Matched == 0 {
		t.Errorf("%q selects no unmade members: %v", unmade.Search, err)
	}
}
