package sequence

import "github.com/entropy-fabric/entropy/actors/analyzer/stat"

// Norm learns the distribution of normal cases' scores online, whereas a Judge uses a training set. Each case is scored
// before it is learned, so nothing has to be held out. The zero value is ready to use. It is not safe for concurrent use.
type Norm struct {
	tails [3]stat.Envelope // by channel
}

// N returns the effective number of cases learned.
func (n *Norm) N() float64 { return n.tails[ByOrder].N() }

// Learn counts a normal case.
func (n *Norm) Learn(c CaseSurprise) {
	for ch, bits := range c.evidence() {
		n.tails[ch].Learn(bits)
	}
}

// P returns how probable it is that a normal case is at least as surprising in a
// channel.
func (n *Norm) P(c CaseSurprise, channel Channel) float64 {
	return n.tails[channel].P(c.evidence()[channel])
}

// evidence returns the bits of evidence against a case being normal, by channel.
func (c CaseSurprise) evidence() [3]float64 { return [3]float64{c.Order, c.Count, c.Time} }

// Channel is a way in which a case can be surprising.
type Channel int

// The channels of a case.
const (
	ByOrder Channel = iota // a single transition
	ByCount                // how often a step occurs
	ByTime                 // the combined gaps between its steps
)
