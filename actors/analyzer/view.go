package analyzer

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/actors/analyzer/sketch"
)

// View is a snapshot of one series. It compares the newest closed window, or the current one if none has closed, with
// the baseline.
type View struct {
	Entity, Step string
	N            float64   // effective sample size of the baseline
	Tested       bool      // the series has enough history for its windows to be tested
	Deviating    time.Time // when the open deviation began; zero if none
	Channel      string    // channel of the open deviation
	From, To     time.Time // bounds of the window
	Now          []float64 // counts by bucket, of the window
	Normal       []float64 // expected probabilities by bucket, for the hours of the window
	Result       detect.Result
	Why          []string              // explanation; nil if the window is empty
	Hours        []float64             // share of the events by hour of the week
	Recent       []baseline.Summary    // summaries of earlier normal windows, oldest first
	Next         *baseline.Expectation // gap until the case's next step; nil if unknown
	Again        *baseline.Expectation // gap until the step recurs, for events without a case; Late is 0 unless it is awaited
	Outcomes     map[string][2]float64 // by outcome: its baseline share and its count in the current window
	Ended        float64               // age-weighted number of outcomes behind the baseline shares in Outcomes
	Trace        []sketch.Point        // its durations in milliseconds, or its values
	TraceWidth   time.Duration         // time span of each point
	Valued       bool                  // Trace holds values, not durations
	examples     []string
}

// Cases returns the IDs of some of the window's slowest cases.
func (v *View) Cases() []string { return v.examples }

// View returns a snapshot of a series, or false if it is not tracked. The entity "<kind>:*" selects the whole kind.
// View does not modify the analyzer.
func (a *Analyzer) View(entity, step string) (View, bool) {
	s, ok := a.series.Peek(seriesOf(entity, step))
	if !ok {
		return View{}, false
	}
	v := View{Entity: s.name(), Step: s.step, N: s.base.N(), Tested: s.tested, Deviating: s.opened, Channel: s.channel, Recent: s.past.Recent()}
	if x := s.outcomes; x != nil {
		v.Outcomes = make(map[string][2]float64)
		for _, c := range x.base {
			v.Outcomes[c.word] = [2]float64{c.n / max(1e-9, x.base.total()), 0}
		}
		for _, c := range x.now {
			v.Outcomes[c.word] = [2]float64{v.Outcomes[c.word][0], c.n}
		}
		v.Tested = v.Tested || x.tested
		if v.Deviating.IsZero() && !x.opened.IsZero() {
			v.Deviating, v.Channel = x.opened, Outcome
		}
		v.Ended = x.n()
	}
	if v.Deviating.IsZero() && s.outcomes != nil && s.outcomes.failures.isOpen() {
		v.Deviating, v.Channel = s.outcomes.failures.opened, Outcome
	}
	if x, ok := s.next.Expect(); ok {
		v.Next = &x
	}
	if x, ok := s.self.Expect(); ok {
		if v.Again = &x; s.wait.stage == idle {
			x.Late, x.Missing = 0, 0
		}
	}
	trace := &s.trace
	if w, ok := a.values.Peek(seriesID{entity: entity, step: step}); ok {
		trace, v.Valued = &w.trace, true
	}
	v.Trace, v.TraceWidth = slices.Collect(trace.Points()), trace.Width()
	if s.base.Weight() > 0 || s.now.n > 0 {
		a.viewTimes(&v, s)
	}
	return v, true
}

// viewTimes fills in the distributions of a series' durations and start times.
func (a *Analyzer) viewTimes(v *View, s *series) {
	w := s.shown
	if w == nil || w.n == 0 || s.slow() && s.now.n > 0 && w.to.Before(s.runs.opened) { // that window would contradict the alarm
		w = &s.now
	}
	in := a.input(s, w, &s.base)
	if w.n == 0 {
		in.N = a.expected(s, in.Expected, &s.base)
	} else {
		v.Result = detect.Compare(in)
		v.Why = detect.Explain(&v.Result)
	}
	v.From, v.To, v.Now, v.Normal, v.examples = w.from, w.to, in.Counts, in.Expected, w.examples()
	v.Hours = s.base.Starts(make([]float64, baseline.Hours))
	if total := sum(v.Hours); total > 0 {
		for i := range v.Hours {
			v.Hours[i] /= total
		}
	}
}

// seriesOf returns the ID of the series for an entity name and a step.
func seriesOf(name, step string) seriesID {
	class, id := entropy.SplitEntity(name)
	if id == "*" {
		return seriesID{class, step, true}
	}
	return seriesID{entity: name, step: step}
}

// Steps returns up to limit of an entity's known steps, sorted.
func (a *Analyzer) Steps(entity string, limit int) []string {
	want := seriesOf(entity, "")
	var steps []string
	for id := range a.series.NewestFirst() {
		if id.entity == want.entity && id.kind == want.kind {
			steps = append(steps, id.step)
		}
	}
	slices.Sort(steps)
	return steps[:min(len(steps), limit)]
}

// Digest returns a hash of the learned state, for tests and support. Analyzers that saw the same events have the same
// digest. It costs as much as copying the state.
func (a *Analyzer) Digest() string {
	h := sha256.New()
	counts, hours := make([]float64, sketch.Size), make([]float64, baseline.Hours)
	for _, s := range a.series.NewestFirst() {
		next, _ := s.next.Expect()
		self, _ := s.self.Expect()
		fmt.Fprintf(h, "%q %q %v %v %v %v %v %v %v %d %d %d\n", s.entity, s.step, s.kind, s.base.Counts(counts), s.base.Starts(hours), next, self,
			s.past.Recent(), s.now.cells, s.now.n, s.opened.UnixNano(), s.wait.due.UnixNano())
		if x := s.outcomes; x != nil {
			fmt.Fprintf(h, "%v %v %v %v\n", x.base, x.now, x.scores, x.openFrom.UnixNano())
		}
	}
	for _, c := range a.cases.NewestFirst() {
		fmt.Fprintf(h, "%q %q %d %d %q\n", c.id, c.class, c.at.UnixNano(), c.wait.stage, c.steps)
	}
	health := a.Health()
	fmt.Fprintf(h, "%+v\n", health)
	return hex.EncodeToString(h.Sum(nil))
}

func sum(x []float64) (t float64) {
	for _, v := range x {
		t += v
	}
	return t
}
