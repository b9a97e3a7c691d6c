package system

import "testing"

func TestGrowth(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		live, rate float64
		want       int
	}{"small and busy": {20, 500, 400}, "larger": {100, 500, 140}, "beyond the goal": {900, 500, 30}, "quiet": {40, 8, 80}, "at the start": {0, 0, 30}} {
		if got := growth(c.live*mib, c.rate*mib); got != c.want {
			t.Errorf("%s: %d %%, want %d", name, got, c.want)
		}
	}
}
