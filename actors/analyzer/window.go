package analyzer

import (
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/actors/analyzer/sketch"
)

// series is the state of one (entity, step), or of a step of a whole kind.
type series struct {
	seriesID

	place *seriesID // key in Analyzer.series; nil once evicted
	label string    // the entity that it is reported as
	above *series   // cached kind-wide series

	base    baseline.Baseline
	peers   *baseline.Baseline // kind-wide series only: the baseline for its windows, which take one duration per entity
	past    *baseline.Past     // summaries of recent normal windows; nil if there are none
	next    baseline.Gaps      // gaps until the case's next step
	then    *branches          // the same gaps by successor; nil until there is one
	self    baseline.Gaps      // gaps until the step recurs, for events without a case
	rhythm  *baseline.Rhythm   // active hours of a recurring step
	cadence *cadence           // recent gaps of a recurring step
	days    *baseline.Calendar // run times of an infrequent recurring step; otherwise nil
	dates   dates

	now     window
	shown   *window // the newest closed window
	pending *window // the previous window, which is learned if the next one is normal too
	summary baseline.Summary
	lastP   float64 // p-value of the previous window

	tested  bool          // counted in Analyzer.tested
	opened  time.Time     // when the open deviation was raised; zero if none
	channel string        // the channel of that deviation
	from    time.Time     // start of that deviation's first window
	median  time.Duration // median of that window
	clean   int           // consecutive normal windows since then
	withRun bool          // the deviation confirms the open alarm about slow runs, and ends with it
	span    time.Duration // minimum window duration; 0 means Config.MinSpan
	repeats int           // late and missing events since the last on-time one
	absent  time.Time     // when the first of those became late; zero if none
	missed  int64         // Unix time of the last alarm about a missing event; 0 once that is adopted or long over
	paused  bool          // the recurring step is paused; see Observation.Hold
	mayEnd  bool          // a user accepted that cases may end at this step
	crowd   crowd         // limits the reports of late and missing events

	trace   sketch.Trace // durations over time, in milliseconds
	mutedAt time.Time    // time of its first event in the current mute; zero if not muted
	latest  time.Time    // time of its newest recurrence
	source  string       // for a kind: the source of its newest event
	wait    wait

	runs     *runs     // nil until an event has a duration
	outcomes *outcomes // nil until an event has an outcome
	stalls   *stalls   // cases that are overdue after this step; nil until two cases have continued from it
	needs    *needs    // the steps that usually precede this one; may be nil
	members  *streak   // streak of cases that ended without this step; may be nil
	goal     *goal     // usual final step of the cases that begin with this step; may be nil
	begun    uint8     // number of cases that began with this step, capped at 2
	cases    int       // cases that had this step
	inCase   bool      // it has been a step of a case

	windows int // number of closed windows
	within  int // the last kind-wide window to which this series added a duration, numbered from 1; 0 if none
}

// window is a batch of consecutive observations that are tested together.
type window struct {
	from, to time.Time
	cells    []cell
	n        int
	cases    [3]string // example cases, from its slowest observations
	slowest  [3]uint8
	tainted  bool // it overlaps an alarm about slow runs, so it must not be learned as normal
	slowdown bool // such an alarm was about more than one run
}

// cell counts the observations that fall in one duration bucket and one hour of the week.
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
			copy(w.cases[i+1:], w.cases[i:])
			copy(w.slowest[i+1:], w.slowest[i:])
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

// norm returns the baseline for the series' windows.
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

// remember adds the summary of a normal window to s.past.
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
	s.now.slowdown = s.now.slowdown || s.slow() && s.runs.faulty > 1
	if s.now.n >= a.config.Window && s.now.to.Sub(s.now.from) >= max(a.config.MinSpan, s.span) {
		a.close(s, at)
	}
}

// close tests a series' window against its baseline, and opens, continues or ends a deviation.
func (a *Analyzer) close(s *series, at time.Time) {
	w := s.now
	s.now, s.shown = window{}, &w
	if s.windows++; s.withRun {
		return
	}
	var r detect.Result
	known := s.norm().N() >= baseline.Young && s.knows(&w, false)
	if known {
		in := a.input(s, &w, s.norm())
		r = detect.Compare(in)
		r.P = max(r.P, provable(&in))
	}
	if s.deviating() && at.Sub(s.opened) >= a.config.Adopt {
		a.endOldDeviation(s, &w, &r, at)
		return
	}
	if !known || !s.ready() {
		s.learnWindow(&w)
		if r.N > 0 && !w.tainted {
			s.remember(r.Summary)
		}
		if s.ready() && !s.tested {
			s.tested = true
			a.tested++
		}
		return
	}
	byRuns := s.isExplainedByRuns(&w, &r)
	if byRuns && !s.slow() && !s.deviating() {
		s.lastP, s.pending = max(r.P, normalWindow), nil // it only adds some evidence to the next window
		return
	}
	p := r.P
	if s.lastP > 0 {
		p = min(1, 2*min(p, detect.Together(p, s.lastP)))
	}
	s.lastP = r.P
	a.discovery.Note(at, p)
	a.recordTest(windowed, p)
	if s.deviating() {
		if !s.knows(&w, true) {
			s.learnWindow(&w)
		}
		a.continued(s, &r, at)
		return
	}
	if limit := a.discovery.Limit(a.tested); r.Material && p <= limit && !slightlyFaster(&r) && !s.waitsLess(&r) {
		s.opened, s.channel, s.from, s.clean, s.pending = at, r.Channel, w.from, 0, nil
		s.median, s.withRun = r.Is.P50, byRuns
		a.open++
		a.report(s, &w, &r, p, limit)
		return
	}
	if w.tainted {
		return
	}
	if s.pending != nil {
		s.learnWindow(s.pending)
		s.remember(s.summary)
	}
	s.pending, s.summary = &w, r.Summary
}

