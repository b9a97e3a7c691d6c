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
