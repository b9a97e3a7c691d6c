package baseline

import (
	"math"
	"time"
)

// HalfCount is the minimum number of later observations needed for an observation to lose half its weight. With decay
// by time alone, the total weight of a weekly series would never exceed that of two observations.
const HalfCount = 64

// Decay weighs observations by forward decay (Cormode et al., ICDE 2009). The weight doubles
// once both HalfLife has passed and HalfCount observations have arrived. The zero value is ready.
type Decay struct {
	origin   time.Time // time of the first observation
	age      float64   // number of times that the weight has doubled since origin
	rescaled float64   // how many of those doublings were divided out to keep the weights small
	weight   float64   // weight of the newest observation
}

// Next returns the weight of n observations made at the given time. Before adding them, the caller multiplies all
// earlier weights by scale, which is 1 unless the weights have grown too large.
func (d *Decay) Next(at time.Time, n float64) (weight, scale float64) {
	if d.weight == 0 {
		d.origin, d.weight = at, 1
	}
	byClock := float64(at.Unix()-d.origin.Unix()) / HalfLife.Seconds()
	if age := min(byClock, d.age+n/HalfCount); age > d.age {
		d.age, d.weight = age, math.Exp2(min(age-d.rescaled, 100))
	}
	if d.weight <= rescaleAt {
		return d.weight, 1
	}
	scale = 1 / d.weight
	d.rescaled, d.weight = d.age, 1
	return 1, scale
}
