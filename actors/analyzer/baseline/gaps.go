package baseline

import (
	"math"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/sketch"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// Gaps is the distribution of the time until something follows, and how often
// nothing did. The zero value has learned nothing.
type Gaps struct {
	hist    sketch.Histogram
	started float64 // how many began
	ended   float64 // how many of them ended
	current float64 // the weight of the newest in hist
	pace    pace
}

// Begin counts that a gap began.
func (g *Gaps) Begin() { g.started++ }

// Forgive takes back a Begin whose end is a deviation and must not teach.
func (g *Gaps) Forgive() { g.started = max(0, g.started-1) }

// fastestDecay bounds by how much a gap outweighs the one before it: 2^(1/32). By the
// clock alone, a weekly job would never be known from more than three runs.
const fastestDecay = 1.0218971486541166

// Learn counts a gap that ended at a time.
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

// pace counts events, each weighing by its age.
type pace struct {
	first, newest int64   // seconds since 1970
	count         float64 // the newest weighing 1
}

// add counts an event, and returns its weight beside the newest before it. None weighs less
// than the first.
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

// PerDay returns how many gaps end in a day, of late.
func (g *Gaps) PerDay(at time.Time) float64 {
	age := max(1, float64(at.Unix()-g.pace.first)/(24*3600))
	half := HalfLife.Hours() / 24
	return g.pace.count * math.Ln2 / half / (1 - math.Exp2(-age/half))
}

// Continued returns how many gaps have ended, all counting alike.
func (g *Gaps) Continued() float64 { return g.hist.NEff() }

// Expectation says until when the end of a gap is expected.
type Expectation struct {
	P50     time.Duration `json:"p50"`
	P90     time.Duration `json:"p90"`
	P99     time.Duration `json:"p99"` // the learned 99 % gap
	Late    time.Duration `json:"late"`
	Missing time.Duration `json:"missing"`
	N       float64       `json:"n"`

	periodic bool          // see Scheduled
	never    float64       // the share that never ends, by what was seen of others
	after    time.Duration // nothing is expected before; of a Due
	mix      []component   // of Mix, when there are several parts
}

// Least is how long is waited for anything: what is there within a second was not
// late for anybody.
const Least = time.Second

// Patience times the learned 99 % gap is when what has not come is missing.
const Patience = 1.5

// Expect returns the expectation, or false when it cannot be said: fewer than
// Young gaps have ended, or more than one in a hundred never did, so that
// nothing following is not surprising.
//
// Late is where the survival S = P(T > a) falls to one in a thousand, by a
// log-normal tail beyond the 99 % gap; missing is Patience times the 99 % gap.
func (g *Gaps) Expect() (Expectation, bool) {
	n := g.Continued()
	if n < Young || g.started-g.ended > max(1, 0.01*g.started) {
		return Expectation{}, false
	}
	return g.expectation(n), true
}

// ExpectEarly is like Expect, but needs fewer gaps: 16, or 8 if they are regular. It does not
// count so many doubtful gaps among those that never ended.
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

// Restore forgets all but so many of the gaps that never ended.
func (g *Gaps) Restore(unended float64) { g.started = min(g.started, g.ended+unended) }

// Scheduled returns the expectation of an event that recurs with the gaps g. If they are
// regular, every period without it is one more failure in a streak.
func (e Expectation) Scheduled(g *Gaps) Expectation {
	e.periodic = g.Regular()
	return e
}

// missedPeriods is how many 99th-percentile gaps a periodic event must be absent for its
// missed runs to count as a streak.
const missedPeriods = 4

// streak returns the probability of so many missed runs in a row, from Jeffreys' prior.
func (e Expectation) streak() float64 {
	p := 1.0
	for k := range missedPeriods {
		p *= (float64(k) + 0.5) / (e.N + float64(k) + 1)
	}
	return p
}

// Never returns the share of the gaps that never end. Of a kind of n gaps that all did,
// not less than half of one in n + 1 can be said; what is known of an entity is mixed with
// that of its kind, nil where there is none.
func (g *Gaps) Never(kind *Gaps) float64 {
	weight, share := 1.0, 0.5
	if kind != nil && kind != g {
		weight, share = KindPrior, kind.Never(nil)
	}
	return min(1, (max(0, g.started-g.ended)+weight*share)/(max(g.started, g.ended)+weight))
}

// WithNever returns the expectation where a share of the gaps never ends.
func (e Expectation) WithNever(share float64) Expectation {
	e.never = share
	return e
}

// Expectation returns what can be said from however few gaps.
func (g *Gaps) Expectation() Expectation { return g.expectation(g.Continued()) }

func (g *Gaps) expectation(n float64) Expectation {
	e := Expectation{N: n, P50: g.Quantile(0.5), P90: g.Quantile(0.9), P99: g.Quantile(0.99)}
	e.due()
	return e
}

// due sets when something is late, and when it is missing.
func (e *Expectation) due() {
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

// Surprise returns how probable it is that a gap has not ended by now: it may be one of
// those that never do, and one longer than all n before it is not less probable than one
// in 2 n, divided by the fourth power of how many times as long as the 99 % gap it is.
func (e Expectation) Surprise(gap time.Duration) float64 {
	beyond := max(1, float64(gap-e.after)/float64(max(1, e.P99-e.after)))
	p := max(e.Tail(gap), 0.5/(e.N+1)/math.Pow(beyond, beyondPower))
	if e.periodic && beyond >= missedPeriods-0.01 {
		p = min(p, e.streak())
	}
	return min(1, e.never+p)
}

// Again is Surprise for the k-th long gap in a row. Each makes it likelier that the n gaps
// before were short by chance: it is longer than all of them k times in n + k.
func (e Expectation) Again(gap time.Duration, k float64) float64 {
	beyond := max(1, float64(gap)/float64(max(1, e.P99)))
	return min(1, e.Tail(gap)+k/(e.N+k)/math.Pow(beyond, beyondPower))
}

const beyondPower = 4

// Certain returns the gap of which Surprise is p, but for those that never end.
func (e Expectation) Certain(p float64) time.Duration {
	beyond := math.Pow(max(1, 0.5/(e.N+1)/p), 1.0/beyondPower)
	gap := max(e.Until(p), e.after+time.Duration(beyond*float64(e.P99-e.after)))
	if e.periodic && e.streak() <= p {
		return min(gap, missedPeriods*e.P99)
	}
	return gap
}

// Tail returns P(T > gap) by a log-normal through the 99 % gap, whose spread is
// the larger of that between the median and the 90 % quantile and that between
// the 90 % quantile and the 99 % gap; of a mixture, by one for each part.
func (e Expectation) Tail(gap time.Duration) float64 {
	if len(e.mix) > 0 {
		return tail(e.mix, gap)
	}
	return stat.NormalTail(zHundredth + math.Log(float64(max(1, gap-e.after))/float64(e.P99-e.after))/e.spread())
}

// Until returns the gap that a share p of gaps is longer than, by the same.
func (e Expectation) Until(p float64) time.Duration {
	if len(e.mix) > 0 {
		return until(e.mix, p)
	}
	return e.after + time.Duration(min(math.MaxInt64/2, float64(e.P99-e.after)*math.Exp((stat.NormalQuantile(1-p)-zHundredth)*e.spread())))
}

// spread is the standard deviation of the logarithm of the gaps; not so small
// that the width of a bucket would not be in it.
func (e Expectation) spread() float64 {
	body := math.Log(float64(e.P90-e.after)/float64(e.P50-e.after)) / zTenth
	tail := math.Log(float64(e.P99-e.after)/float64(e.P90-e.after)) / (zHundredth - zTenth)
	if e.N >= grown {
		return max(tail, minSpread)
	}
	return max(body, tail, minSpread)
}

// grown is from how many gaps on their 99 % is known well enough for the tail to be
// drawn from there alone.
const grown = 100

const minSpread = 0.05

// The quantiles of the standard normal distribution that one in ten and one in
// a hundred lie beyond.
const (
	zTenth     = 1.281552
	zHundredth = 2.326348
)

// Survival returns P(T > gap) from the counts, with half an observation beyond
// everything seen.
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

// AtLeast returns P(T >= gap) as far as buckets tell it, with half an observation beyond
// everything seen.
func (g *Gaps) AtLeast(gap time.Duration) float64 {
	if bucket := sketch.Bucket(gap); bucket > 0 {
		_, below := sketch.Bounds(bucket - 1)
		return g.Survival(below)
	}
	return 1
}

// Quantile returns the gap that a share q of the gaps is at most as long as.
func (g *Gaps) Quantile(q float64) time.Duration { return g.hist.Within(q) }

// Doubt returns the least probability of a long gap that few gaps can prove: their scatter
// may be small by chance. It is Student's t on the logarithms, by a normal approximation.
// The scatter comes from quantiles, which are worth two thirds of the observations; very
// short gaps count only as far as the long ones allow.
func (g *Gaps) Doubt(gap time.Duration) float64 {
	n := g.Continued()
	if n >= grown {
		return 0
	}
	low, median, high := float64(g.Quantile(0.1)), float64(g.Quantile(0.5)), float64(g.Quantile(0.9))
	scatter := max(minSpread, min(math.Log(high/low)/2, 2*math.Log(high/median))/zTenth)
	t, df := max(0, math.Log(float64(max(1, gap))/median)/scatter), max(1, 2*(n-1)/3)
	return stat.NormalTail(math.Sqrt((df - 0.5) * math.Log1p(t*t/(1+1.5/n)/df)))
}
