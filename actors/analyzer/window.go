package analyzer

import (
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/actors/analyzer/internal/lru"
	"github.com/entropy-fabric/entropy/actors/analyzer/sketch"
)

// series is the state of one (entity, step), or of a step of a whole kind.
type series struct {
	seriesID

	place *lru.Entry[seriesID, *series] // among the series that are remembered; nil: it was forgotten
	label string                        // the entity that it is reported as
	above *series                       // of the whole kind, as last looked up

	base    baseline.Baseline
	peers   *baseline.Baseline // of a kind: each entity once a window; what its windows are compared with
	past    *baseline.Past     // nil: no window has closed
	next    baseline.Gaps      // until the next step of the case
	then    *branches          // the same for each of several next steps; nil: none has come
	self    baseline.Gaps      // until the same step again, where there are no cases
	rhythm  *baseline.Rhythm   // of what recurs by itself
	cadence *cadence           // of the same
	days    *baseline.Calendar // when it ran, of what runs rarely by itself; nil: it does not

	now     window
	shown   *window // the newest that has closed
	pending *window // the window before, which teaches when the one after it is normal too
	summary baseline.Summary
	lastP   float64 // of the window before

	tested  bool          // it is counted among those that are
	anew    bool          // it learns anew: its kind does not know its new normal and cannot test for it
	opened  time.Time     // since when a deviation is open; zero: none is
	as      string        // the channel of that deviation
	from    time.Time     // the window of it
	clean   int           // windows in a row that were normal since
	span    time.Duration // windows are at least so long; 0: as configured
	repeats int           // late and missing ones since the last that came in time
	absent  time.Time     // since when none has come in time; zero: the last did
	missed  bool          // an absence was an alarm, and nobody has called it normal
	mayEnd  bool          // somebody has: a case that ends here is not odd
	crowd   crowd         // of those

	trace   sketch.Trace // how long it took over time, in ms
	mutedAt time.Time    // of its first event in a mute; zero: the newest was in none
	latest  time.Time    // of its events
	by      string       // the source of the newest; of kinds only
	wait    wait

	runs     *runs     // nil: none said how long it took
	outcomes *outcomes // nil: it has none
	stalls   *stalls   // nil: fewer than two cases went on from it
	needs    *needs    // nil: it was in fewer than two cases
	members  *streak   // of the cases with parallel steps that lacked it; nil: there were none
	begun    uint8     // cases that it was the first step of, up to 2
	inCase   bool      // it has been a step of a case

	windows int // that have closed
	within  int // of the kind's windows, the one that this series is in, from 1
}

// window is what was observed since the last one closed.
type window struct {
	from, to time.Time
	cells    []cell
	n        int
	cases    [3]string // examples: of its slowest observations
	slowest  [3]uint8
	tainted  bool // it overlaps an episode of long runs, and teaches nothing
}

// cell counts one bucket in one hour of the week.
type cell struct {
	hour, bucket uint8
	n            uint32
}

// add counts an observation.
func (w *window) add(at time.Time, bucket int, id string) {
	if w.n == 0 {
		w.from = at
	}
	w.n++
	if at.After(w.to) {
		w.to = at
	}
	if at.Before(w.from) {
		w.from = at
	}
	w.example(uint8(bucket), id)
	hour := uint8(baseline.HourOfWeek(at))
	for i := len(w.cells) - 1; i >= 0; i-- {
		if c := &w.cells[i]; c.hour == hour && c.bucket == uint8(bucket) {
			c.n++
			return
		}
	}
	w.cells = append(w.cells, cell{hour, uint8(bucket), 1})
}

// example keeps the cases of the slowest observations.
func (w *window) example(bucket uint8, id string) {
	if id == "" {
		return
	}
	for i := range w.cases {
		if w.cases[i] == "" || bucket > w.slowest[i] {
			w.cases[i], w.slowest[i] = id, bucket
			return
		}
	}
}

