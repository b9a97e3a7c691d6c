package baseline

import (
	"math"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/sketch"
)

// Part is one possible next step: its probability and the distribution of the time until it occurs.
type Part struct {
	P    float64
	Gaps *Gaps
}

// Mix returns the expected gap when several steps may follow, each with its own gaps. The model is a semi-Markov
// process, in which the time in a state depends on the next state (Lévy 1954, Smith 1955):
//
//	P(T > a) = sum of P(next) P(T > a | next)
//
// If one successor takes a minute and another an hour, a case is late after an hour, or after minutes if its
// context allows only the first. Each part has its own log-normal tail. The probabilities are conditional on the
// case continuing and sum to 1; n is the effective sample size. Mix overwrites scratch.
func Mix(parts []Part, n float64, scratch *sketch.Histogram) Expectation {
	if len(parts) == 1 {
		return parts[0].Gaps.expectation(n)
	}
	scratch.Reset()
	mix := make([]component, len(parts))
	for i, p := range parts {
		scratch.MergeScaled(&p.Gaps.hist, p.P/p.Gaps.hist.Total())
		mix[i] = component{p.P, p.Gaps.expectation(n)}
	}
	all := Gaps{hist: *scratch}
	e := Expectation{N: n, P50: all.Quantile(0.5), P90: all.Quantile(0.9), P99: all.Quantile(0.99), mix: mix}
	e.setThresholds()
	*scratch = all.hist
	return e
}

// component is one distribution in a mixture. Its weight is p, and the Expectation holds its quantiles.
type component struct {
	p float64
	Expectation
}

// tail returns P(T > gap) of the mixture.
func tail(mix []component, gap time.Duration) (p float64) {
	for i := range mix {
		p += mix[i].p * mix[i].Tail(gap)
	}
	return p
}

// until returns the gap that the mixture exceeds with probability p. It computes that gap for each component alone,
// then bisects on a log scale between the lowest and the highest result.
func until(mix []component, p float64) time.Duration {
	low, high := math.Inf(1), math.Inf(-1)
	for i := range mix {
		x := math.Log(float64(max(1, mix[i].Until(p))))
		low, high = min(low, x), max(high, x)
	}
	for range 14 {
		middle := (low + high) / 2
		if tail(mix, time.Duration(math.Exp(middle))) > p {
			low = middle
		} else {
			high = middle
		}
	}
	return time.Duration(math.Exp(high))
}
