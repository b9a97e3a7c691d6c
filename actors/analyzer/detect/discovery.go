package detect

import (
	"math"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// DiscoveryConfig bounds false alarms over all series.
type DiscoveryConfig struct {
	// Q is the false discovery rate (Benjamini & Hochberg 1995) over all windows tested in the last day; 0 means 0.05.
	Q float64
	// FalseAlarms is how many false alarms are allowed per series and day;
	// 0 means 1 in 1,000.
	FalseAlarms float64
}

// WithDefaults returns c with its zero fields set to their defaults.
func (c DiscoveryConfig) WithDefaults() DiscoveryConfig {
	if c.Q <= 0 {
		c.Q = 0.05
	}
	if c.FalseAlarms <= 0 {
		c.FalseAlarms = 0.001
	}
	return c
}

// Discovery sets the p-value threshold for alarms across all series. It uses the Benjamini-Hochberg procedure: among m
// tests, the threshold is the largest p for which m*p <= Q * (number of p-values at most p). For this it is enough to
// count the last day's tests by their surprisal, in whole bits. A second limit, on the expected number of false alarms,
// matters when there are few series. A Discovery is not safe for concurrent use.
type Discovery struct {
	config DiscoveryConfig
	hours  [24]hourOfTests
	latest int64 // the newest hour, since the epoch
}

type hourOfTests struct {
	hour  int64
	tests [stat.MaxBits + 1]uint32 // by surprisal, rounded down
	total uint64
}

// NewDiscovery returns a Discovery with no recorded tests.
func NewDiscovery(c DiscoveryConfig) *Discovery { return &Discovery{config: c.WithDefaults()} }

// Note records the time and p-value of a test.
func (d *Discovery) Note(at time.Time, p float64) {
	hour := at.Unix() / 3600
	if hour <= d.latest-24 {
		return // more than a day old
	}
	d.latest = max(d.latest, hour)
	h := &d.hours[((hour%24)+24)%24]
	if h.hour != hour {
		*h = hourOfTests{hour: hour}
	}
	h.tests[int(stat.Surprisal(p))]++
	h.total++
}

// Tests returns the number of tests in the last day.
func (d *Discovery) Tests() (n uint64) {
	for i := range d.hours {
		if d.hours[i].hour > d.latest-24 {
			n += d.hours[i].total
		}
	}
	return n
}

// Limit returns the alarm threshold for the given number of series: the largest p that keeps false alarms within
// the configured limits. It uses the last day's test rate, but at least one test per series per hour, so that a
// quiet start does not loosen the threshold.
func (d *Discovery) Limit(series int) float64 {
	m := max(float64(d.Tests()), 24*float64(max(1, series)))
	plain := d.config.FalseAlarms * float64(max(1, series)) / m
	return min(plain, d.benjaminiHochberg(m))
}

// Share returns the largest p that keeps the false discovery rate at Q, without limiting the number of false alarms.
// It is for tests of single events, whose false alarms are limited elsewhere.
func (d *Discovery) Share() float64 { return d.benjaminiHochberg(max(1, float64(d.Tests()))) }

// benjaminiHochberg returns the Benjamini-Hochberg threshold for m tests, considering only powers of 1/2. The result is
// at least Q/m, because a p-value that small is always significant.
func (d *Discovery) benjaminiHochberg(m float64) float64 {
	limit, rejected := d.config.Q/m, 0.0
	for b := stat.MaxBits; b >= 1; b-- {
		for i := range d.hours {
			if d.hours[i].hour > d.latest-24 {
				rejected += float64(d.hours[i].tests[b])
			}
		}
		if p := math.Exp2(-float64(b)); m*p <= d.config.Q*rejected {
			limit = max(limit, p)
		}
	}
	return limit
}

// Expected returns the expected number of false alarms per day at Limit(series).
func (d *Discovery) Expected(series int) float64 { return d.Limit(series) * float64(d.Tests()) }

// Together combines two independent p-values by Fisher's method: x (1 - ln x), where x is their product. Two
// consecutive, mildly surprising windows can thus be significant together.
func Together(p1, p2 float64) float64 {
	x := p1 * p2
	if x <= 0 {
		return 0
	}
	return min(1, x*(1-math.Log(x)))
}