func (w *window) examples() []string {
	var ids []string
	for _, id := range w.cases {
		if id != "" && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// norm returns what a series' windows are compared with.
func (s *series) norm() *baseline.Baseline {
	if s.kind {
		return s.peers
	}
	return &s.base
}

// ready reports whether a series has learned enough to be tested on its own.
func (s *series) ready() bool {
	return s.past.N() >= baseline.Windows && s.norm().N() >= baseline.Young
}

// remember adds a normal window to the past.
func (s *series) remember(x baseline.Summary) {
	if s.past == nil {
		s.past = new(baseline.Past)
	}
	s.past.Add(x)
}

// deviating reports whether a deviation of the series' windows is open.
func (s *series) deviating() bool { return !s.opened.IsZero() }

// observe counts a duration in the series' window, and closes the window when
// it is full or old.
func (a *Analyzer) observe(s *series, at time.Time, bucket int, id string) {
	if s.now.n >= baseline.Young && at.Sub(s.now.from) >= a.config.MaxSpan {
		a.close(s, at)
	}
	s.now.add(at, bucket, id)
	if s.now.n >= a.config.Window && s.now.to.Sub(s.now.from) >= max(a.config.MinSpan, s.span) {
		a.close(s, at)
	}
}

// close tests a series' window against what is normal, and opens, continues or
// ends a deviation.
func (a *Analyzer) close(s *series, at time.Time) {
	w := s.now
	s.now, s.shown = window{}, &w
	s.windows++
	if s.deviating() && at.Sub(s.opened) >= a.config.Adopt {
		a.adopt(s, at)
	}
	var r detect.Result
	known := s.norm().N() >= baseline.Young && s.knows(&w, false)
	if known {
		in := a.input(s, &w, s.norm())
		r = detect.Compare(in)
		r.P = max(r.P, provable(&in))
	}
	if !known || !s.ready() {
		s.teach(&w)
		if r.N > 0 && !w.tainted {
			s.remember(r.Summary)
		}
		if s.ready() && !s.tested {
			s.tested, s.anew = true, false
			a.tested++
		}
		return
	}
	p := r.P
	if s.lastP > 0 {
		p = min(1, 2*min(p, detect.Together(p, s.lastP)))
	}
	s.lastP = r.P
	a.discovery.Note(at, p)
	a.try(windowed, p)
	if s.deviating() {
		if !s.knows(&w, true) {
			s.teach(&w)
		}
		a.continued(s, &r, at)
		return
	}
	if limit := a.discovery.Limit(a.tested); r.Material && p <= limit && !slightlyFaster(&r) {
		s.opened, s.as, s.from, s.clean, s.pending = at, r.Channel, w.from, 0, nil
		a.open++
		a.report(s, &w, &r, p, limit)
		return
	}
	if w.tainted {
		return
	}
	if s.pending != nil {
		s.teach(s.pending)
		s.remember(s.summary)
	}
	s.pending, s.summary = &w, r.Summary
}

// slightlyFaster reports whether a step has only become faster by less than a third. That
// needs no attention, unlike a step that ends much too soon.
func slightlyFaster(r *detect.Result) bool {
	return (r.Channel == detect.Location || r.Channel == detect.Shape && r.Is.P95 <= r.Was.P95) && r.Ratio < 1 && r.Ratio > 2.0/3
}

// provable returns the least p that a window can prove. If k of its n observations are not
// where N earlier ones let expect them, all k fall into the window by chance with a
// probability of about (n / (n + N))^k. So one outlier is no change, however regular the rest is.
func provable(in *detect.Input) float64 {
	n, k := sum(in.Counts), 0.0
	for i, count := range in.Counts {
		k += max(0, count-n*in.Expected[i])
	}
	return math.Pow(n/(n+in.N), k)
}

// continued ends an open deviation after three normal windows in a row.
func (a *Analyzer) continued(s *series, r *detect.Result, at time.Time) {
	if s.clean++; r.P <= 0.01 {
		s.clean = 0
	}
	if s.clean < cleanWindows {
		return
	}
	brief := at.Sub(s.opened) < a.config.MaxSpan
	a.windowEnded(s, at, EndedNormal)
	if brief {
		a.widen(s)
	}
}

// widen has a series looked at over longer spans, after a deviation that was soon over by
// itself: what comes in bursts is not alike from one minute to the next. How much windows
// of that length normally scatter is learned first.
func (a *Analyzer) widen(s *series) {
	s.span = min(a.config.MaxSpan, widening*max(a.config.MinSpan, s.span))
	s.past, s.pending, s.lastP = nil, nil, 0
	s.tested = false
	a.tested--
}

const widening = 8

const cleanWindows = 3

// adopt makes what a deviation has become the new normal: the series learns
// from the beginning.
func (a *Analyzer) adopt(s *series, at time.Time) {
	if s.deviating() {
		a.windowEnded(s, at, EndedAdopted)
	}
	*s.norm(), s.past, s.pending, s.lastP = baseline.Baseline{}, nil, nil, 0
	if s.runs != nil {
		a.runEnded(s, at, EndedAdopted)
		*s.runs = runs{}
	}
	if s.tested {
		a.tested--
	}
	s.tested, s.anew = false, true
}

// teach lets a window into the baseline.
func (s *series) teach(w *window) {
	if w.tainted {
		return
	}
	for _, c := range w.cells {
		s.norm().Learn(w.to, int(c.hour), int(c.bucket), float64(c.n))
	}
}

// knows reports whether the baseline has seen most of the hours of a window
// before. A window at hours of the day that it does not know teaches and is not
// tested; one at hours of the week that it does not know is tested, and teaches
// even under an open deviation: it may be the season.
func (s *series) knows(w *window, ofWeek bool) bool {
	var byHour [baseline.Hours]float64
	for _, c := range w.cells {
		byHour[c.hour] += float64(c.n)
	}
	known := 0.0
	for hour, n := range byHour {
		if n > 0 && s.norm().Knows(hour, ofWeek, n) {
			known += n
		}
	}
	return known >= 0.8*float64(w.n)
}

// input puts together a window and what is expected of it, each hour weighing
// as it did in the window.
func (a *Analyzer) input(s *series, w *window, base *baseline.Baseline) detect.Input {
	in := detect.Input{Counts: make([]float64, sketch.Size), Expected: make([]float64, sketch.Size), Past: s.past}
	var byHour [baseline.Hours]float64
	for _, c := range w.cells {
		in.Counts[c.bucket] += float64(c.n)
		byHour[c.hour] += float64(c.n)
	}
	all := make([]float64, sketch.Size)
	in.N = a.expected(s, all, base)
	hour := make([]float64, sketch.Size)
	for h, n := range byHour {
		if n == 0 {
			continue
		}
		copy(hour, all)
		base.ShrinkHour(hour, h)
		for i, p := range hour {
			in.Expected[i] += p * n / float64(w.n)
		}
	}
	return in
}

// expected writes what a series' durations are distributed like over all hours
// into q, shrunk to its kind's, and returns how many observations that is
// worth.
func (a *Analyzer) expected(s *series, q []float64, base *baseline.Baseline) float64 {
	baseline.Root(q)
	n := base.N()
	parent := a.parent(s)
	if parent != nil {
		parent.base.Shrink(q, true)
		n += min(baseline.KindPrior, parent.base.N())
	}
	base.Shrink(q, parent == nil || parent.base.Weight() < 1)
	return n
}

// report writes down a window's deviation.
func (a *Analyzer) report(s *series, w *window, r *detect.Result, p, limit float64) {
	why := detect.Explain(r)
	why[0] += ", since " + a.stamp(w.from)
	a.found = append(a.found, Deviation{
		Entity: s.name(), Step: s.step, Channel: r.Channel, Direction: r.Direction,
		At: w.to, From: w.from, To: w.to,
		Bits: surprisal(p), P: p, Limit: limit, Bounded: true, N: r.N,
		Entropy: r.Entropy, Normal: r.Normal, JSD: r.Divergence,
		Why: why, Cases: w.examples(),
	})
}
