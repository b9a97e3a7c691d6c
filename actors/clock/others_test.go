package clock

import (
	"testing"
	"time"
)

// proves H-12: workers' clocks can confirm a jump of the wall clock. Clocks that may have synchronized with it do not
// count, and one machine is not enough.
func TestConfirmed(t *testing.T) {
	const jumped = time.Hour
	good := func(m string) Other { return Other{m, time.Second, 2 * time.Hour} }
	follows := func(m string) Other { return Other{m, 0, time.Minute} }
	apart := func(m string) Other { return Other{m, -400 * 24 * time.Hour, 2 * time.Hour} }
	for name, c := range map[string]struct {
		others []Other
		want   bool
	}{
		"nobody":                            {nil, false},
		"one":                               {[]Other{good("a")}, false},
		"one machine with two workers":      {[]Other{good("a"), good("a")}, false},
		"two":                               {[]Other{good("a"), good("b")}, true},
		"two that followed":                 {[]Other{follows("a"), follows("b")}, false},
		"two of three":                      {[]Other{good("a"), apart("b"), good("c")}, true},
		"half":                              {[]Other{good("a"), apart("b"), good("c"), follows("d")}, false},
		"all are of another opinion":        {[]Other{apart("a"), apart("b"), apart("c")}, false},
		"a machine that contradicts itself": {[]Other{good("a"), good("b"), apart("b")}, false},
	} {
		if got := Confirmed(c.others, jumped); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// proves H-12: gradual drift does not count as setting the clock.
func TestWatch(t *testing.T) {
	var w Watch
	for i, look := range []struct{ wall, other, want time.Duration }{
		{0, time.Hour, 0},
		{10 * time.Minute, 70 * time.Minute, 10 * time.Minute},
		{20*time.Minute + 30*time.Second, 80 * time.Minute, 20 * time.Minute}, // a drift of 30 s is not a step
		{31 * time.Minute, 90 * time.Minute, 30 * time.Minute},
		{24 * time.Hour, 100 * time.Minute, 0},
		{24*time.Hour + time.Minute, 101 * time.Minute, time.Minute},
	} {
		if got := w.Look(noon.Add(look.wall), look.other); got != look.want {
			t.Errorf("look %d: %s, want %s", i, got, look.want)
		}
	}
}
