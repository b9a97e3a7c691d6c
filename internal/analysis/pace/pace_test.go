package pace

import (
	"testing"
	"time"
)

func TestInterval(t *testing.T) {
	for _, c := range []struct{ cost, mtbf, want time.Duration }{
		{25 * time.Second, 2 * time.Hour, 10 * time.Minute},
		{0, time.Hour, Shortest},
		{time.Hour, 1000 * time.Hour, Longest},
	} {
		if got := Interval(c.cost, c.mtbf); got != c.want {
			t.Errorf("Interval(%s, %s) = %s, want %s", c.cost, c.mtbf, got, c.want)
		}
	}
}

func TestHistoryFollowsTheHost(t *testing.T) {
	var h History
	if h.MTBF() != PriorMTBF {
		t.Errorf("a new host has %s", h.MTBF())
	}
	for _, mtbf := range []time.Duration{time.Hour, 24 * time.Hour, 2 * time.Hour} {
		for range 120 * 24 * time.Hour / mtbf {
			h.Ran(mtbf)
			h.Failed()
		}
		if got := h.MTBF(); (got - mtbf).Abs() > mtbf/10 {
			t.Errorf("the estimate is %s, want about %s", got, mtbf)
		}
	}
}

func TestCost(t *testing.T) {
	var c Cost
	if c.Estimate() != PriorCost {
		t.Errorf("before any save: %s", c.Estimate())
	}
	c.Measured(2 * time.Second)
	c.Measured(4 * time.Second)
	if c.Estimate() != 3*time.Second {
		t.Errorf("after two saves: %s", c.Estimate())
	}
}
