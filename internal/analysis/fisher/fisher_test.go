package fisher

import (
	"math"
	"testing"
)

func TestExact(t *testing.T) {
	// Fisher's "lady tasting tea" experiment: the probabilities of guessing all four cups, and at least three.
	if all, most := Exact(4, 4, 0, 4), Exact(3, 4, 1, 4); math.Abs(all-1.0/70) > 1e-12 || math.Abs(most-17.0/70) > 1e-12 {
		t.Errorf("%v, %v", all, most)
	}
}
