package live

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/own"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// engine is the analyzer with what is around it: the clocks of the sources, the
// system entropy, the findings as events. It is owned by one goroutine, and the same
// rows and marks make the same of it.
type engine struct {
	analyzer *analyzer.Analyzer
	mapper   own.Mapper
	predict  Predict
	skew     time.Duration
	warn     func(message string, args ...any)

	sources map[string]*source
	order   []*source // as they came
	phi     *phi
	hour    int64 // of the newest event, since 1970; 0: there was none
	book    book

	episodes  episodes
	replaying bool            // the events were judged before, so nothing is recorded
	recalling bool            // the event is an entry of the history
	fragment  bool            // and the history may lack other steps of its case
	foreign   map[string]bool // IDs in the history of replaced ledgers; true once learned

	reader   skim.Reader
	event    entropy.Event          // of the row at hand; reused
	observed []analyzer.Observation // of that event; reused

	row      uint64
	first    uint64
	received time.Time // when the newest row was, or a later mark
	mark     time.Time // the last mark of the wall

	out         []entropy.Event // what was found and is to be recorded
	events      uint64
	skewed      uint64
	deviations  uint64
	predictions uint64
	foreseen    foreseen
	evicted     bool // that was said
}

func newEngine(c Config) *engine {
	e := &engine{analyzer: analyzer.New(c.Analyzer), predict: c.Predict, skew: c.Analyzer.Skew,
		warn: c.Logger.Warn, sources: make(map[string]*source), phi: newPhi()}
	e.episodes.found = make(map[episodeKey]analyzer.Deviation)
	if e.skew <= 0 {
		e.skew = 5 * time.Minute
	}
	e.analyzer.Mute(e.book.muted)
	e.mapper.Limit = c.Analyzer.Cases
	return e
}

// take takes the next row of the ledger in.
func (e *engine) take(entry *entropy.LedgerEntry) {
	if e.row = entry.Row; e.first == 0 {
		e.first = entry.Row
	}
	before := e.received
	e.received = later(e.received, entry.ReceivedAt)
	v := entry.Decoded
	if v == nil {
		v = &e.event
		if err := e.reader.Event(entry.Event, v); err != nil {
			e.warn("cannot parse a ledger event; skipping it", "row", entry.Row, "error", err)
			return
		}
	}
	if e.repeated(v.ID) {
		return
	}
	if strings.HasPrefix(v.Type, analyzer.OwnPrefix) {
		if entry.Origin == Origin && v.Type == entropy.EntropyStarted {
			e.restarted(before)
			return
		}
		e.pass()
		if entry.Origin == Origin {
			e.book.apply(v)
			e.adopt(v)
		}
		return
	}
	e.pass()
	if entry.Origin == journalOrigin {
		e.observed = e.mapper.Append(e.observed[:0], v)
		for i := range e.observed {
			if o := &e.observed[i]; o.At.Before(v.TS) {
				e.observePast(o)
			} else {
				e.observe(o, ownSystem, v.ID)
			}
		}
	} else if o, ok := analyzer.FromEvent(v); ok {
		system := v.Source.System
		if system == ownSystem || system == "" {
			system = "outside"
		}
		o.Alone = o.Alone || e.fragment
		e.observe(&o, system, v.ID)
	}
	e.collect(v.ID)
}

// adopt follows somebody's word that something is normal from now on. It is in the
// ledger, so that a replay does the same.
func (e *engine) adopt(v *entropy.Event) {
	var a entropy.AdoptedAttrs
	if v.Type != entropy.EntropyAdopted || json.Unmarshal(v.Attrs, &a) != nil {
		return
	}
	e.book.adopt(v.EntityID, a.Step, e.received)
	e.analyzer.Adopt(v.EntityID, a.Step, e.received)
	e.collect(v.ID)
}

// What the journal's events are known by.
const (
	journalOrigin = "journal"
	ownSystem     = "entropy"
)

