package sequence

import (
	"cmp"
	"math"
	"slices"

	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// DriftConfig configures a Drift. The zero value selects the fixed defaults that all benchmarks use.
type DriftConfig struct {
	Window       int     // cases before and after a point that are compared; 0 means 250
	Step         int     // cases between tested points; 0 means 10
	Permutations int     // permutations used to estimate the null distribution of G; 0 means 100
	Bits         float64 // minimum surprisal of a change; 0 means 20, one in a million
	Symbols      int     // maximum number of distinct steps; 0 means 1,024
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

// Change is a point in a stream of cases at which the order of steps changed.
type Change struct {
	Case int     `json:"case"` // the first case after the change, from 0
	Z    float64 `json:"z"`    // standard deviations above the mean of the permutations
	Bits float64 `json:"bits"` // -log2 p, 64 at most
	Why  []Shift `json:"why"`  // the transitions that changed most
}

// Shift is one transition whose share changed.
type Shift struct {
	After string  `json:"after"`
	Then  string  `json:"then"`
	Was   float64 `json:"was"` // P(Then | After) before the change
	Is    float64 `json:"is"`  // P(Then | After) after the change
	G     float64 `json:"g"`   // its contribution to the G statistic
}

// Drift detects changes in a stream of cases, one case at a time. It keeps only the last two windows of cases. Every
// Step cases, it compares the transition counts of the two windows by
//
//	G = 2 sum O ln(O / E)
//
// The events of a case are correlated, so G does not follow a chi-square distribution. Drift instead permutes whole
// cases between the windows and recomputes G (Good, Permutation Tests, ch. 3). It fits a scaled chi-square to the mean
// and variance of the results (Satterthwaite 1946), which gives far smaller p-values than so few permutations could
// resolve. The permutations are seeded by the stream position, so the same stream gives the same changes.
//
// A change is reported once the statistic has peaked, one to two windows after it occurred. A Drift is not safe for
// concurrent use.
type Drift struct {
	config DriftConfig
	model  *Model // used only to intern step names
	ids    map[[2]Symbol]int32
	pairs  [][2]Symbol  // by id: a step and the one after it
	cases  []profile    // the last two windows
	sums   [][2]float64 // by id: the pair's count in each window
	seen   int
	peak   *Change
	last   int // case number of the last change; the next two windows are not tested
	chance chance
}

// profile holds how often each transition occurs in one case, sorted by transition ID.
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

// Replace updates case number n, counted from 0, which continued after it was observed.
func (d *Drift) Replace(n int, steps []string) {
	if i := len(d.cases) - (d.seen - n); i >= 0 {
		d.count(i, -1)
		d.cases[i] = d.profile(steps)
		d.count(i, 1)
	}
}

// consider tests for a change at the given case number, and keeps the strongest candidate so far in d.peak. It returns
// that candidate once a window has passed without a stronger one, or the statistic has fallen by half.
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

// chance caches the distribution that the G statistic has if nothing changed. Consecutive tests share most of their
// cases, so they can reuse it; the points field is the number of reuses left.
type chance struct {
	mean, variance float64
	points         int
}

// of returns the standard score of g and its surprisal in bits.
func (c *chance) of(g float64) (z, bits float64) {
	if c.variance <= 0 {
		return 0, 0
	}
	return (g - c.mean) / math.Sqrt(c.variance), stat.Surprisal(stat.ChiSquareTail(2*c.mean*g/c.variance, 2*c.mean*c.mean/c.variance))
}

// deviation returns the standard score and surprisal of the difference between the two windows. For most points it
// stops after a few permutations.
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

// contrast compares two windows (groups of cases) by how often each step directly follows each other step. It holds the
// counts needed to compute the G statistic for any split of the cases into two windows.
type contrast struct {
	drift           *Drift
	pooled          []float64 // count of each transition in both windows together, by transition ID
	both            []float64 // count of all transitions that leave a step in both windows together, by symbol
	first, firstOut []float64 // the same two counts for the first window alone
}

func newContrast(d *Drift) *contrast {
	t := &contrast{drift: d, pooled: make([]float64, len(d.pairs)), first: make([]float64, len(d.pairs))}
	for id, n := range d.sums {
		t.first[id], t.pooled[id] = n[0], n[0]+n[1]
	}
	symbols := int(firstStep) + len(d.model.names)
	t.both, t.firstOut = make([]float64, symbols), make([]float64, symbols)
	for id, pair := range d.pairs {
		t.both[pair[0]] += t.pooled[id]
	}
	return t
}

// arrange splits the cases into two new windows, for one round of the permutation test. The order argument is a
// shuffled list of case indexes, and its first half becomes the first window. Only t.first needs recounting, because
// the second window's counts are the totals minus t.first.
func (t *contrast) arrange(order []int) {
	clear(t.first)
	for _, i := range order[:t.drift.config.Window] {
		for _, c := range t.drift.cases[i] {
			t.first[c.id] += float64(c.count)
		}
	}
}

// g returns the G statistic, which measures how much the transition counts of the two windows differ.
func (t *contrast) g() float64 {
	clear(t.firstOut)
	for id, pair := range t.drift.pairs {
		t.firstOut[pair[0]] += t.first[id]
	}
	var g float64
	for id := range t.pooled {
		g += t.part(id)
	}
	return g
}

// part returns the contribution of one transition to the G statistic.
func (t *contrast) part(id int) float64 {
	step := t.drift.pairs[id][0]
	all, one := t.both[step], t.firstOut[step]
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
		if one := t.firstOut[pair[0]]; one > 0 {
			s.Was = t.first[id] / one
		}
		if two := t.both[pair[0]] - t.firstOut[pair[0]]; two > 0 {
			s.Is = (t.pooled[id] - t.first[id]) / two
		}
		why = append(why, s)
	}
	slices.SortStableFunc(why, func(a, b Shift) int { return cmp.Compare(math.Abs(b.G), math.Abs(a.G)) })
	return why[:min(3, len(why))]
}
