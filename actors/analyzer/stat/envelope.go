package stat

import "math"

// An Envelope's buckets are a quarter of a bit wide and cover 64 bits.
const (
	envelopeBuckets = 256
	bucketsPerBit   = 4
)

// EnvelopeHalf is the total count at which an Envelope halves all its counts.
const EnvelopeHalf = 20_000

// Envelope learns the distribution of normal surprisal values, in bits, and converts a surprisal to a p-value. Recent
// values weigh most. The zero value is ready to use. It takes 1 KiB and is not safe for concurrent use.
type Envelope struct {
	counts  [envelopeBuckets]float32
	total   float64
	beyond  float64 // the fitted offset c in the bound P(surprisal >= x) <= 2^(c - x)
	learned int
	used    int // all buckets from this index on are empty
}

// N returns the decayed number of values learned.
func (e *Envelope) N() float64 { return e.total }

// Learn adds the surprisal of a normal observation.
func (e *Envelope) Learn(bits float64) {
	e.counts[envelopeBucket(bits)]++
	e.used = max(e.used, envelopeBucket(bits)+1)
	e.total++
	if e.learned++; e.total >= EnvelopeHalf {
		e.total /= 2
		for b := range e.counts {
			e.counts[b] /= 2
		}
	}
	if e.learned%refit == 0 || e.learned < refit {
		e.fit()
	}
}

// refit is the number of observations between two fits of the tail.
const refit = 32

func envelopeBucket(bits float64) int {
	return int(max(0, min(envelopeBuckets-1, bits*bucketsPerBit)))
}

// fit finds the least c with P(bits >= x) <= 2^(c - x) for all x that were seen.
func (e *Envelope) fit() {
	e.beyond = 0
	var tail float64
	for b := e.used - 1; b >= 0; b-- {
		if e.counts[b] == 0 {
			continue
		}
		tail += float64(e.counts[b])
		e.beyond = max(e.beyond, float64(b+1)/bucketsPerBit+math.Log2(tail/e.total))
	}
}

// P returns the probability that a normal observation has at least this surprisal. It is the larger of the observed
// fraction and a fitted upper bound. The bound halves with each further bit, as the probability would if the surprisals
// came from exact p-values.
func (e *Envelope) P(bits float64) float64 {
	var as float64
	for _, w := range e.counts[min(e.used, envelopeBucket(bits)):e.used] {
		as += float64(w)
	}
	return min(1, max(as/max(1, e.total), math.Exp2(e.beyond-bits)))
}