// observe shows one observation to the analyzer, after its source's time has come up
// to it.
func (e *engine) observe(o *analyzer.Observation, system, cause string) {
	if o.At.After(e.received.Add(e.skew)) {
		e.skewed++ // its source is not taken at its word for the time either
		return
	}
	o.Entity, o.Step, o.Case, o.Outcome = name(o.Entity), name(o.Step), name(o.Case), name(o.Outcome)
	s := e.source(name(system))
	if s.silent {
		v, err := spokeEvent(s.system, s.spoke, e.received)
		e.say(v, err)
	}
	var hole time.Duration
	if o.Source, hole = s.hear(o.At, e.received); o.Source != s.system {
		e.analyzer.AdvanceSource(o.Source, s.late)
	} else {
		if hole > 0 { // its time comes up to where it fell silent, and goes on from here
			e.analyzer.AdvanceSource(o.Source, s.top.Add(-hole-s.disorder))
			e.analyzer.Excuse(o.Source, hole)
		}
		e.analyzer.AdvanceSource(o.Source, s.top.Add(-s.disorder))
	}
	e.events++
	r := e.analyzer.Observe(*o, e.received)
	if r.Duplicate || e.recalling {
		return
	}
	kind, _ := entropy.SplitEntity(o.Entity)
	e.phi.add(kind, o.At, amount{events: 1, bits: analyzer.Finite(r.Bits)})
	e.turn(o.At)
	if o.Case != "" && !o.Last && !o.Alone && !e.replaying && e.predict != PredictNone {
		e.foresee(o, cause)
	}
}

// observePast shows the analyzer a step that the mapper had deferred. Its event came in time,
// so it says nothing about the source's clock.
func (e *engine) observePast(o *analyzer.Observation) {
	o.Entity, o.Case, o.Source = name(o.Entity), name(o.Case), e.source(ownSystem).system
	e.events++
	e.analyzer.Observe(*o, o.At)
}

// observeOverdue opens the cases of the short jobs that have not ended by now.
func (e *engine) observeOverdue(now time.Time) {
	e.observed = e.mapper.Overdue(e.observed[:0], now)
	for i := range e.observed {
		e.observePast(&e.observed[i])
	}
}

// maxName bounds what is kept of a name, in bytes: an event may be much longer.
const maxName = 256

// name returns a name as it is learned: of a long one its beginning, and what tells it
// from others that begin alike.
func name(s string) string {
	if len(s) <= maxName {
		return s
	}
	return strings.ToValidUTF8(s[:maxName-40], "") + "…" + identifier(s)
}

// source returns the clock of a system.
func (e *engine) source(system string) *source {
	s := e.sources[system]
	if s != nil {
		return s
	}
	if len(e.sources) >= maxSources {
		system = "others"
		if s = e.sources[system]; s != nil {
			return s
		}
	}
	s = &source{system: system, own: system == ownSystem}
	e.sources[system] = s
	e.order = append(e.order, s)
	return s
}

// pass lets the wall's clock come up to the newest row, mark by mark.
func (e *engine) pass() { e.marks(e.received) }

// marks lets the wall's clock move the sources' up to now, at each mark on the way.
func (e *engine) marks(now time.Time) {
	if !e.mark.IsZero() && now.Before(e.mark.Add(Grid)) {
		return
	}
	last := now.Truncate(Grid)
	if e.mark.IsZero() {
		e.mark = last
		return
	}
	if d := last.Sub(e.mark); d > longestPass {
		e.mark = last.Add(-longestPass)
	}
	for e.mark.Before(last) {
		e.mark = e.mark.Add(Grid)
		e.observeOverdue(e.mark)
		for _, s := range e.order {
			if d, became := s.quiet(e.mark); became {
				e.silence(s, d)
			}
			e.analyzer.AdvanceSource(s.system, s.clock(e.mark))
		}
		if len(e.phi.hours.slots) > 0 && e.mark.Unix()%3600 == 0 {
			e.turn(e.mark)
		}
	}
	e.collect("")
	e.expire(e.mark)
}

// longestPass bounds the marks that are passed between two rows.
const longestPass = 7 * 24 * time.Hour

// tick lets the wall's clock move on while no row comes.
func (e *engine) tick(now time.Time) { e.marks(now) }

// restarted notes that nobody listened between the row before and the newest.
func (e *engine) restarted(before time.Time) {
	e.mark = e.received.Truncate(Grid)
	e.observeOverdue(e.received) // so that the gap excuses them too
	for _, s := range e.order {
		if s.current && !before.IsZero() {
			e.analyzer.Excuse(s.system, e.received.Sub(before))
		}
		s.restarted(e.received)
	}
}

