package detect

import (
	"math"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/sketch"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// The ways in which a window can deviate.
const (
	Location = "location" // slower or faster
	Shape    = "shape"    // a different distribution
	Spread   = "spread"   // more erratic or more regular
	Tail     = "tail"     // too many values beyond the 99th percentile
)

// The tests, in the order of Result.Tests.
var channels = [4]string{Location, Shape, Spread, Tail}

// MinSpread is the minimum number of observations for the spread test. With fewer, the normal approximation of the
// entropy's distribution is too optimistic.
const MinSpread = 40

// Input is a window and its baseline.
type Input struct {
	Counts   []float64      // the window's counts, by bucket
	Expected []float64      // probabilities by bucket, for the hours that the window covers
	N        float64        // effective sample size of Expected
	Past     *baseline.Past // earlier normal windows

	// Resolution is a day for durations between dates, and otherwise 0. A change by one such step is no deviation.
	Resolution time.Duration
}

// Test is one of the four tests of a window.
type Test struct {
	Channel string  `json:"channel"`
	Score   float64 `json:"score"` // z-score (location, spread), adjusted G statistic (shape), or count (tail)
	P       float64 `json:"p"`
}

// Result is the comparison of a window with its baseline.
type Result struct {
	Tests       [4]Test          `json:"tests"`
	P           float64          `json:"p"` // combined p-value: min(1, 4 min p)
	N           float64          `json:"n"`
	Entropy     float64          `json:"entropy"`         // the window's entropy, in bits
	Normal      float64          `json:"baselineEntropy"` // the entropy expected from the baseline, in bits
	Divergence  float64          `json:"jsd"`             // Jensen-Shannon, bits
	Ratio       float64          `json:"ratio"`           // the window's median divided by the baseline's
	Was, Is     Quantiles        `json:"-"`
	Material    bool             `json:"material"` // the effect is large enough to matter
	Channel     string           `json:"channel"`
	Direction   string           `json:"direction"`
	Summary     baseline.Summary `json:"-"` // the caller adds this to Past if the window was normal
	Counts      []float64        `json:"-"`
	Expectation []float64        `json:"-"`

	resolution time.Duration
}

// Quantiles are two points of a distribution of durations.
type Quantiles struct{ P50, P95 time.Duration }

// Minimum effect sizes. A change below all of them is not worth reporting, even if it is significant.
const (
	minDivergence = 0.02 // bits
	minEntropy    = 0.2  // bits
)

var (
	minRatio   = math.Log(1.1)
	plainRatio = math.Log(1.5) // an obvious slowdown or speedup
)

// Compare runs four tests of a window's counts against the expected probabilities. Each test is calibrated by the
// past windows, whose scores vary more than theory predicts if observations are correlated or have a seasonality
// that the baseline lacks.
func Compare(in Input) Result {
	n := sum(in.Counts)
	r := Result{N: n, Counts: in.Counts, Expectation: in.Expected, P: 1, resolution: in.Resolution}
	if n == 0 {
		return r
	}
	counts := weighted(in.Expected, in.N)
	r.Divergence = stat.Divergence(in.Counts, in.Expected)
	r.Was, r.Is = quantiles(in.Expected), quantiles(in.Counts)
	r.Ratio = float64(interpolated(in.Counts)) / float64(interpolated(in.Expected))
	r.Entropy = stat.Grassberger(in.Counts)
	var p [4]float64
	var score [4]float64
	score[0], p[0] = r.location(in, n)
	score[1], p[1] = r.shape(in, n)
	score[2], p[2] = r.spread(in, counts, n)
	score[3], p[3] = r.tail(in, n)
	for i := range p {
		r.Tests[i] = Test{channels[i], score[i], p[i]}
		r.P = min(r.P, 4*p[i])
	}
	r.Material = r.Divergence >= minDivergence || math.Abs(math.Log(r.Ratio)) >= minRatio || math.Abs(r.Entropy-r.Normal) >= minEntropy
	if r.withinResolution() {
		r.P, r.Material = 1, false
	}
	r.classify()
	return r
}

// withinResolution reports whether the median has moved, and the 95th percentile has risen, by one step at most. With
// dates, a delivery a minute after midnight already takes a day longer.
func (r *Result) withinResolution() bool {
	step := r.resolution * 7 / 4 // the buckets of 7 and 8 days are 1.7 days apart, and those of 1 and 3 days 1.9
	return step > 0 && (interpolated(r.Counts)-interpolated(r.Expectation)).Abs() < step && r.Is.P95-r.Was.P95 < step
}

// location runs the Mann-Whitney test, treating the observations in one bucket as ties. Under the expected
// distribution, the window's mean rank is 1/2 and the variance of one observation is (1 - sum q^3) / 12.
func (r *Result) location(in Input, n float64) (z, p float64) {
	var mean, below, cubes float64
	for b, q := range in.Expected {
		mean += in.Counts[b] / n * (below + q/2)
		below += q
		cubes += q * q * q
	}
	v := max(1e-6, (1-cubes)/12) * (1/n + 1/max(1, in.N))
	z = (mean - 0.5) / math.Sqrt(v)
	r.Summary.Location = float32(z)
	if in.Past.N() >= baseline.Windows {
		past := in.Past.Location()
		z = (z - clamp(past.Median, 2)) / max(1, past.Scale)
	}
	return z, stat.TwoSided(z)
}

// shape runs the G test against the expected distribution, with Williams' correction (1976). Neighboring buckets
// are pooled until each has an expected count of 3. To correct for overdispersion, G is divided by phi, the median
// G / df of the past windows.
func (r *Result) shape(in Input, n float64) (g, p float64) {
	var cells, o, e float64
	for b, q := range in.Expected {
		o, e = o+in.Counts[b], e+n*q
		if e >= minCell {
			g, cells = g+term(o, e), cells+1
			o, e = 0, 0
		}
	}
	g += term(o, max(e, 1e-9))
	if e > 0 {
		cells++
	}
	df := cells - 1
	if df < 1 {
		return 0, 1
	}
	g = 2 * max(0, g) / (1 + (cells+1)/(6*n)) / (1 + n/max(1, in.N))
	r.Summary.Dispersion = float32(g / df)
	if in.Past.N() > 0 {
		g /= max(1, in.Past.Dispersion().Median)
	}
	return g, stat.ChiSquareTail(g, df)
}

const minCell = 3

// term returns one cell's contribution to the G statistic: O ln(O / E), or 0 for an empty cell.
func term(o, e float64) float64 {
	if o <= 0 {
		return 0
	}
	return o * math.Log(o/e)
}

// spread runs a two-sided test of the window's entropy against the baseline's, both corrected for sample size.
// Higher entropy is "chaotic" and lower is "stuck". The normal difference is learned from past windows.
func (r *Result) spread(in Input, counts []float64, n float64) (z, p float64) {
	r.Normal = stat.Grassberger(counts)
	r.Summary.Excess = float32(r.Entropy - r.Normal)
	v := stat.EntropyVariance(counts)
	if in.Past.N() >= baseline.Windows {
		past := in.Past.Excess()
		r.Normal, v = r.Normal+past.Median, max(v, past.Scale*past.Scale)
	}
	if n < MinSpread {
		return 0, 1
	}
	v += max(stat.EntropyVariance(in.Counts), stat.EntropyVariance(in.Expected)/n)
	z = (r.Entropy - r.Normal) / math.Sqrt(max(v, 1e-4))
	return z, stat.TwoSided(z)
}

// tail counts the observations beyond the expected 99th percentile, and returns the count and its p-value.
func (r *Result) tail(in Input, n float64) (k, p float64) {
	var below float64
	b := 0
	for ; b < len(in.Expected) && below < 0.99; b++ {
		below += in.Expected[b]
	}
	for ; b < len(in.Counts); b++ {
		k += in.Counts[b]
	}
	share := max(1-below, 0.5/(in.N+1))
	r.Summary.Tail = float32(k / n)
	if in.Past.N() >= baseline.Windows {
		past := in.Past.Tail()
		share = max(share, past.Median+past.Scale)
	}
	phi := max(1, in.Past.Dispersion().Median)
	return k, stat.BinomialTail(k/phi, n/phi, share)
}

// classify sets Channel and Direction from the test that best describes the window. It picks the first convincing test
// of location, spread and tail, and falls back to shape.
func (r *Result) classify() {
	const sure = 1e-4
	up := r.Ratio > 1
	best := math.Max(r.P/4, 1e-300)
	near := func(i int) bool { return r.Tests[i].P <= sure && math.Log(r.Tests[i].P+1e-300) <= 0.3*math.Log(best) }
	far := math.Abs(math.Log(r.Ratio))
	moved := near(0) && far >= minRatio || r.Tests[0].P <= 0.01 && far >= plainRatio
	switch {
	case moved && up:
		r.Channel, r.Direction = Location, "slower"
	case moved:
		r.Channel, r.Direction = Location, "faster"
	case near(2) && r.Entropy-r.Normal >= minEntropy:
		r.Channel, r.Direction = Spread, "chaotic"
	case near(2) && r.Normal-r.Entropy >= minEntropy:
		r.Channel, r.Direction = Spread, "stuck"
	case near(3):
		r.Channel, r.Direction = Tail, "heavier"
	default:
		r.Channel, r.Direction = Shape, "changed"
	}
}

// quantiles returns the median and the 95 % quantile of weights by bucket.
func quantiles(weights []float64) Quantiles {
	return Quantiles{sketch.Middle(at(weights, 0.5)), sketch.Middle(at(weights, 0.95))}
}

func at(weights []float64, q float64) int {
	want, s := q*sum(weights), 0.0
	for b, w := range weights {
		if s += w; s >= want && s > 0 {
			return b
		}
	}
	return len(weights) - 1
}

// interpolated returns the median, interpolated within its bucket, so that a
// ratio of medians is finer than the buckets.
func interpolated(weights []float64) time.Duration {
	b := at(weights, 0.5)
	half, below := sum(weights)/2, 0.0
	for _, w := range weights[:b] {
		below += w
	}
	from, to := sketch.Bounds(b)
	if b == 0 {
		return to
	}
	share := (half - below) / weights[b]
	return time.Duration(float64(from) * math.Pow(float64(to)/float64(from), share))
}

func weighted(q []float64, n float64) []float64 {
	w := make([]float64, len(q))
	for i, v := range q {
		w[i] = v * n
	}
	return w
}

func sum(v []float64) (s float64) {
	for _, x := range v {
		s += x
	}
	return s
}

func clamp(x, limit float64) float64 { return max(-limit, min(limit, x)) }
