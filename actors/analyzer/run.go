package analyzer

import (
	"fmt"
	"math"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
)

// Run is the channel (category of deviation) for one very long or short run, or a few in a row. They are reported at once,
// without waiting for a window of observations to fill.
const Run = "run"

// runs tracks the durations of a series' individual runs.
type runs struct {
	episode

	recent recentDuration
	began  time.Time // time of the first run; zero after an adoption
	took   baseline.Gaps
	limit  time.Duration // shorter runs are not tested
	left   int           // runs until limit is recomputed
	long   tally         // counts the runs longer than limit
	streak slowRuns
	past   history       // tells regular long runs from incidents
	worst  time.Duration // longest of the runs that raised the last alarm
	log    runLog        // nil if the series is busy
	short  shortRuns

	recovery   recovery
	tooShort   bool           // the open episode is about short runs
	peaks      int            // runs in a row that the open episode has skipped as a regular peak
	sinceAlarm *baseline.Gaps // the runs since an open alarm about durations, which may be adopted; otherwise nil
}

// slowRuns is a streak of unusually long runs. They join the baseline only after a normal run follows. Otherwise the
// first long run would make the later ones look normal.
type slowRuns struct {
	took    []time.Duration
	longest time.Duration
	counted float64   // number of runs that count as independent
	sum     float64   // sum of -ln p over the counted runs
	at      time.Time // time of the last counted run
}

const (
	// rareRuns is the highest rate, in runs per day, at which a series counts as infrequent. The windows of such a
	// series fill too slowly to detect a change promptly.
	rareRuns = 12
	// longQuantile is the quantile above which a run is long.
	longQuantile = 0.95
	// maxStreak limits the number of runs in a slowRuns.
	maxStreak = 16
	// More than batchRuns long runs in a row are no hiccup, however close together they are.
	batchRuns = 10
	// fewRuns is the minimum number of earlier runs needed to test a run.
	fewRuns = 8
	// monthlyChance is the significance level for a monthly job's run: a third of its false alarm budget.
	monthlyChance = 0.01
	// isolatedRuns is the number of usual runs between two alarms that makes them separate incidents.
	isolatedRuns = 10
	// longestPeak is the number of runs in a row that can be a regular peak during an episode, such as those of a weekend.
	longestPeak = 2
)

// add appends a run with p-value p to the streak, and returns the streak's p-value by Fisher's method. Runs less than
// gap apart count once. If long runs usually come in bursts, each additional one is discounted accordingly.
func (r *runs) add(o *Observation, e *baseline.Expectation, p float64, gap time.Duration) float64 {
	s := &r.streak
	s.took, s.longest = append(s.took, o.Latency), max(s.longest, o.Latency)
	if o.At.Sub(s.at) < gap {
		return 1
	}
	evidence := -math.Log(max(p, e.Again(o.Latency, s.counted+1)))
	if s.counted > 0 {
		evidence *= 1 - r.long.burstiness()
	}
	s.counted, s.sum, s.at = s.counted+1, s.sum+evidence, o.At
	return min(1, s.counted*stat.ChiSquareTail(2*s.sum, 2*s.counted))
}

// learn adds a run, and the streak before it, to the baseline.
func (r *runs) learn(o *Observation) {
	for _, took := range r.streak.took {
		r.took.Learn(o.At, took)
		r.past.learn(o.At, float64(took))
	}
	r.streak = slowRuns{took: r.streak.took[:0]}
	r.took.Learn(o.At, o.Latency)
	r.past.learn(o.At, float64(o.Latency))
}

// noteSinceAlarm adds a run to sinceAlarm if an alarm is open, and otherwise clears that.
func (r *runs) noteSinceAlarm(o *Observation, open bool) {
	if !open {
		r.sinceAlarm = nil
		return
	}
	if r.sinceAlarm == nil {
		r.sinceAlarm = new(baseline.Gaps)
	}
	r.sinceAlarm.Learn(o.At, o.Latency)
}

// slow reports whether the series has an open episode of long runs, or of short ones.
func (s *series) slow() bool { return s.runs != nil && s.runs.isOpen() }

// isCoveredByWindowAlarm reports whether the only open alarm about durations is a window's, and already describes such a run.
// In an infrequent series that alarm can last for months, so it does not cover a run that is far longer still.
func (s *series) isCoveredByWindowAlarm(took time.Duration) bool {
	return s.deviating() && !s.slow() && (!s.isInfrequent() || took/escalation < s.median || took <= s.runs.limit)
}

// run handles the duration of a run. If stated is true, the event carried the duration. Otherwise it is the time since
// the previous step of the case. It returns false if the duration must not count, because it is another line of one order.
func (a *Analyzer) run(o *Observation, s *series, stated bool) bool {
	if s.runs == nil {
		s.runs = &runs{began: o.At}
	}
	repeated := stated && s.runs.logRun(o)
	if repeated && s.runs.log.isSparse() {
		return false
	}
	s.runs.recent.add(o.Latency)
	a.testRun(o, s, stated, repeated)
	return true
}

