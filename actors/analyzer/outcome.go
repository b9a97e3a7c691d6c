package analyzer

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

// outcomes tracks how a series' runs end. Each window of outcomes is compared with the series' baseline. That baseline
// is blended with the baseline of the whole kind, which matters most while the series has few runs.
//
// Invariant: neither base nor now lists an outcome twice. Each holds at most maxOutcomes outcomes, plus "other" and
// those in wellEnded.
type outcomes struct {
	base    mix
	decay   baseline.Decay
	current float64 // weight of the newest observation

	now      mix
	from, to time.Time
	cases    []string // examples of failed cases
	pending  *mix     // the previous window, which is learned if the next one is normal too
	score    float64  // squared standard score of the pending window
	scores   [baseline.Remembered]float32
	windows  int
	lastP    float64
	tested   bool
	opened   time.Time
	openFrom time.Time
	openRate float64 // the failure rate of the window that raised the alarm
	recovery recovery
	recent   recentFailures

	seen     mix    // every outcome, without decay
	explicit bool   // set for a kind in which only the outcomes in wellEnded mean success
	goodWord string // the outcome that the counts in the failures field treat as success
	failures streak
	tainted  bool // the current window overlaps an alarm, so it is neither tested nor learned
}

// mix counts outcomes by word.
type mix []outcomeCount

type outcomeCount struct {
	word string
	n    float64
}

// maxOutcomes limits the number of distinct outcomes; further ones count as "other".
const maxOutcomes = 8

func (m *mix) add(word string, n float64) {
	for i := range *m {
		if (*m)[i].word == word {
			(*m)[i].n += n
			return
		}
	}
	if len(*m) >= maxOutcomes && word != "other" && !wellEnded[word] {
		m.add("other", n)
		return
	}
	*m = append(*m, outcomeCount{word, n})
}

func (m mix) total() (n float64) {
	for _, c := range m {
		n += c.n
	}
	return n
}

func (m mix) count(word string) float64 {
	for _, c := range m {
		if c.word == word {
			return c.n
		}
	}
	return 0
}

// bad returns the number of failures: outcomes that are neither good nor in wellEnded.
func (m mix) bad(good string) (n float64) {
	for _, c := range m {
		if c.word != good && !wellEnded[c.word] {
			n += c.n
		}
	}
	return n
}

// wellEnded is the set of outcomes that mean success.
var wellEnded = incident.WellEnded

// success is the canonical name for any of the successful outcomes in wellEnded.
const success = "succeeded"

// failureStems lists substrings that mark an outcome or a step as a failure.
var failureStems = []string{"fail", "error", "timeout", "timed", "lost", "crash", "kill", "abort", "oom", "out_of_memory", "fatal"}

func namesFailure(word string) bool {
	return slices.ContainsFunc(failureStems, func(stem string) bool { return strings.Contains(word, stem) })
}

// usual returns the most common outcome that may mean success, or "".
func (m mix) usual() string {
	best := outcomeCount{}
	for _, c := range m {
		if (c.n > best.n || c.n == best.n && c.word < best.word) && !namesFailure(c.word) {
			best = c
		}
	}
	return best.word
}

// outcome counts an event's outcome, such as "failed", in the current window of the entity's series and in the totals
// of its kind. It closes the window when that is full or old.
func (a *Analyzer) outcome(o *Observation, own, all *series) {
	for _, s := range [2]*series{own, all} {
		if s.outcomes == nil {
			s.outcomes = new(outcomes)
		}
	}
	x, kind := own.outcomes, all.outcomes
	if n := x.now.total(); n >= baseline.Young && o.At.Sub(x.from) >= a.config.MaxSpan {
		a.closeOutcomes(own, kind, o.At)
	}
	if len(x.now) == 0 {
		x.from = o.At
	}
	x.now.add(o.Outcome, 1)
	x.seen.add(o.Outcome, 1)
	kind.seen.add(o.Outcome, 1)
	kind.explicit = kind.explicit || wellEnded[o.Outcome] || o.Source == ownSource
	if x.from.After(o.At) {
		x.from = o.At
	}
	if o.At.After(x.to) {
		x.to = o.At
	}
	failed := o.Outcome != x.good(kind) && !wellEnded[o.Outcome]
	if x.recent.add(failed); failed && o.Case != "" && len(x.cases) < 3 {
		x.cases = append(x.cases, o.Case)
	}
	switch {
	case o.Source == ownSource && all.entity == core.KindWorker: // consecutive failures on a worker may just be a batch of broken jobs
	case o.Source != ownSource && x.failures.n() == 0 && x.failures.length == 0: // this may be the entity's only run, so count it for the kind too
		a.failure(o, all, kind)
		a.failure(o, own, kind)
	case kind.failures.isOpen() && kind.failures.n() < fewEvents: // the kind has never worked, and no new entity may come to show that it does now
		a.failure(o, all, kind)
		fallthrough
	default:
		a.failure(o, own, kind)
	}
	x.tainted = x.tainted || x.failures.isOpen()
	switch {
	case x.opened.IsZero():
	case failed:
		x.recovery.addFault(o.At)
	case x.recovery.addGood(o.At):
		a.outcomesEnded(own, o.At, EndedNormal)
		x.tainted = true
	}
	if int(x.now.total()) >= a.config.Window && x.to.Sub(x.from) >= a.config.MinSpan {
		a.closeOutcomes(own, kind, o.At)
	}
}

