package sequence

import (
	"math"

	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// Norm learns the distribution of normal cases' scores online, whereas a Judge uses a training set. Each case is scored
// before it is learned, so nothing has to be held out. The zero value is ready to use. It is not safe for concurrent use.
type Norm struct {
	tails    [4]stat.Envelope // by channel
	rate     float64          // bits per event of normal cases
	variance float64          // variance of the normal cases' excess surprisal
}

// N returns the effective number of cases learned.
func (n *Norm) N() float64 { return n.tails[ByOrder].N() }

// Learn counts a normal case.
func (n *Norm) Learn(c CaseSurprise) {
	if n.N() == 0 {
		n.rate = c.Mean
	}
	excess := n.excess(c)
	n.variance += (excess*excess - n.variance) * max(1/(n.N()+1), 1.0/stat.EnvelopeHalf)
	for ch := range n.tails {
		n.tails[ch].Learn(n.evidence(c, Channel(ch)))
	}
	n.rate += (c.Mean - n.rate) * max(1/n.N(), 1.0/stat.EnvelopeHalf)
}

// P returns how probable it is that a normal case is at least as surprising in a
// channel.
func (n *Norm) P(c CaseSurprise, channel Channel) float64 {
	return n.tails[channel].P(n.evidence(c, channel))
}

// evidence returns the bits of evidence against a case being normal in one channel.
//
// For ByWhole, it starts from the amount by which the case's total surprisal exceeds the usual total. That overstates
// the evidence, because one swap of concurrent steps makes several transitions surprising. The amount is therefore
// scaled down until its standard deviation is at most 1/ln 2, which is that of -log2 p for a uniform p-value.
func (n *Norm) evidence(c CaseSurprise, channel Channel) float64 {
	switch channel {
	case ByOrder:
		return c.Order
	case ByCount:
		return c.Count
	case ByTime:
		return c.Time
	}
	return n.excess(c) / max(1, math.Sqrt(n.variance)*math.Ln2)
}

// excess returns the total surprisal of a case's transitions, less the usual total for its length.
func (n *Norm) excess(c CaseSurprise) float64 {
	return (c.Mean - n.rate) * float64(c.Events+1)
}

// Channel is a way in which a case can be surprising.
type Channel int

// The channels of a case.
const (
	ByOrder Channel = iota // a single transition
	ByCount                // how often a step occurs
	ByWhole                // all transitions together
	ByTime                 // the combined gaps between its steps
)