// testRun compares the duration of a run with those of earlier runs.
func (a *Analyzer) testRun(o *Observation, s *series, stated, repeated bool) {
	r := s.runs
	if a.outlasted(&r.episode, o.At) && !r.isChanging() {
		a.adoptDurations(s, o.At)
	}
	r.noteSinceAlarm(o, s.deviating() || r.isOpen())
	if stated && s.mayBeShort(o) {
		a.testShortRun(o, s)
	}
	if r.tooShort {
		return
	}
	if s.isCoveredByWindowAlarm(o.Latency) {
		r.streak = slowRuns{}
		return // neither report nor learn this run
	}
	if r.left--; r.left < 0 && !r.isOpen() {
		n := r.took.Continued()
		r.left, r.limit = int(n/50), 0
		if n >= fewRuns {
			r.limit = r.took.Quantile(longQuantile)
		}
		if r.short.length == 0 {
			r.short.median = r.took.Quantile(0.5)
		}
	}
	// When jobs start together, the short ones finish first, so a new series has seen only short runs. A run therefore
	// cannot count as long until the series is three times as old as the run's duration.
	unknowable := o.Source == ownSource && o.At.Sub(r.began) < 3*o.Latency
	step := s.resolution()
	switch long := r.limit > 0 && o.Latency.Round(step)-step > r.limit.Round(step) && !unknowable; {
	case repeated && r.isOpen():
	case r.isOpen():
		a.followRuns(o, s, long)
	case stated && !repeated && a.testSlowdown(o, s):
	case long && r.past.isRegularPeak(o.At, float64(o.Latency)):
		r.past.learnPeak(o.At, float64(o.Latency))
	case long:
		a.longRun(o, s, stated)
	case step > 0 && o.Latency > r.limit && len(r.streak.took) > 0 && len(r.streak.took) < maxStreak:
		r.streak.took = append(r.streak.took, o.Latency) // dates are too coarse to tell whether this run ends the streak
	default:
		if r.limit > 0 && stated {
			a.recordTest(Run, 1)
		}
		r.long.pass(o.At)
		r.learn(o)
	}
}

// longRun tests a run above the 95th percentile. Only a run of an infrequent series or a slow batch can raise an alarm alone, because a single
// slow request is common and harmless. Nor can one whose duration is the time since the previous step (stated is false): the
// check for late steps has already tested that delay.
func (a *Analyzer) longRun(o *Observation, s *series, stated bool) {
	r := s.runs
	e, perDay := r.took.Expectation(), r.long.perDay(o.At)
	alone := max(e.Surprise(o.Latency), r.took.Doubt(o.Latency))
	usual := r.past.usual.n >= fewValues && r.past.usual.widening(float64(o.Latency)) <= nearRange
	p, limit := 1.0, a.chanceAt(r.took.PerDay(o.At))
	if perDay <= monthly && o.Latency >= 2*e.P50 {
		limit = monthlyChance
	}
	infrequent := stated && r.took.PerDay(o.At) <= rareRuns
	if infrequent || stated && len(r.streak.took) >= batchRuns {
		p = alone
	}
	if o.Latency <= e.P50+e.P50/4 || len(r.streak.took) >= maxStreak {
		r.long.pass(o.At)
		r.learn(o)
	} else {
		r.long.fail(o.At)
		rare, gap := infrequent && o.At.Sub(time.Unix(r.long.first, 0)) >= 24*time.Hour, apart
		if rare {
			gap = time.Hour
		}
		if together := r.add(o, &e, alone, gap); p > limit && (rare || r.conclusive(&e, stated)) {
			p, limit = min(p, together), max(limit, a.chanceAfter(r.long.n(), perDay))
		}
	}
	if stated {
		a.recordTest(Run, p)
	}
	if p > limit || usual || a.duplicatesEpisode(o.Case, s, Run, &r.episode, o.At) {
		return
	}
	from, n := o.At, len(r.streak.took)
	what := fmt.Sprintf("it took %s on %s", detect.Words(o.Latency), a.stamp(o.At))
	if n > 1 {
		from = r.long.since
		what = fmt.Sprintf("%d long runs in a row since %s, the last took %s", n, a.stamp(from), detect.Words(o.Latency))
	}
	for _, took := range r.streak.took {
		r.past.setAside(from, float64(took))
	}
	r.past.setAside(o.At, float64(o.Latency))
	a.raiseRun(o, s, Deviation{From: from, P: p, Limit: limit}, what+s.usualWords())
	r.faulty, r.streak, r.limit = n, slowRuns{}, max(r.limit, leastLimit(e.P50, s.resolution()))
	r.recovery = r.long.newRecovery(o.At)
	if e.P50 >= oneDay { // quick orders overtake slow ones, so this streak will not stay unbroken
		r.recovery.during.events++
	}
}

