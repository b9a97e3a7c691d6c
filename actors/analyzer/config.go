package analyzer

import (
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
)

// Config sets an Analyzer's limits. The zero value selects the defaults, at which its accuracy was measured.
type Config struct {
	Series    int                    // (entity, step) pairs remembered; 0 means 100,000
	Values    int                    // (entity, step) pairs whose numeric values are tracked, about 12 KiB each; 0 means 4,096
	Cases     int                    // open cases remembered; 0 means 100,000
	Kinds     int                    // kinds of entities whose order of steps is learned; 0 means 64
	Window    int                    // size of a window, a batch of observations that are tested together; 0 means 50
	MinSpan   time.Duration          // minimum duration of a window; 0 means 1 minute
	MaxSpan   time.Duration          // age at which a window that is not full is tested, if it has baseline.Young observations; 0 means 24 hours
	Skew      time.Duration          // how far in the future an event may lie; 0 means 5 minutes
	Idle      time.Duration          // idle time that ends a case with no expected next step; 0 means 24 hours
	Adopt     time.Duration          // time after which a deviation becomes the new normal; 0 means 21 days
	Remember  int                    // minimum number of idempotency keys kept; 0 means 262,144
	Zone      *time.Location         // time zone of daily and weekly patterns; nil means UTC
	Discovery detect.DiscoveryConfig // the bound on false alarms
}

// windows returns the false alarm limits for tests of whole windows of observations. These tests get half of the
// configured false alarm budget.
func (c Config) windows() detect.DiscoveryConfig {
	d := c.Discovery.WithDefaults()
	d.FalseAlarms /= 2
	return d
}

// singles returns the false alarm limits for tests of single events and whole cases. These tests get the half of the
// false alarm budget that window tests do not use. Their false discovery rate is halved too, because their p-values
// come from a fitted tail, which is less reliable than a window test.
func (c Config) singles() detect.DiscoveryConfig {
	d := c.windows()
	d.Q /= 2
	return d
}

func (c Config) withDefaults() Config {
	set := func(v *int, value int) {
		if *v <= 0 {
			*v = value
		}
	}
	span := func(v *time.Duration, value time.Duration) {
		if *v <= 0 {
			*v = value
		}
	}
	set(&c.Series, 100_000)
	set(&c.Values, 4096)
	set(&c.Cases, 100_000)
	set(&c.Kinds, 64)
	set(&c.Window, 50)
	set(&c.Remember, 1<<18)
	span(&c.MinSpan, time.Minute)
	span(&c.MaxSpan, 24*time.Hour)
	span(&c.Skew, 5*time.Minute)
	span(&c.Idle, 24*time.Hour)
	span(&c.Adopt, 21*24*time.Hour)
	if c.Zone == nil {
		c.Zone = time.UTC
	}
	return c
}