// silence says that a source is silent.
func (e *engine) silence(s *source, allowed time.Duration) {
	if e.replaying {
		return
	}
	v, err := silentEvent(s.system, s.spoke, e.mark, allowed)
	e.say(v, err)
	e.warn("a source has been silent for unusually long; its events are not reported as late until it resumes",
		"source", s.system, "since", s.spoke, "allowed", allowed)
}

// collect turns what was found into events.
func (e *engine) collect(cause string) {
	found := e.analyzer.Found()
	slices.SortStableFunc(found, func(a, b analyzer.Deviation) int { return a.At.Compare(b.At) }) // as it happened: late, then missing
	for _, d := range found {
		if e.opened(&d) {
			v, err := deviationEvent(&d, cause, e.book.muted(d.Entity, d.Step, d.At))
			e.say(v, err)
		}
		e.deviations++
		if !e.recalling && (d.Channel == analyzer.Late || d.Channel == analyzer.Missing) {
			kind, _ := entropy.SplitEntity(d.Entity)
			e.phi.add(kind, d.At, amount{absent: 1, bits: analyzer.Finite(d.Bits)})
		}
	}
	for _, x := range e.analyzer.Untold() {
		kind, _ := entropy.SplitEntity(x.Entity)
		e.phi.add(kind, x.At, amount{absent: 1, bits: analyzer.Finite(x.Bits)})
	}
	for _, x := range e.analyzer.Ended() {
		e.closed(&x)
		v, err := recoveredEvent(&x)
		e.say(v, err)
	}
}

// say keeps an event to be recorded.
func (e *engine) say(v entropy.Event, err error) {
	if err != nil {
		e.warn("cannot record a finding", "error", err)
		return
	}
	if !e.replaying {
		e.out = append(e.out, v)
	}
}

// turn writes down the system entropy of the hour before when another begins.
func (e *engine) turn(at time.Time) {
	hour := at.Unix() / 3600
	if hour <= e.hour {
		return
	}
	if slots := e.phi.hours.slots; e.hour > 0 {
		for i := len(slots) - 1; i >= 0 && slots[i].number >= e.hour; i-- {
			if slots[i].number == e.hour {
				v, err := phiEvent(&slots[i], e.phi.hours.begin(e.hour))
				e.say(v, err)
			}
		}
	}
	e.hour = hour
}

// foresee writes down what is expected next of a case, where that is sure enough to
// be worth it.
func (e *engine) foresee(o *analyzer.Observation, cause string) {
	if !e.foreseen.may(e.received, e.predict) || e.predict == PredictSome && e.foreseen.has(o.Case) {
		return
	}
	p, ok := e.analyzer.Predict(o.Case)
	if !ok || len(p.Next) == 0 || p.Deadline.IsZero() {
		return
	}
	if e.predict == PredictSome && (p.Next[0].P < sureStep || p.Confidence < sureTime) {
		return
	}
	e.foreseen.note(o.Case)
	attrs := prediction(o.Step, &p)
	v, err := predictedEvent(o, &attrs, cause)
	e.say(v, err)
	e.predictions++
}

// From when on a prediction is written down unasked: the step that comes next has come
// in nine of ten cases, and its time is known from 50.
const (
	sureStep = 0.9
	sureTime = 0.85
)

// foreseen bounds predictions: one of a case, and so many in a minute.
type foreseen struct {
	now, old map[string]struct{}
	minute   int64
	n        int
}

func (f *foreseen) has(id string) bool {
	_, now := f.now[id]
	_, old := f.old[id]
	return now || old
}

func (f *foreseen) note(id string) {
	f.n++
	if f.now == nil || len(f.now) >= 1<<16 {
		f.now, f.old = make(map[string]struct{}), f.now
	}
	f.now[id] = struct{}{}
}

// may reports whether another may be made in the minute of at.
func (f *foreseen) may(at time.Time, p Predict) bool {
	if m := at.Unix() / 60; m != f.minute {
		f.minute, f.n = m, 0
	}
	return f.n < perMinute[p]
}

var perMinute = map[Predict]int{PredictSome: 60, PredictAll: 6000}