// conclusive reports whether a streak of slow runs is beyond doubt. That takes three runs, one of which is twice as far
// from the median as the 95th percentile is, on a log scale. Smaller changes in a busy series are left to the window
// tests, which account for the time of day.
func (r *runs) conclusive(e *baseline.Expectation, stated bool) bool {
	factor := max(1.5, float64(r.limit)/float64(e.P50))
	return r.streak.counted >= 3 && float64(r.streak.longest) >= factor*float64(r.limit) && (stated || r.streak.longest-e.P50 >= baseline.Least)
}

// usualWords returns the end of an explanation, which gives the usual durations.
func (s *series) usualWords() string {
	e := s.runs.took.Expectation()
	return fmt.Sprintf("; usually %s, rarely over %s", s.words(e.P50), s.words(max(e.P99, s.resolution())))
}

// raiseRun completes an alarm about long runs, and reports whether it was raised.
func (a *Analyzer) raiseRun(o *Observation, s *series, d Deviation, what string) bool {
	n := s.runs.took.Continued()
	d.Entity, d.Step, d.Channel, d.Direction, d.At, d.N, d.Cases = s.name(), s.step, Run, "slower", o.At, n, examples(o.Case)
	d.Why, d.Size = []string{"slower: " + what}, max(o.Latency, s.runs.streak.longest).Seconds()
	if !a.raise(&s.runs.episode, d) {
		return false
	}
	s.runs.worst = max(o.Latency, s.runs.streak.longest)
	return true
}

// followRuns continues, escalates or ends an episode of long runs. They never join the baseline. The episode of a job that
// is slow every few nights can last for months, so the series keeps learning its regular peaks.
func (a *Analyzer) followRuns(o *Observation, s *series, long bool) {
	r, took := s.runs, float64(o.Latency)
	switch {
	case !long:
		if r.clean, r.peaks = r.clean+1, 0; !r.recovery.addGood(o.At) && !r.isIsolated(o.At) {
			r.past.learn(o.At, took)
			return
		}
		a.runEnded(s, o.At, EndedNormal)
		r.learn(o)
	case r.clean >= seasons && r.peaks < longestPeak && r.past.isRegularPeak(o.At, took): // recent long runs would look like a daily peak
		r.past.learnPeak(o.At, took)
		r.peaks++
	default:
		r.faulty, r.clean = r.faulty+1, 0
		r.recovery.addFault(o.At)
		r.past.setAside(o.At, took)
		a.escalateRuns(o, s)
	}
}

// escalateRuns raises another alarm if the runs have become far longer, or if the long ones are no longer occasional.
func (a *Analyzer) escalateRuns(o *Observation, s *series) {
	r, limit := s.runs, a.chanceAt(s.runs.took.PerDay(o.At))
	if p := r.took.Expectation().Surprise(o.Latency); o.Latency/escalation >= r.worst && p <= limit {
		what := fmt.Sprintf("runs have been long since %s, and the last took %s", a.stamp(r.from), detect.Words(o.Latency))
		a.raiseRun(o, s, Deviation{P: p, Limit: limit}, what+s.usualWords())
	} else if p = r.recovery.rowChance(); p <= limit {
		what := fmt.Sprintf("some runs have been long since %s, and now %d in a row; the last took %s", a.stamp(r.from), r.recovery.row, detect.Words(o.Latency))
		if a.raiseRun(o, s, Deviation{P: p, Limit: limit}, what+s.usualWords()) {
			r.faulty, r.sinceAlarm, r.recovery.rowRate = r.recovery.row, nil, 0 // only the runs from here on count toward an adoption
		}
	}
}

// isChanging reports whether it is too early to adopt the open episode: its short runs may be over, or its occasional long
// runs may have become a lasting slowdown.
func (r *runs) isChanging() bool {
	if r.tooShort {
		return r.recovery.latest.events > 0
	}
	return r.recovery.rowChance() < 1
}

// isIsolated reports whether the open episode is about one run, and did not closely follow another. The next usual run ends it.
func (r *runs) isIsolated(at time.Time) bool {
	return r.faulty <= 1 && r.from.Sub(r.ended).Hours()/24*r.took.PerDay(at) > isolatedRuns
}

func (a *Analyzer) runEnded(s *series, at time.Time, how string) {
	r := s.runs
	if r.isOpen() {
		r.log.dropSince(r.from)
	}
	a.finish(&r.episode, s.name(), s.step, Run, at, how)
	if s.withRun {
		a.windowEnded(s, at, how)
		s.lastP = 0
	}
	r.long.length, r.short.length, r.left, r.tooShort, r.peaks = 0, 0, 0, false, 0
}
