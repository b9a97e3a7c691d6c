package analyzer

import (
	"slices"
	"testing"
)

func TestAWindowKeepsItsSlowestCases(t *testing.T) {
	for _, order := range []string{"abcde", "edcba", "cadeb"} {
		var w window
		for _, c := range []byte(order) {
			w.example(c, string(c))
		}
		if got := w.examples(); !slices.Equal(got, []string{"e", "d", "c"}) {
			t.Errorf("%s: %v", order, got)
		}
	}
}
