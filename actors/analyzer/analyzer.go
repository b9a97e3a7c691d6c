package analyzer

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/baseline"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/actors/analyzer/internal/lru"
	"github.com/entropy-fabric/entropy/actors/analyzer/sequence"
	"github.com/entropy-fabric/entropy/actors/analyzer/sketch"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
)

// Analyzer learns from a stream of observations and finds deviations. It is
// owned by one goroutine.
type Analyzer struct {
	config    Config
	series    *lru.Map[seriesID, *series]
	cases     *lru.Map[string, *openCase]
	values    *lru.Map[seriesID, *watched]
	mayFail   *lru.Map[seriesID, struct{}] // series whose failures a user has accepted; see adoptFailures
	kinds     map[string]*kind
	waits     waits
	outages   map[string]*outage // the latest of each source
	keys      recent
	discovery *detect.Discovery // limits false alarms from tests of windows (batches of observations)
	whole     *detect.Discovery // limits false alarms for whole cases
	scratch   sketch.Histogram  // reused by baseline.Mix
	parts     []baseline.Part   // reused by branch
	mixed     map[mixID]*mixed
	found     []Deviation
	untold    []Untold
	ended     []Ended
	health    Health
	newest    time.Time                       // time of the newest event
	tried     func(channel string, p float64) // called for every statistical test, whatever its result; may be nil
	muted     func(entity, step string, at time.Time) bool
	open      int // number of open window deviations
	tested    int // number of series with enough history for their windows to be tested
	settled   int // tracked cases that appear to have ended
}

// seriesID identifies a series. If kind is set, the series covers a whole kind, and entity is the kind's name.
type seriesID struct {
	entity, step string
	kind         bool
}

// kind holds the models shared by all entities of one kind.
type kind struct {
	sets
	shares

	model   *sequence.Model
	drift   *sequence.Drift
	cases   int           // number of ended cases
	ordered int           // number of ended cases that were passed to drift
	refs    [1024]caseRef // ring buffer of the newest cases passed to drift
	counts  sequence.Counts
	warmUp  []sequence.CaseSurprise // the first case scores, collected for norm to learn in one batch
	ways    map[wayID]*way
	normal  map[sequence.Symbol]bool // adopted steps, which may occur any number of times in a case
	last    changed
	norm    sequence.Norm // distribution of its cases' scores

	stepVariety, orderVariety variety

	underway []*openCase // cases not yet checked for reaching their usual final step, oldest first
}

// New returns an empty Analyzer.
func New(c Config) *Analyzer {
	a := &Analyzer{config: c.withDefaults(), kinds: make(map[string]*kind), waits: make(waits), mixed: make(map[mixID]*mixed)}
	a.muted = func(string, string, time.Time) bool { return false }
	a.outages = make(map[string]*outage)
	a.keys.size = a.config.Remember
	a.discovery = detect.NewDiscovery(a.config.windows())
	a.whole = detect.NewDiscovery(a.config.singles())
	a.series = lru.New[seriesID](a.config.Series, a.forget)
	a.cases = lru.New[string](a.config.Cases, func(c *openCase) {
		a.waits.disarm(&c.wait)
		a.dropBackstop(c)
		if c.settled {
			a.settled--
			return
		}
		a.absentEnded(&c.wait, c.wait.due, EndedForgotten)
	})
	a.values = lru.New[seriesID](a.config.Values, func(w *watched) { a.valuesEnded(w, w.latest, EndedForgotten) })
	a.mayFail = lru.New[seriesID, struct{}](a.config.Series, nil)
	return a
}

// forget ends the waits and open deviations of an evicted series.
func (a *Analyzer) forget(s *series) {
	s.place = nil
	a.waits.disarm(&s.wait)
	a.absentEnded(&s.wait, s.wait.due, EndedForgotten)
	if s.deviating() {
		a.windowEnded(s, s.latestWindow(), EndedForgotten)
	}
	if s.tested {
		a.tested--
	}
	a.finishStreaks(s, time.Time{}, a.newest, EndedForgotten)
	a.forgetOutcomes(s)
}

// Health returns the analyzer's internal statistics.
func (a *Analyzer) Health() Health {
	h := a.health
	h.Series, h.Cases, h.Values, h.Open = a.series.Len(), a.cases.Len()-a.settled, a.values.Len(), a.open
	h.Evicted, h.CasesCut = a.series.Evicted()+a.values.Evicted(), a.cases.Evicted()
	for _, k := range a.kinds {
		h.Unlearned += k.model.Dropped()
	}
	h.Tests, h.Limit = a.discovery.Tests(), a.discovery.Limit(a.tested)
	h.Expected = a.discovery.Expected(a.tested) + a.whole.Share()*float64(a.whole.Tests())
	return h
}

