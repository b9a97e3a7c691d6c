package sequence

import (
	"cmp"
	"math"
	"slices"

	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// DriftConfig sets a Drift. The zero value is the one frozen setting that the
// benchmarks are run at.
type DriftConfig struct {
	Window       int     // cases before and after a point that are compared; 0 means 250
	Step         int     // a point is looked at every so many cases; 0 means 10
	Permutations int     // of the cases, to learn how G varies when nothing has changed; 0 means 100
	Bits         float64 // of surprise, from which a point is a change; 0 means 20, one in a million
	Symbols      int     // different steps told apart; 0 means 1,024
}

func (c DriftConfig) withDefaults() DriftConfig {
	if c.Window <= 0 {
		c.Window = 250
	}
	if c.Step <= 0 {
		c.Step = 10
	}
	if c.Permutations <= 1 {
		c.Permutations = 100
	}
	if c.Bits <= 0 {
		c.Bits = 20
	}
	if c.Symbols <= 0 {
		c.Symbols = 1024
	}
	return c
}

// Change is a point in a stream of cases at which the order of steps became
// another one.
type Change struct {
	Case int     `json:"case"` // the first case after the change, from 0
	Z    float64 `json:"z"`    // standard deviations above what permuted cases give
	Bits float64 `json:"bits"` // -log2 p, 64 at most
	Why  []Shift `json:"why"`  // the transitions that changed most
}

// Shift is one transition whose share changed.
type Shift struct {
	After string  `json:"after"`
	Then  string  `json:"then"`
	Was   float64 `json:"was"` // share of what follows After, before the change
	Is    float64 `json:"is"`  // after it
	G     float64 `json:"g"`   // its part of the statistic
}

// Drift finds changes in a stream of cases, one case at a time and within
// bounded memory: it keeps the last two windows of cases. At every Step-th
// case the window before a point and the window after it are compared by
//
//	G = 2 sum O ln(O / E)
//
// over which step follows which. The events of a case depend on each other, so
// chi-square does not tell how large G becomes by chance: the cases of both
// windows are permuted and G is taken again (a permutation test with whole
// cases as the units; Good, Permutation Tests, ch. 3). To the mean and the
// variance of these a scaled chi-square is fitted (Satterthwaite 1946), whose
// tail says how surprising the actual G is far beyond what so few permutations
// could count. The generator of the permutations is seeded by the position, so
// the same stream gives the same changes.
//
// A point is reported when it is the highest and the statistic has fallen since:
// what happened is known one to two windows of cases later. It is owned by one
// goroutine.
type Drift struct {
	config DriftConfig
	model  *Model // for its names
	ids    map[[2]Symbol]int32
	pairs  [][2]Symbol  // by id: a step and the one after it
	cases  []profile    // the last two windows
	sums   [][2]float64 // by id: the pairs in each of both windows
	seen   int
	peak   *Change
	last   int // the case of the last change; two windows from it nothing is looked for
	chance chance
}

// profile is a case as counts of transitions, in order of their ids.
type profile []pairCount

type pairCount struct {
	id    int32
	count float32
}

// NewDrift returns a detector that has seen no case.
func NewDrift(c DriftConfig) *Drift {
	c = c.withDefaults()
	return &Drift{config: c, model: New(Config{Symbols: c.Symbols}), ids: map[[2]Symbol]int32{}}
}

// Observe takes the next case and returns the change that it confirms, or nil.
func (d *Drift) Observe(steps []string) *Change {
	w := d.config.Window
	if len(d.cases) == 2*w {
		d.count(0, -1)
		d.count(w, -1)
		d.cases = d.cases[1:]
		d.count(w-1, 1)
	}
	d.cases = append(d.cases, d.profile(steps))
	d.count(len(d.cases)-1, 1)
	d.seen++
	if len(d.cases) < 2*w || d.seen%d.config.Step != 0 {
		return nil
	}
	return d.consider(d.seen - w)
}

// count adds the i-th case to the sums of its window, or with a sign of -1 takes it out.
func (d *Drift) count(i int, sign float64) {
	for _, c := range d.cases[i] {
		d.sums[c.id][i/d.config.Window] += sign * float64(c.count)
	}
}

// Flush returns the change that was found and not yet confirmed because the
// stream ended, or nil.
func (d *Drift) Flush() *Change {
	p := d.peak
	d.peak = nil
	return p
}

// Replace replaces a case, by its number from 0, that has gone on after it was observed.
func (d *Drift) Replace(n int, steps []string) {
	if i := len(d.cases) - (d.seen - n); i >= 0 {
		d.count(i, -1)
		d.cases[i] = d.profile(steps)
		d.count(i, 1)
	}
}

// consider looks at a point, keeps the highest, and returns that once a window
// has passed without a higher one, or the statistic has fallen to half of it.
func (d *Drift) consider(point int) *Change {
	var confirmed *Change
	if d.peak != nil && point-d.peak.Case >= d.config.Window {
		confirmed, d.peak = d.peak, nil
		d.last = confirmed.Case
	}
	if d.last > 0 && point-d.last < 2*d.config.Window {
		return confirmed
	}
	z, bits := d.deviation()
	if bits >= d.config.Bits && (d.peak == nil || z > d.peak.Z) {
		d.peak = &Change{Case: point, Z: z, Bits: bits, Why: d.explain()}
	}
	if d.peak != nil && z < d.peak.Z/2 && point-d.peak.Case >= d.config.Window/4 {
		confirmed, d.peak = d.peak, nil
		d.last = confirmed.Case
	}
	return confirmed
}

func (d *Drift) profile(steps []string) profile {
	ids := make([]int32, 0, 32)
	before := Start
	then := func(s Symbol) {
		pair := [2]Symbol{before, s}
		id, ok := d.ids[pair]
		if !ok {
			id = int32(len(d.pairs))
			d.ids[pair] = id
			d.pairs, d.sums = append(d.pairs, pair), append(d.sums, [2]float64{})
		}
		ids = append(ids, id)
		before = s
	}
	for _, step := range steps {
		then(d.model.intern(step))
	}
	then(End)
	slices.Sort(ids)
	p := make(profile, 0, min(len(ids), len(d.pairs)))
	for i, id := range ids {
		if i == 0 || id != ids[i-1] {
			p = append(p, pairCount{id: id})
		}
		p[len(p)-1].count++
	}
	return p
}

// chance is how G varies when nothing has changed, and for how many more points that is taken
// to be so: they share nearly all of their cases.
type chance struct {
	mean, variance float64
	points         int
}

// of returns by how many standard deviations a G is above the mean, and by how many bits.
func (c *chance) of(g float64) (z, bits float64) {
	if c.variance <= 0 {
		return 0, 0
	}
	return (g - c.mean) / math.Sqrt(c.variance), stat.Surprisal(stat.ChiSquareTail(2*c.mean*g/c.variance, 2*c.mean*c.mean/c.variance))
}

// deviation returns by how many standard deviations, and by how many bits, the
// two windows differ more than permuted ones. Most points are told from a few
// permutations.
func (d *Drift) deviation() (z, bits float64) {
	t := newContrast(d)
	actual := t.g()
	if d.chance.points > 0 {
		d.chance.points--
		if z, bits = d.chance.of(actual); bits < d.config.Bits/2 {
			return z, bits
		}
	}
	order := make([]int, len(d.cases))
	for i := range order {
		order[i] = i
	}
	rand := stat.NewRand(uint64(d.seen))
	var n, sum, squares float64
	for k := range d.config.Permutations {
		rand.Shuffle(order)
		t.arrange(order)
		g := t.g()
		n, sum, squares = n+1, sum+g, squares+g*g
		if k != fewPermutations && k != d.config.Permutations-1 {
			continue
		}
		mean := sum / n
		d.chance = chance{mean, max(0, squares/n-mean*mean) * n / (n - 1), d.config.Window / d.config.Step}
		if z, bits = d.chance.of(actual); bits < d.config.Bits/2 {
			break
		}
	}
	return z, bits
}

const fewPermutations = 20

// contrast is what is common to all orders of the cases of two windows.
type contrast struct {
	drift        *Drift
	pooled       []float64 // of each pair, in both windows
	both         []float64 // of each step, how often it was followed by any
	first, onces []float64 // the same of the first window
}

func newContrast(d *Drift) *contrast {
	t := &contrast{drift: d, pooled: make([]float64, len(d.pairs)), first: make([]float64, len(d.pairs))}
	for id, n := range d.sums {
		t.first[id], t.pooled[id] = n[0], n[0]+n[1]
	}
	symbols := int(firstStep) + len(d.model.names)
	t.both, t.onces = make([]float64, symbols), make([]float64, symbols)
	for id, pair := range d.pairs {
		t.both[pair[0]] += t.pooled[id]
	}
	return t
}

// arrange makes the first half of the cases in an order the first window.
func (t *contrast) arrange(order []int) {
	clear(t.first)
	for _, i := range order[:t.drift.config.Window] {
		for _, c := range t.drift.cases[i] {
			t.first[c.id] += float64(c.count)
		}
	}
}

// g returns the statistic of the first window against the second.
func (t *contrast) g() float64 {
	clear(t.onces)
	for id, pair := range t.drift.pairs {
		t.onces[pair[0]] += t.first[id]
	}
	var g float64
	for id := range t.pooled {
		g += t.part(id)
	}
	return g
}

// part returns what one pair adds to the statistic.
func (t *contrast) part(id int) float64 {
	step := t.drift.pairs[id][0]
	all, one := t.both[step], t.onces[step]
	a, b := t.first[id], t.pooled[id]-t.first[id]
	var g float64
	if a > 0 {
		g += 2 * a * math.Log(a*all/(t.pooled[id]*one))
	}
	if b > 0 {
		g += 2 * b * math.Log(b*all/(t.pooled[id]*(all-one)))
	}
	return g
}

// explain returns the three transitions that changed most between the windows.
func (d *Drift) explain() []Shift {
	t := newContrast(d)
	t.g()
	why := make([]Shift, 0, len(d.pairs))
	for id, pair := range d.pairs {
		s := Shift{After: d.model.Name(pair[0]), Then: d.model.Name(pair[1]), G: t.part(id)}
		if one := t.onces[pair[0]]; one > 0 {
			s.Was = t.first[id] / one
		}
		if two := t.both[pair[0]] - t.onces[pair[0]]; two > 0 {
			s.Is = (t.pooled[id] - t.first[id]) / two
		}
		why = append(why, s)
	}
	slices.SortStableFunc(why, func(a, b Shift) int { return cmp.Compare(math.Abs(b.G), math.Abs(a.G)) })
	return why[:min(3, len(why))]
}
