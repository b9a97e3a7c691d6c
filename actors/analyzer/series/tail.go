package series

import (
	"math"

	"github.com/entropy-fabric/entropy/actors/analyzer/sketch"
)

// buckets is the number of log-spaced magnitudes on each side of zero: with
// sketch.Growth they reach twelve orders of magnitude above the smallest.
const buckets = 128

var logGrowth = math.Log(sketch.Growth)

// tail is the distribution of one view's signed residuals: a log-spaced histogram per sign, with forward decay.
type tail struct {
	sides  [2][buckets]float64 // above and below zero
	most   [2]float64          // the largest magnitude seen on each side
	total  float64
	weight float64 // weight of the newest residual
}

// side returns the side and the magnitude of a residual.
func side(r float64) (int, float64) {
	if r < 0 {
		return 1, -r
	}
	return 0, r
}

// bucket returns the bucket for a magnitude. Magnitudes up to scale fall in bucket 0.
func bucket(magnitude, scale float64) int {
	if magnitude <= scale {
		return 0
	}
	return min(buckets-1, 1+int(math.Log(magnitude/scale)/logGrowth))
}

// bits returns a residual's surprisal, from the fraction of past residuals with the same sign and at least its
// magnitude. prior is the pseudo-count for unseen values. Beyond the largest residual seen, the fraction follows a
// Pareto tail with exponent alpha.
func (t *tail) bits(r, scale, alpha, prior float64) float64 {
	s, magnitude := side(r)
	var beyond float64
	for b := bucket(magnitude, scale); b < buckets; b++ {
		beyond += t.sides[s][b]
	}
	p := (beyond/t.weight + prior) / (t.total/t.weight + 2*prior)
	if most := max(t.most[s], scale); magnitude > most {
		p *= math.Pow(magnitude/most, -alpha)
	}
	return max(0, -math.Log2(2*p)) // double p for a two-sided test
}

// learn adds the residual r to the histogram. Its weight is that of the previous residual multiplied by growth.
func (t *tail) learn(r, scale, growth float64) {
	t.weight *= growth
	if t.weight > rescaleAt {
		for s := range t.sides {
			for b := range t.sides[s] {
				t.sides[s][b] /= t.weight
			}
		}
		t.total /= t.weight
		t.weight = 1
	}
	s, magnitude := side(r)
	t.sides[s][bucket(magnitude, scale)] += t.weight
	t.most[s] = max(t.most[s], magnitude)
	t.total += t.weight
}

const rescaleAt = 1e100