// Observe processes one event and returns how surprising it is, given the earlier ones. The now argument is the current
// time by the clock of the event's source; an event more than Config.Skew after it is ignored. Deviations are buffered
// until Advance or Found.
func (a *Analyzer) Observe(o Observation, now time.Time) Reading {
	var r Reading
	if o.Key != "" && a.keys.seen(o.Key) {
		a.health.Duplicates++
		r.Duplicate = true
		return r
	}
	if o.At.After(now.Add(a.config.Skew)) {
		a.health.Skewed++
		r.Skewed = true
		return r
	}
	o.At = o.At.In(a.config.Zone)
	if o.At.After(a.newest) {
		a.newest = o.At
	}
	if o.Hold || o.Resume {
		a.pause(&o)
		return r
	}
	if o.Source == ownSource && o.Last && undecided(o.Step) {
		a.dropCase(o.Case, o.At)
		return r
	}
	class, _ := entropy.SplitEntity(o.Entity)
	own := a.seriesFor(seriesID{entity: o.Entity, step: o.Step})
	if own.above != nil && own.above.place != nil {
		a.series.Get(*own.above.place)
	} else {
		own.above = a.seriesFor(seriesID{class, o.Step, true})
	}
	all := own.above
	all.source = o.Source
	a.followMute(own, o.At)
	a.followMute(all, o.At)
	if o.Valued && !o.Timed {
		a.value(&o)
	}
	stated, cut := o.Timed, undecided(o.Outcome)
	own.noteDates(&o)
	if o.Least > 0 {
		o.Latency = max(o.Latency, o.Least)
	}
	counts := !cut && (!stated || a.run(&o, own, true))
	switch {
	case o.Alone:
	case o.Case != "":
		a.follow(&o, class, own, all, &r)
		// The event carried no duration, so a.follow used the time since the previous step. Test whether that is
		// unusually long. Skip Entropy's own events, whose durations other series already cover. Also skip a series'
		// first duration, because most entities never have a second.
		if o.Timed && !stated && !cut && o.Source != ownSource && own.within > 0 {
			a.run(&o, own, false)
		}
	default:
		a.recur(&o, own)
	}
	r.Start = stat.Surprisal(own.base.Start(baseline.HourOfWeek(o.At)))
	if o.Timed && counts {
		o.Latency = max(o.Latency, o.Least) // a.follow may have set Latency from the previous step
		r.Timing = a.duration(&o, own, all)
	}
	if o.Outcome != "" && !cut {
		a.outcome(&o, own, all)
	}
	r.Bits = r.Order + r.Timing
	return r
}

// ownSource is the source of Entropy's own events.
const ownSource = "entropy"

// undecided reports whether outcome means that a run was canceled, in any spelling, or never ran. Such a run shows
// neither whether a step works nor how long it takes.
func undecided(outcome string) bool { return incident.Undecided(outcome) }

// seriesFor returns the series for id, creating it if necessary.
func (a *Analyzer) seriesFor(id seriesID) *series {
	s, ok := a.series.Get(id)
	if !ok {
		if s = (&series{seriesID: id, label: id.entity}); id.kind {
			s.peers, s.label = new(baseline.Baseline), id.entity+":*"
		}
		s.place = new(id)
		a.series.Put(id, s)
	}
	return s
}

// parent returns the kind-wide series for the step of s. It returns nil if s is that series or it was evicted.
func (a *Analyzer) parent(s *series) *series {
	if s.kind {
		return nil
	}
	if s.above != nil && s.above.place != nil {
		return s.above
	}
	class, _ := entropy.SplitEntity(s.entity)
	above, _ := a.series.Peek(seriesID{class, s.step, true})
	return above
}

// windowed is the channel name that the Analyzer.tried hook receives when a window of durations is tested.
const windowed = "window"

// recordTest passes a test's p-value to the tried hook, if set.
func (a *Analyzer) recordTest(channel string, p float64) {
	if a.tried != nil {
		a.tried(channel, p)
	}
}

// name returns the entity that a series is reported as.
func (s *series) name() string { return s.label }

// duration learns a step's duration and returns its surprisal in bits. The duration goes into the entity's own series
// and into the kind-wide series. Each test window of the kind-wide series takes only one duration per entity, so that
// neither differences between entities nor one busy entity looks like a change.
func (a *Analyzer) duration(o *Observation, own, all *series) float64 {
	bucket := sketch.Bucket(o.Latency)
	own.trace.Add(o.At, float64(max(0, o.Latency))/float64(time.Millisecond))
	bits := stat.Surprisal(own.base.Probability(bucket, all.base.Probability(bucket, 1.0/sketch.Size)))
	if own.runs != nil && own.runs.tooShort { // a window of these runs would only repeat their alarm
		return bits
	}
	a.observe(own, o.At, bucket, o.Case)
	own.now.tainted = own.now.tainted || own.slow() && own.now.n > 0
	if own.within != all.windows+1 {
		own.within = all.windows + 1
		a.observe(all, o.At, bucket, o.Case)
	}
	if !all.deviating() && !own.deviating() && !own.slow() {
		all.base.Learn(o.At, baseline.HourOfWeek(o.At), bucket, 1)
	}
	if all.deviating() && o.At.Sub(all.latestWindow()) >= cleanWindows*a.config.MaxSpan {
		a.windowEnded(all, o.At, EndedGivenUp) // too few entities are active to fill the windows that would show a recovery
	}
	return bits
}

// Advance moves every source's clock to now, the time up to which events have been delivered, and handles the expected
// events that are overdue by then. It returns the deviations found since the last call, the most surprising first. For
// a lagging source, pass the source's time instead of wall-clock time, so that the lag does not make events look late.
func (a *Analyzer) Advance(now time.Time) []Deviation {
	for w := a.waits.first(now); w != nil; w = a.waits.first(now) {
		a.overdue(w)
	}
	return a.Found()
}

// AdvanceSource moves one source's clock to now. Deviations are buffered until Found.
func (a *Analyzer) AdvanceSource(source string, now time.Time) {
	for w := a.waits.next(source, now); w != nil; w = a.waits.next(source, now) {
		a.overdue(w)
	}
}

// Excuse postpones all of a source's deadlines by gap, a period in which the source was silent or the analyzer was
// not running.
func (a *Analyzer) Excuse(source string, gap time.Duration) {
	a.waits.excuse(source, gap)
	a.outages[source] = &outage{gap: gap}
}

// Found returns the deviations found since the last call, the most surprising first.
func (a *Analyzer) Found() []Deviation {
	found := a.found
	a.found = nil
	Rank(found)
	return found
}
