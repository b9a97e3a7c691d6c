package series

import (
	"math"
	"time"
)

// A view is one way to measure how unusual a value is. Each view computes a residual, which is compared with that
// view's earlier residuals.
const (
	level    = iota // distance from the long-term mean
	jump            // distance from the previous value
	season          // distance from the usual value at this time of day
	unrest          // recent volatility relative to usual volatility
	shift           // distance of the short-term mean from the long-term mean
	relative        // distance from the long-term mean, in units of the usual volatility
	habit           // moving average of the season residual
	views
)

var viewNames = [views]string{"level", "jump", "season", "unrest", "shift", "relative level", "habit"}

// Config configures a Detector. The zero value selects [Shipped], the fixed settings that the benchmark uses.
type Config struct {
	Weights   [views]float64 // weight of each view's surprisal; 0 disables the view
	HalfLife  float64        // number of values after which a value has half its weight
	Alpha     float64        // Pareto exponent of the tail beyond the largest residual seen
	Prior     float64        // pseudo-count for unseen residuals
	Fast      float64        // span, in values, of the fast mean and the recent volatility
	Slow      float64        // span, in values, of the slow mean and the usual volatility
	Slots     int            // number of time-of-day slots
	Usual     float64        // span, in values, of each slot's mean
	Lately    float64        // span, in values, of the moving average of the seasonal residual
	Floor     float64        // smallest nonzero residual, as a fraction of the usual distance from the mean
	Smooth    float64        // weight of the newest value in the smoothed surprisal
	Threshold float64        // smoothed surprisal, in bits, that raises an alarm
	Habitual  float64        // bits added to Threshold per doubling of recent alarms, to quiet a noisy series
	Pause     int            // number of values for which alarms are suppressed after an alarm
	Rest      time.Duration  // time limit on that pause
	Warm      int            // number of initial values that raise no alarm
}

// Reading is the detector's result for one value.
type Reading struct {
	Bits  float64 `json:"bits"`  // smoothed surprisal
	Limit float64 `json:"limit"` // alarm threshold for Bits
	Alarm bool    `json:"alarm"`
	View  string  `json:"view"`  // the view with the highest surprisal for this value
	Usual float64 `json:"usual"` // the long-term mean before this value
	N     int     `json:"n"`     // number of earlier values
}

// Detector watches one series in constant memory. It is not safe for concurrent use.
type Detector struct {
	config     Config
	growth     float64
	tails      [views]tail
	n          float64
	before     float64
	fast, slow float64 // short-term and long-term means
	unrest     float64 // recent mean absolute change between values
	usual      float64 // long-term mean absolute change between values
	distance   float64 // mean absolute distance from the slow mean
	slots      []slot
	habit      float64
	surprise   float64 // running mean of the bits
	alarms     float64 // decaying count of recent alarms
	pause      int
	rested     time.Time // latest time at which the pause after an alarm ends
}

// slot is the usual value of a part of the day.
type slot struct{ mean, n float64 }

// New returns a detector that has seen nothing.
func New(c Config) *Detector {
	if c.HalfLife <= 0 {
		c = Shipped()
	}
	d := &Detector{config: c, growth: math.Exp2(1 / c.HalfLife), slots: make([]slot, c.Slots)}
	for i := range d.tails {
		d.tails[i].weight = 1
	}
	return d
}

// Observe scores and learns the next value. Times must not decrease. The time of day is taken in at's location.
func (d *Detector) Observe(at time.Time, x float64) Reading {
	c := &d.config
	n, usual := int(d.n), d.slow
	residuals, scale, part := d.residuals(at, x)
	var best, sum float64
	view := 0
	for v, r := range residuals {
		if c.Weights[v] <= 0 {
			continue
		}
		bits := c.Weights[v] * d.tails[v].bits(r, scale, c.Alpha, c.Prior)
		if sum += bits; bits > best {
			best, view = bits, v
		}
		d.tails[v].learn(r, scale, d.growth)
	}
	// Combine the highest view with half the sum, so that an anomaly visible in several views scores higher.
	d.surprise += c.Smooth * ((best+sum/2)/2 - d.surprise)
	d.slow += d.share(c.Slow) * (x - d.slow)
	part.n++
	part.mean += max(1/c.Usual, 1/part.n) * (x - part.mean)
	d.before = x
	r := d.decide(at, viewNames[view])
	r.N, r.Usual = n, usual
	return r
}

// residuals updates the running means and returns the signed residual of x in each view, the smallest residual that
// counts, and the time-of-day slot.
func (d *Detector) residuals(at time.Time, x float64) ([views]float64, float64, *slot) {
	c := &d.config
	if d.n == 0 {
		d.fast, d.slow, d.before = x, x, x
	}
	d.n++
	step, slow := x-d.before, d.share(c.Slow)
	d.fast += d.share(c.Fast) * (x - d.fast)
	d.unrest += d.share(c.Fast) * (math.Abs(step) - d.unrest)
	d.usual += slow * (math.Abs(step) - d.usual)
	d.distance += slow * (math.Abs(x-d.slow) - d.distance)
	scale := max(c.Floor*d.distance, 1e-9, 1e-6*math.Abs(d.slow))
	seconds := at.Hour()*3600 + at.Minute()*60 + at.Second()
	part := &d.slots[seconds*c.Slots/86400]
	usual := d.slow
	if part.n > 0 {
		usual = part.mean
	}
	d.habit += (x - usual - d.habit) / c.Lately
	return [views]float64{
		level:    x - d.slow,
		jump:     step,
		season:   x - usual,
		unrest:   math.Log((d.unrest+scale)/(d.usual+scale)) * d.distance,
		shift:    d.fast - d.slow,
		relative: (x - d.slow) / (d.usual + scale) * d.distance,
		habit:    d.habit,
	}, scale, part
}

// share returns the newest value's weight in a moving average over n values. Until there are n, it is a plain mean.
func (d *Detector) share(n float64) float64 { return max(1/n, 1/d.n) }

// decide compares the smoothed surprisal with the alarm threshold.
func (d *Detector) decide(at time.Time, view string) Reading {
	c := &d.config
	d.alarms /= d.growth
	r := Reading{Bits: d.surprise, Limit: c.Threshold + c.Habitual*math.Log2(1+d.alarms), View: view}
	switch {
	case d.pause > 0 && at.Before(d.rested):
		d.pause--
	case d.n > float64(c.Warm) && d.surprise >= r.Limit:
		r.Alarm = true
		d.alarms++
		d.pause, d.rested, d.surprise = c.Pause, at.Add(c.Rest), 0
	}
	return r
}
