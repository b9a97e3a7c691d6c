package sequence

import "slices"

// Counts learns how often each step occurs in the cases of a kind. It scores a count against the neighboring count: of the
// cases that had a step n times, how many had it once more? Low counts are scored likewise. A high count is therefore
// unsurprising if the counts taper off gradually, but one extra occurrence is surprising if all cases have the same number.
//
// Unusual cases are learned too, since their share stays small. The zero value is ready to use. It is not safe for
// concurrent use.
type Counts struct {
	begun, ended float64
	tables       []countShares // by symbol
}

// countShares counts cases by how often a step occurred in them, by countBucket.
type countShares struct {
	reached [countBuckets]float32 // started cases with at least this count
	ended   [countBuckets]float32 // ended cases with exactly this count; [0] is unused
	with    float64               // ended cases with at least one occurrence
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

// Came records a step's nth occurrence in a case. Of the earlier cases that reached n-1 occurrences, it returns the
// fraction that reached n.
func (c *Counts) Came(s Symbol, n int) (share float64) {
	t, b := c.table(s), countBucket(n)
	if b == countBucket(n-1) {
		return 1
	}
	before := c.begun - 1
	if b > 1 {
		before = float64(t.reached[b-1]) - 1 // exclude the current case
	}
	share = (float64(t.reached[b]) + 0.5) / (max(0, before) + 1)
	t.reached[b]++
	return min(1, share)
}

// End records an ended case if weight is 1, and undoes that if weight is -1.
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

// occurrence returns the number of occurrences of steps[i], or 0 if i is not the first of them.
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

// Seldom finds the steps that a case has unusually few times. It calls f for each distinct step of the case, and for
// each step that the case lacks but most cases have. f receives the step's count (times) and a share that is small if
// so low a count is rare: the minimum of P(count <= m | count <= m+1) over all m >= times.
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

// seldom returns the minimum of P(count <= m | count <= m+1) over all m >= times. Open cases contribute their counts
// so far.
func (t *countShares) seldom(ended float64, times int) (least float64) {
	least = 1
	most := ended - t.with
	for m := range countBuckets - 1 {
		if t.reached[m+1] == 0 { // no case had more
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

// Most returns a step's most common number of occurrences among the cases that had it, and the fraction of all ended
// cases that had it.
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
