package sequence

import "slices"

// Counts learns how often each step occurs in the cases of a kind, and says how few of
// those that had come so far went on in the same way: one more, or one less. So the end of
// a long tail is not surprising, as some case must be there, and one more where all have the
// same number is. Every case counts, also odd ones: what is rare stays rare by its share.
// The zero value has learned nothing; it is owned by one goroutine.
type Counts struct {
	begun, ended float64
	tables       []countShares // by symbol
}

// countShares counts cases by how often a step occurred in them, by countBucket.
type countShares struct {
	reached [countBuckets]float32 // that have begun: at least so often
	ended   [countBuckets]float32 // that have ended: exactly so often; [0] is not used
	with    float64               // that have ended and had it at all
}

// Begun returns how many cases have begun.
func (c *Counts) Begun() float64 { return c.begun }

// Ended returns how many cases have ended.
func (c *Counts) Ended() float64 { return c.ended }

// Begin counts a case.
func (c *Counts) Begin() {
	if c.begun++; c.begun < halveAt {
		return
	}
	c.begun, c.ended = c.begun/2, c.ended/2
	for i := range c.tables {
		t := &c.tables[i]
		t.with /= 2
		for b := range t.reached {
			t.reached[b] /= 2
			t.ended[b] /= 2
		}
	}
}

func (c *Counts) table(s Symbol) *countShares {
	for int(s) >= len(c.tables) {
		c.tables = append(c.tables, countShares{})
	}
	return &c.tables[s]
}

// Came counts that a step came the n-th time in a case, and returns the share that did so of
// the cases before it in which the step had come once less.
func (c *Counts) Came(s Symbol, n int) (share float64) {
	t, b := c.table(s), countBucket(n)
	if b == countBucket(n-1) {
		return 1
	}
	before := c.begun - 1
	if b > 1 {
		before = float64(t.reached[b-1]) - 1 // without this one
	}
	share = (float64(t.reached[b]) + 0.5) / (max(0, before) + 1)
	t.reached[b]++
	return min(1, share)
}

// End counts a case that has ended, by weight 1, or takes it back, by -1.
func (c *Counts) End(steps []Symbol, weight float32) {
	c.ended += float64(weight)
	for i, s := range steps {
		if n := occurrence(steps, i); n > 0 {
			t := c.table(s)
			t.with += float64(weight)
			t.ended[countBucket(n)] += weight
		}
	}
}

// occurrence returns how often the i-th step occurs, and 0 when it occurred before.
func occurrence(steps []Symbol, i int) (n int) {
	for j, s := range steps {
		if s != steps[i] {
			continue
		}
		if j < i {
			return 0
		}
		n++
	}
	return n
}

// Seldom hands to f each step of a case, and each that most cases have and it has not:
// how often it came, and the least share, of the cases in which it came at most so often or
// any number of times more, that stopped one short of that number.
func (c *Counts) Seldom(steps []Symbol, f func(s Symbol, times int, share float64)) {
	for i, s := range steps {
		if n := occurrence(steps, i); n > 0 {
			f(s, n, c.tables[s].seldom(c.ended, n))
		}
	}
	for i := range c.tables {
		if t := &c.tables[i]; t.with > c.ended/2 && !slices.Contains(steps, Symbol(i)) {
			f(Symbol(i), 0, t.seldom(c.ended, 0))
		}
	}
}

// seldom returns the least share, over all numbers m from times on, that came at most m
// times of the cases that came at most m + 1 times. Those under way count by how often they
// have come.
func (t *countShares) seldom(ended float64, times int) (least float64) {
	least = 1
	most := ended - t.with
	for m := range countBuckets - 1 {
		if t.reached[m+1] == 0 { // no case came further
			break
		}
		if m > 0 {
			most += float64(t.ended[m])
		}
		if m < countBucket(times) {
			continue
		}
		next := float64(t.reached[m+1])
		if m+2 < countBuckets {
			next -= float64(t.reached[m+2])
		}
		if next > 0 {
			least = min(least, (most+0.5)/(most+next+1))
		}
	}
	return least
}

// Most returns how often a step occurs in most cases that had it, and the share of all
// cases that had it at all.
func (c *Counts) Most(s Symbol) (times int, share float64) {
	t := c.table(s)
	best := float32(0)
	for n, seen := range t.ended[:16] {
		if seen > best {
			times, best = n, seen
		}
	}
	return times, t.with / max(1, c.ended)
}