// good returns the outcome that means success. If the source uses none of the known words for success, that is its most
// common outcome.
func (x *outcomes) good(kind *outcomes) string {
	switch {
	case kind.explicit:
		return success
	case x.failures.isOpen():
		return x.goodWord
	}
	return cmp.Or(kind.base.usual(), x.seen.usual(), success)
}

// learn adds a window to the baseline, which decays as [baseline.Baseline] does.
func (x *outcomes) learn(at time.Time, m mix) {
	w, scale := x.decay.Next(at, m.total())
	for i := range x.base {
		x.base[i].n *= scale
	}
	x.current = w
	for _, c := range m {
		x.base.add(c.word, c.n*w)
	}
}

// n returns the baseline's total weight, scaled so that the newest outcome weighs 1.
func (x *outcomes) n() float64 {
	if x.current == 0 {
		return 0
	}
	return x.base.total() / x.current
}

// ready reports whether the baseline is large enough to test windows.
func (x *outcomes) ready() bool { return x.windows >= 2 && x.n() >= 50 }

// adoptOutcomes ends the open deviation and resets the baseline, so that the current outcomes become normal.
func (a *Analyzer) adoptOutcomes(s *series, at time.Time) {
	a.outcomesEnded(s, at, EndedAdopted)
	s.outcomes.relearn()
	a.tested--
}

// relearn resets the baseline, but keeps the exact counts of past outcomes.
func (x *outcomes) relearn() {
	*x = outcomes{seen: x.seen, explicit: x.explicit, goodWord: x.goodWord, failures: streak{tally: tally{all: x.failures.all}}}
}

// closeOutcomes tests a window of outcomes against the baseline, and raises an alarm or learns the window.
func (a *Analyzer) closeOutcomes(s *series, kind *outcomes, at time.Time) {
	x := s.outcomes
	w, from, to, cases := x.now, x.from, x.to, x.cases
	x.now, x.from, x.to, x.cases = nil, time.Time{}, time.Time{}, nil
	if !x.opened.IsZero() && at.Sub(x.opened) >= a.config.Adopt && w.bad(x.good(kind)) < w.total() {
		a.adoptOutcomes(s, at)
	}
	if x.tainted || !x.opened.IsZero() {
		x.tainted, x.lastP = false, 0
		return
	}
	t := x.test(w, kind)
	if !x.ready() {
		a.teachOutcomes(x, kind, to, w, t.score)
		if x.ready() && !x.tested {
			x.tested = true
			a.tested++
		}
		return
	}
	p := t.p
	if !t.worse() { // an improvement is learned like any normal window
		p, t.p, t.score = 1, 1, min(t.score, t.dispersion)
	}
	if x.lastP > 0 {
		p = min(1, 2*min(p, detect.Together(p, x.lastP)))
	}
	x.lastP = t.p
	a.discovery.Note(at, p)
	a.recordTest(Outcome, p)
	if limit := a.discovery.Limit(a.tested); p <= limit && t.worse() && t.material() {
		x.opened, x.openFrom, x.pending = at, from, nil
		x.failures.length, x.openRate = 0, t.bad/t.n
		x.recovery = recovery{normal: t.share, during: census{int(t.n), int(t.bad)}, lastFault: at}
		a.open++
		a.found = append(a.found, Deviation{Entity: s.name(), Step: s.step, Channel: Outcome, Direction: "worse", At: to, From: from, To: to,
			Bits: surprisal(p), P: p, Limit: limit, Bounded: true, N: t.n, Entropy: t.entropy, Normal: t.normal, JSD: t.divergence,
			Why: t.why(w, x.seen, a.stamp(from)), Cases: cases, Size: x.openRate})
		return
	}
	if x.pending != nil {
		a.teachOutcomes(x, kind, to, *x.pending, x.score)
	}
	x.pending, x.score = &w, t.score
}

func (a *Analyzer) teachOutcomes(x, kind *outcomes, at time.Time, w mix, score float64) {
	x.learn(at, w)
	kind.learn(at, w)
	x.scores[x.windows%len(x.scores)] = float32(score)
	x.windows++
}

func (a *Analyzer) outcomesEnded(s *series, at time.Time, how string) {
	x := s.outcomes
	a.ended = append(a.ended, Ended{Entity: s.name(), Step: s.step, Channel: Outcome, From: x.openFrom, At: at, How: how})
	x.opened, x.openFrom = time.Time{}, time.Time{}
	a.open--
}

