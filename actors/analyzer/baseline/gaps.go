package baseline

import (
	"math"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/sketch"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// Gaps is the distribution of the time until the next event. It also counts how often no next event came; such a gap
// "never ends". The zero value is an empty distribution.
type Gaps struct {
	hist    sketch.Histogram
	started float64 // number of gaps that began
	ended   float64 // number of gaps that ended
	current float64 // weight of the newest gap in hist
	pace    pace
}

// Begin records the start of a gap.
func (g *Gaps) Begin() { g.started++ }

// Forgive undoes a Begin, for an anomalous gap that must not be learned.
func (g *Gaps) Forgive() { g.started = max(0, g.started-1) }

// fastestDecay caps the ratio of a gap's weight to that of the previous gap at 2^(1/32). With decay by time alone,
// a weekly job's history would never be worth more than three runs.
const fastestDecay = 1.0218971486541166

// Learn records a gap that ended at the given time.
func (g *Gaps) Learn(at time.Time, gap time.Duration) {
	ratio := g.pace.add(at)
	w := max(1, g.current) * min(ratio, fastestDecay)
	if w > rescaleAt {
		g.hist.Scale(1 / w)
		g.current, w = 1, 1
	}
	g.current = max(g.current, w)
	g.hist.Add(sketch.Bucket(gap), w)
	g.ended++
}

// pace is an exponentially decaying count of events.
type pace struct {
	first, newest int64   // seconds since 1970
	count         float64 // scaled so that the newest event weighs 1
}

// add counts an event and returns its weight relative to the newest earlier event. An event dated before the first one
// is weighted as if it had the same time as the first.
func (p *pace) add(at time.Time) (ratio float64) {
	if p.count == 0 {
		p.first, p.newest = at.Unix(), at.Unix()
	}
	ratio = 1
	if second := max(p.first, at.Unix()); second != p.newest {
		ratio = math.Exp2(float64(second-p.newest) / HalfLife.Seconds())
		p.newest = max(p.newest, second)
	}
	p.count = p.count/max(1, ratio) + min(1, ratio)
	return ratio
}

// PerDay returns the recent rate of completed gaps per day.
func (g *Gaps) PerDay(at time.Time) float64 {
	age := max(1, float64(at.Unix()-g.pace.first)/(24*3600))
	half := HalfLife.Hours() / 24
	return g.pace.count * math.Ln2 / half / (1 - math.Exp2(-age/half))
}

// Continued returns the effective sample size of the completed gaps.
func (g *Gaps) Continued() float64 { return g.hist.NEff() }

// Expectation describes how long a gap is expected to last.
type Expectation struct {
	P50     time.Duration `json:"p50"`
	P90     time.Duration `json:"p90"`
	P99     time.Duration `json:"p99"` // the learned 99th percentile
	Late    time.Duration `json:"late"`
	Missing time.Duration `json:"missing"`
	N       float64       `json:"n"`

	periodic bool          // the event recurs at regular intervals; set by Scheduled
	never    float64       // estimated fraction of gaps that never end
	after    time.Duration // offset at which the distribution starts; set by Due.Expect
	mix      []component   // one distribution per possible next step, if there are several; set by Mix
}

// Least is the shortest delay that can count as late.
const Least = time.Second

// Patience is the multiple of the 99th-percentile gap after which an event is missing.
const Patience = 1.5

// Expect returns the expected gap. It returns false if fewer than Young gaps have ended, or if more than 1% never
// ended, which makes a missing event unsurprising.
//
// An event is late once the survival function P(T > a) falls to 0.001, assuming a log-normal tail beyond the 99th
// percentile. It is missing after Patience times that percentile.
func (g *Gaps) Expect() (Expectation, bool) {
	n := g.Continued()
	if n < Young || g.started-g.ended > max(1, 0.01*g.started) {
		return Expectation{}, false
	}
	return g.expectation(n), true
}

// ExpectEarly is like Expect, but needs fewer gaps: 16, or 8 if they are regular. The doubtful argument is the number
// of unfinished gaps that may still end. They do not count toward the 1% limit on gaps that never ended.
func (g *Gaps) ExpectEarly(doubtful float64) (Expectation, bool) {
	n := g.Continued()
	if n < 8 || n < 16 && !g.Regular() || g.started-g.ended-doubtful > max(1, 0.01*g.started) {
		return Expectation{}, false
	}
	return g.expectation(n), true
}

// Regular reports whether nearly all gaps are within a factor of two, as those of a schedule are.
func (g *Gaps) Regular() bool { return g.Quantile(0.99) <= 2*g.Quantile(0.05) }

// Unended returns how many gaps never ended.
func (g *Gaps) Unended() float64 { return max(0, g.started-g.ended) }

// Restore lowers the count of gaps that never ended to an earlier result of [Gaps.Unended], if it has risen since.
func (g *Gaps) Restore(unended float64) { g.started = min(g.started, g.ended+unended) }

// Scheduled returns a copy of e for a recurring event whose gaps are g. If the gaps are regular, the event is treated
// as periodic, and each period that passes without it counts as one more missed run.
func (e Expectation) Scheduled(g *Gaps) Expectation {
	e.periodic = g.Regular()
	return e
}

// missedPeriods is the number of consecutive runs that a periodic event must miss before Surprise treats the absence as
// a streak of missed runs. One period is taken to be the 99th-percentile gap.
const missedPeriods = 4

// streak returns the probability of missedPeriods missed runs in a row, under Jeffreys' prior.
func (e Expectation) streak() float64 {
	p := 1.0
	for k := range missedPeriods {
		p *= (float64(k) + 0.5) / (e.N + float64(k) + 1)
	}
	return p
}

// Never estimates the fraction of gaps that never end, because no next event comes. If g belongs to one entity, pass
// the gaps of the entity's whole kind, and the two estimates are blended. If kind is nil or g itself, the estimate is
// still never zero: it is 0.5/(n+1) when all n gaps ended.
func (g *Gaps) Never(kind *Gaps) float64 {
	weight, share := 1.0, 0.5
	if kind != nil && kind != g {
		weight, share = KindPrior, kind.Never(nil)
	}
	return min(1, (max(0, g.started-g.ended)+weight*share)/(max(g.started, g.ended)+weight))
}

// WithNever returns a copy of e in which the given fraction of gaps never ends.
func (e Expectation) WithNever(share float64) Expectation {
	e.never = share
	return e
}

// Expectation returns the expected gap, however small the sample.
func (g *Gaps) Expectation() Expectation { return g.expectation(g.Continued()) }

func (g *Gaps) expectation(n float64) Expectation {
	e := Expectation{N: n, P50: g.Quantile(0.5), P90: g.Quantile(0.9), P99: g.Quantile(0.99)}
	e.setThresholds()
	return e
}

// setThresholds sets the Late and Missing thresholds.
func (e *Expectation) setThresholds() {
	e.Missing = max(Least, e.after+time.Duration(Patience*float64(e.P99-e.after)))
	if e.Late = Least; e.Missing > Least {
		e.Late = max(Least, min(e.Until(0.001), e.Missing))
	}
}

// Clone returns a copy that shares nothing with g.
func (g *Gaps) Clone() Gaps {
	c := *g
	c.hist = g.hist.Clone()
	return c
}

// Surprise returns the probability that a gap lasts at least this long, including gaps that never end. A sample of
// n gaps cannot support a very small value, so the tail has a floor of about 1/(2n), divided by (gap/P99)^4.
func (e Expectation) Surprise(gap time.Duration) float64 {
	beyond := max(1, float64(gap-e.after)/float64(max(1, e.P99-e.after)))
	p := max(e.Tail(gap), 0.5/(e.N+1)/math.Pow(beyond, beyondPower))
	if e.periodic && beyond >= missedPeriods-0.01 {
		p = min(p, e.streak())
	}
	return min(1, e.never+p)
}

// Again is like Surprise for the kth consecutive long gap. Each long gap makes it likelier that the n earlier ones
// were short by chance, so the probability of exceeding them all is k/(n+k).
func (e Expectation) Again(gap time.Duration, k float64) float64 {
	beyond := max(1, float64(gap)/float64(max(1, e.P99)))
	return min(1, e.Tail(gap)+k/(e.N+k)/math.Pow(beyond, beyondPower))
}

const beyondPower = 4

// Certain returns the gap at which Surprise falls to p, ignoring gaps that never end.
func (e Expectation) Certain(p float64) time.Duration {
	beyond := math.Pow(max(1, 0.5/(e.N+1)/p), 1.0/beyondPower)
	gap := max(e.Until(p), e.after+time.Duration(beyond*float64(e.P99-e.after)))
	if e.periodic && e.streak() <= p {
		return min(gap, missedPeriods*e.P99)
	}
	return gap
}

// Tail returns P(T > gap) under a log-normal that passes through the 99th percentile; see spread for its scale.
// A mixture uses one log-normal per part.
func (e Expectation) Tail(gap time.Duration) float64 {
	if len(e.mix) > 0 {
		return tail(e.mix, gap)
	}
	return stat.NormalTail(zHundredth + math.Log(float64(max(1, gap-e.after))/float64(e.P99-e.after))/e.spread())
}

// Until returns the gap that is exceeded with probability p. It is the inverse of Tail.
func (e Expectation) Until(p float64) time.Duration {
	if len(e.mix) > 0 {
		return until(e.mix, p)
	}
	return e.after + time.Duration(min(math.MaxInt64/2, float64(e.P99-e.after)*math.Exp((stat.NormalQuantile(1-p)-zHundredth)*e.spread())))
}

// spread returns the standard deviation of the log gaps. It is estimated from P90 and P99 or, in small samples,
// from P50 and P90 if that gives more. The floor minSpread accounts for the width of a bucket.
func (e Expectation) spread() float64 {
	body := math.Log(float64(e.P90-e.after)/float64(e.P50-e.after)) / zTenth
	tail := math.Log(float64(e.P99-e.after)/float64(e.P90-e.after)) / (zHundredth - zTenth)
	if e.N >= matureSampleSize {
		return max(tail, minSpread)
	}
	return max(body, tail, minSpread)
}

// matureSampleSize is the sample size at which P99 is reliable enough to fit the tail from P90 and P99 alone.
const matureSampleSize = 100

const minSpread = 0.05

// The 90th and 99th percentiles of the standard normal distribution.
const (
	zTenth     = 1.281552
	zHundredth = 2.326348
)

// Survival returns the empirical P(T > gap), smoothed with half an observation beyond the longest gap.
func (g *Gaps) Survival(gap time.Duration) float64 {
	if g.current == 0 {
		return 1
	}
	bucket, beyond := int16(sketch.Bucket(gap)), 0.5
	for _, c := range g.hist.Cells() {
		if c.Bucket > bucket {
			beyond += float64(c.Weight) / g.current
		}
	}
	return beyond / (g.hist.Total()/g.current + 0.5)
}

// AtLeast is like Survival, but returns P(T >= gap), to bucket precision.
func (g *Gaps) AtLeast(gap time.Duration) float64 {
	if bucket := sketch.Bucket(gap); bucket > 0 {
		_, below := sketch.Bounds(bucket - 1)
		return g.Survival(below)
	}
	return 1
}

// Quantile returns the q-quantile of the gaps.
func (g *Gaps) Quantile(q float64) time.Duration { return g.hist.Within(q) }

// Doubt returns a floor for the p-value of a long gap in a small sample, whose spread may be low by chance. It applies
// Student's t to the logarithms, by a normal approximation.
//
// The spread is estimated from quantiles. That is less precise than a standard deviation, so only two thirds of the
// degrees of freedom count. The spread is also capped by the distance from the median to the 90th percentile, so that
// very short gaps cannot inflate it.
func (g *Gaps) Doubt(gap time.Duration) float64 {
	n := g.Continued()
	if n >= matureSampleSize {
		return 0
	}
	low, median, high := float64(g.Quantile(0.1)), float64(g.Quantile(0.5)), float64(g.Quantile(0.9))
	scatter := max(minSpread, min(math.Log(high/low)/2, 2*math.Log(high/median))/zTenth)
	t, df := max(0, math.Log(float64(max(1, gap))/median)/scatter), max(1, 2*(n-1)/3)
	return stat.NormalTail(math.Sqrt((df - 0.5) * math.Log1p(t*t/(1+1.5/n)/df)))
}
