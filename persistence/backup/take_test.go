package backup

import (
	"encoding/json"
	"strings"
	"testing"
)

// proves P-4 (upgrades): Result is comparable, as in 38b9197, and its JSON is flat.
func TestResultIsComparable(t *testing.T) {
	t.Parallel()
	r := Result{Findings: &Findings{Warnings: []string{"w"}}}
	if b, err := json.Marshal(r); err != nil || r == (Result{}) || !strings.HasSuffix(string(b), `"location_id":"","warnings":["w"]}`) {
		t.Errorf("%s, %v", b, err)
	}
}

// proves P-4: only a backup that rotates removes pieces that no list names.
func TestUnlistedPiecesStay(t *testing.T) {
	t.Parallel()
	dir, place, piece := dataDir(t), t.TempDir(), blobName(hashOf(nil))
	write(t, place, piece, "of a backup that is still running")
	for _, keep := range []int{0, 5} {
		take(t, dir, place, keep)
		if _, err := directory(place).get(t.Context(), piece); (err == nil) != (keep == 0) {
			t.Errorf("keep %d: %v", keep, err)
		}
	}
}