// forgetOutcomes ends the outcome deviation of an evicted series and updates the count of tested series.
func (a *Analyzer) forgetOutcomes(s *series) {
	if s.outcomes == nil {
		return
	}
	if !s.outcomes.opened.IsZero() {
		a.outcomesEnded(s, s.outcomes.opened, EndedForgotten)
	}
	if s.outcomes.tested {
		a.tested--
	}
}

// outcomeTest is the comparison of a window of outcomes with its baseline.
type outcomeTest struct {
	p, score           float64 // the p-value and the squared standard score
	n, bad             float64
	share              float64 // the baseline's failure rate
	entropy, normal    float64 // bits
	divergence         float64 // Jensen-Shannon, bits
	good               string
	dispersion, weight float64
}

// test computes a two-sided p-value for a window's number of failures. It uses the beta-binomial distribution,
// because the baseline's failure rate is itself estimated from counts. The baseline's weight is capped to match the
// overdispersion of past windows: phi = 1 + (n - 1) / (weight + 1).
func (x *outcomes) test(w mix, kind *outcomes) outcomeTest {
	good := x.good(kind)
	t := outcomeTest{p: 1, n: w.total(), bad: w.bad(good), good: good, dispersion: x.dispersion()}
	share := (kind.failureWeight(good) + 0.5) / (kind.n() + 1)
	a := baseline.KindPrior*share + x.failureWeight(good)
	t.weight = baseline.KindPrior + x.n()
	t.share = a / t.weight
	if v := t.n * t.share * (1 - t.share); v > 0 {
		d := max(0, math.Abs(t.bad-t.n*t.share)-0.5)
		t.score = d * d / v
	}
	if t.dispersion > 1 {
		t.weight = min(t.weight, max(1, (t.n-1)/(t.dispersion-1)-1))
	}
	upper, lower := stat.BetaBinomialTails(int(t.bad), int(t.n), t.share*t.weight, (1-t.share)*t.weight)
	t.p = min(1, 2*min(upper, lower))
	counts, q := x.align(w)
	t.entropy, t.normal = stat.Grassberger(counts), entropyOf(q)
	t.divergence = stat.Divergence(counts, q)
	return t
}

// failureWeight returns the baseline's failure count, scaled so that the newest outcome weighs 1.
func (x *outcomes) failureWeight(good string) float64 {
	if x.current == 0 {
		return 0
	}
	return x.base.bad(good) / x.current
}

// dispersion returns the variance of past windows relative to that of independent outcomes. It is the mean of their
// squared scores, with a prior of four windows that score 2.
func (x *outcomes) dispersion() float64 {
	sum, n := 8.0, 4.0
	for i := range min(x.windows, len(x.scores)) {
		sum, n = sum+float64(x.scores[i]), n+1
	}
	return max(1, sum/n)
}

// align returns the window's count and the baseline's probability for each outcome, as parallel slices.
func (x *outcomes) align(w mix) (counts, q []float64) {
	words := make([]string, 0, len(w)+len(x.base))
	for _, m := range [2]mix{x.base, w} {
		for _, c := range m {
			if !slices.Contains(words, c.word) {
				words = append(words, c.word)
			}
		}
	}
	total := x.base.total() + 0.5*x.unit()*float64(len(words))
	for _, word := range words {
		counts = append(counts, w.count(word))
		q = append(q, (x.base.count(word)+0.5*x.unit())/total)
	}
	return counts, q
}

// unit returns the weight that the newest outcome has in x.base. Newer outcomes weigh more than older ones.
func (x *outcomes) unit() float64 { return max(1, x.current) }

func entropyOf(q []float64) (h float64) {
	for _, p := range q {
		if p > 0 {
			h -= p * math.Log2(p)
		}
	}
	return h
}

// material reports whether the failure rate changed enough to matter: by 5 percentage points and a factor of 1.5.
func (t *outcomeTest) material() bool {
	is := t.bad / max(1, t.n)
	return math.Abs(is-t.share) >= 0.05 && math.Abs(math.Log((is+0.01)/(t.share+0.01))) >= plainChange
}

var plainChange = math.Log(1.5)

func (t *outcomeTest) worse() bool { return t.bad/max(1, t.n) > t.share }

func (t *outcomeTest) why(w, seen mix, since string) []string {
	how := "well"
	if t.good != success {
		how = "as " + t.good
	}
	why := []string{fmt.Sprintf("%.0f of %.0f did not end %s (%.0f %%) since %s, against %.0f of the %.0f before",
		t.bad, t.n, how, 100*t.bad/t.n, since, seen.bad(t.good)-t.bad, seen.total()-t.n)}
	sorted := slices.Clone(w)
	slices.SortFunc(sorted, func(a, b outcomeCount) int { return cmp.Or(cmp.Compare(b.n, a.n), cmp.Compare(a.word, b.word)) })
	var parts []string
	for _, c := range sorted {
		parts = append(parts, fmt.Sprintf("%s %.0f", c.word, c.n))
	}
	return append(why, "now: "+strings.Join(parts, ", "))
}