// isExplainedByRuns reports whether a window of an infrequent series shows a slowdown that its runs have reported.
// Such windows fill slowly, so the runs tell when the slowdown is over.
func (s *series) isExplainedByRuns(w *window, r *detect.Result) bool {
	return s.isInfrequent() && w.slowdown && r.Ratio > muchFaster
}

// muchFaster is the ratio of medians at which shorter durations need an alarm.
const muchFaster = 2.0 / 3

// slightlyFaster reports whether the only change is that a step takes less time, by under a third. That needs no
// attention, unlike a step that ends much too soon.
func slightlyFaster(r *detect.Result) bool {
	return (r.Channel == detect.Location || r.Channel == detect.Shape && r.Is.P95 <= r.Was.P95) && r.Ratio < 1 && r.Ratio > muchFaster
}

// waitsLess reports whether s measures a waiting time inside Entropy, such as time in a queue, and that time has become
// shorter. This needs no alarm: a run that ends early may be broken, but a shorter wait is harmless.
func (s *series) waitsLess(r *detect.Result) bool {
	own := s.source == ownSource || s.above != nil && s.above.source == ownSource
	return own && s.outcomes == nil && r.Is.P50 <= r.Was.P50 && r.Is.P95 <= r.Was.P95
}

// provable returns a floor for a window's p-value. Let the window have n observations and the baseline N, and let k be
// the number by which the window's buckets exceed their expected counts. The chance that all k unexpected observations
// fall in the window rather than in the baseline is about (n / (n + N))^k. One outlier is therefore never a change,
// however regular the other observations are.
func provable(in *detect.Input) float64 {
	n, k := sum(in.Counts), 0.0
	for i, count := range in.Counts {
		k += max(0, count-n*in.Expected[i])
	}
	return math.Pow(n/(n+in.N), k)
}

// continued ends an open deviation after three normal windows in a row.
func (a *Analyzer) continued(s *series, r *detect.Result, at time.Time) {
	if s.clean++; r.P <= normalWindow {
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

// endOldDeviation adopts a deviation that has lasted for Config.Adopt. In an infrequent series, where three normal windows
// take too long, one is enough to end it as normal instead. r is zero if the window w was not tested.
func (a *Analyzer) endOldDeviation(s *series, w *window, r *detect.Result, at time.Time) {
	if s.isExplainedByRuns(w, r) || s.isInfrequent() && (s.slow() || len(s.runs.streak.took) > 0) {
		return // slow runs that are new or over must not be adopted with it
	}
	if s.isInfrequent() && r.P > normalWindow && math.Abs(r.Ratio-1) < 0.1 {
		a.windowEnded(s, at, EndedNormal)
		s.lastP = 0
		return
	}
	a.adoptDurations(s, at)
	s.learnWindow(w)
}

// widen lengthens a series' windows after a brief deviation that ended by itself, because bursty series vary from
// minute to minute. Testing pauses until the normal variation of the longer windows is learned.
func (a *Analyzer) widen(s *series) {
	s.span = min(a.config.MaxSpan, widening*max(a.config.MinSpan, s.span))
	s.past, s.pending, s.lastP = nil, nil, 0
	s.tested = false
	a.tested--
}

const widening = 8

const cleanWindows = 3

// normalWindow is the p-value above which a window counts toward a recovery.
const normalWindow = 0.01

// adopt accepts a deviation as the new normal by resetting the series' baseline.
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
	s.tested = false
}

// learnWindow adds a window to the baseline.
func (s *series) learnWindow(w *window) {
	if w.tainted {
		return
	}
	for _, c := range w.cells {
		s.norm().Learn(w.to, int(c.hour), int(c.bucket), float64(c.n))
	}
}

// knows reports whether the baseline has data for the hours in which most of a window's observations fall. It compares
// hours of the week if ofWeek is set, and otherwise hours of the day.
//
// If the hours of the day are new, the caller learns the window without testing it. If only the hours of the week are new,
// the caller tests the window, but learns it even during a deviation, because the difference may be a weekly pattern.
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

// input pairs a window's counts with the expected distribution, weighting each hour as in the window.
func (a *Analyzer) input(s *series, w *window, base *baseline.Baseline) detect.Input {
	in := detect.Input{Counts: make([]float64, sketch.Size), Expected: make([]float64, sketch.Size), Past: s.past, Resolution: s.resolution()}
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

// expected fills q with the series' overall duration distribution, shrunk toward its kind's, and returns the effective
// sample size.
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

// report records a window's deviation.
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
