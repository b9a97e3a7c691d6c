package live

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/own"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/analysis/recall"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// engine feeds ledger rows to the analyzer and converts its findings to events. It also keeps a clock for each event
// source, and the system entropy (the mean surprisal per event). It is owned by one goroutine. The same rows and clock
// ticks always produce the same state.
type engine struct {
	analyzer *analyzer.Analyzer
	mapper   own.Mapper
	predict  Predict
	skew     time.Duration
	warn     func(message string, args ...any)

	sources map[string]*source
	order   []*source // in order of first appearance
	phi     *phi
	hour    int64 // hour of the newest event, since 1970; 0 if none
	book    book
	tags    tagIndex
	zone    *time.Location

	episodes  episodes
	stops     stops
	openRows  openRows
	keyed     *entropy.Event  // the current event, if it is a row that was imported with a key
	replaying bool            // the events were already analyzed earlier, so no findings are recorded
	resumed   bool            // the replay has ended, so the book has all earlier alarms
	recalling bool            // the current event comes from a Historian, not from a ledger row
	fragment  bool            // the history may lack other steps of the event's case
	foreign   map[string]bool // IDs of archived events from earlier ledgers; the value is true once the event is learned

	reanalyses []reanalysis
	arrival    arrival // zero except while an external event is analyzed

	reader   skim.Reader
	event    entropy.Event          // the current row's event; reused
	observed []analyzer.Observation // the current event's observations; reused

	row      uint64
	first    uint64
	received time.Time // latest receipt time of any row
	mark     time.Time // the last wall-clock tick

	out         []entropy.Event // findings waiting to be recorded
	events      uint64
	skewed      uint64
	deviations  uint64
	predictions uint64
	limiter     predictionLimiter
	evicted     bool // the eviction warning was logged
}

func newEngine(c Config) *engine {
	e := &engine{analyzer: analyzer.New(c.Analyzer), predict: c.Predict, skew: c.Analyzer.Skew,
		warn: c.Logger.Warn, sources: make(map[string]*source), phi: newPhi(), tags: newTagIndex(c), zone: cmp.Or(c.Analyzer.Zone, time.UTC)}
	e.stops, e.openRows = newStops(), newOpenRows()
	e.episodes.found = make(map[episodeKey]analyzer.Deviation)
	if e.skew <= 0 {
		e.skew = 5 * time.Minute
	}
	e.analyzer.Mute(e.muted)
	e.mapper.Limit = c.Analyzer.Cases
	return e
}

// takeRow processes the next ledger row.
func (e *engine) takeRow(entry *analysis.LedgerEntry) {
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
		if entry.Origin == Origin && v.Type == analysis.EntropyStarted {
			e.restarted(before)
			return
		}
		e.pass()
		switch entry.Origin {
		case Origin:
			e.book.apply(v, entry.ReceivedAt)
			e.openRows.apply(v)
			e.adopt(v)
		case imports.Origin:
			e.restoreDeliveries(v)
		default:
			e.takeOpenRows(v)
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
				e.observe(o, ownSystem, v)
			}
		}
	} else if o, ok := analyzer.FromEvent(v); ok {
		system := v.Source.System
		if system == ownSystem || system == "" {
			system = "outside"
		}
		o.Alone = o.Alone || e.fragment
		if e.observe(&o, system, v); strings.HasPrefix(v.ID, "key-") {
			e.keyed = v
		}
	}
	e.collect(v.ID)
	e.arrival, e.keyed = arrival{}, nil
}

// adopt applies a user's request to accept a series as normal. The request is a ledger event, so a replay applies
// it too.
func (e *engine) adopt(v *entropy.Event) {
	var a analysis.AdoptedAttrs
	if v.Type != analysis.EntropyAdopted || json.Unmarshal(v.Attrs, &a) != nil {
		return
	}
	if s := e.namedSource(v.EntityID, a.Step); s != nil {
		e.retire(s)
	}
	e.adoptRows(v.EntityID, a.Step)
	e.adoptOrphans(v.EntityID, a.Step)
	e.book.adopt(v.EntityID, a.Step, e.received)
	e.analyzer.Adopt(v.EntityID, a.Step, e.received)
	e.collect(v.ID)
}

// The origin and source system of journal events.
const (
	journalOrigin = "journal"
	ownSystem     = "entropy"
)

// observe advances the source's clock to an observation, then passes the observation to the analyzer.
func (e *engine) observe(o *analyzer.Observation, system string, cause *entropy.Event) {
	if o.At.After(e.received.Add(e.skew)) {
		e.skewed++ // drop it here, so that its future timestamp cannot advance the source's clock
		return
	}
	o.Entity, o.Step, o.Case, o.Outcome = shortenName(o.Entity), shortenName(o.Step), shortenName(o.Case), shortenName(o.Outcome)
	s := e.source(shortenName(system))
	if !s.own {
		e.hear(s, o.At)
		s.batch.add(o.At, e.received, s.spoke)
		e.arrival = s.batch.arrivalOf(o, e.received)
	}
	var hole time.Duration
	if o.Source, hole = s.receive(o.At, e.received); o.Source != s.system {
		e.analyzer.AdvanceSource(o.Source, s.late)
	} else {
		if hole > 0 { // the source was down: advance to the start of the outage, then postpone its deadlines
			e.analyzer.AdvanceSource(o.Source, s.top.Add(-hole-s.disorder))
			e.analyzer.Excuse(o.Source, hole)
		}
		e.analyzer.AdvanceSource(o.Source, s.top.Add(-s.disorder))
	}
	if !s.own {
		e.collect(cause.ID) // overdue events are reported with the tags from before this one
	}
	if s.own && e.replaying {
		e.stops.note(o)
	}
	e.events++
	r := e.analyzer.Observe(*o, e.received)
	if !s.own && !r.Duplicate {
		tags := recall.Tags(cause.Tags)
		e.tags.add(o, tags)
		s.tags.add(tags, o.At)
	}
	e.endOrphans(o)
	if r.Duplicate || e.recalling {
		return
	}
	e.book.deliver(o, s.batch.began)
	kind, _ := entropy.SplitEntity(o.Entity)
	e.phi.add(kind, o.At, amount{events: 1, bits: analyzer.Finite(r.Bits)})
	e.rollHour(o.At)
	if o.Case != "" && !o.Last && !o.Alone && !e.replaying && e.predict != PredictNone {
		e.recordPrediction(o, cause.ID)
	}
}

// observePast passes the analyzer a job step that the mapper held back because it expected the job to be short. The
// step's timestamp is old although its event arrived on time, so it must not affect the source's clock.
func (e *engine) observePast(o *analyzer.Observation) {
	o.Entity, o.Case, o.Source = shortenName(o.Entity), shortenName(o.Case), e.source(ownSystem).system
	e.events++
	e.analyzer.Observe(*o, o.At)
}

// observeOverdue passes the analyzer the held-back steps of jobs that were expected to be short but have not ended by
// now. The analyzer can then detect that such a job hangs.
func (e *engine) observeOverdue(now time.Time) {
	e.observed = e.mapper.Overdue(e.observed[:0], now)
	for i := range e.observed {
		e.observePast(&e.observed[i])
	}
}

// maxName limits the length of a stored name, in bytes. Events may contain much longer ones.
const maxName = 256

// shortenName shortens a name that exceeds maxName to a prefix and a hash.
func shortenName(s string) string {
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
	entity := s.entity()
	s.habits = habits{zone: e.zone, muted: func(at time.Time) bool { return e.book.muted(entity, incident.SilentStep, at) }}
	e.sources[system] = s
	e.order = append(e.order, s)
	return s
}

// pass advances the wall clock to the newest row's receipt time.
func (e *engine) pass() { e.marks(e.received) }

// marks advances the sources' clocks at each multiple of Grid up to now.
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
			e.checkSilence(s)
			e.analyzer.AdvanceSource(s.system, s.clock(e.mark))
		}
		if len(e.phi.hours.slots) > 0 && e.mark.Unix()%3600 == 0 {
			e.rollHour(e.mark)
		}
	}
	e.collect("")
	e.expire(e.mark)
}

// longestPass limits how much elapsed time engine.marks catches up on in one call. If two ledger rows are further
// apart, the clock ticks before this final period are skipped.
const longestPass = 7 * 24 * time.Hour

// tick advances the wall clock while there are no new rows.
func (e *engine) tick(now time.Time) { e.marks(now) }

// restarted records that the analyzer was down between the previous ledger row and the newest one. The argument is the
// time at which the previous row was received.
func (e *engine) restarted(before time.Time) {
	e.mark = e.received.Truncate(Grid)
	e.observeOverdue(e.received) // first, so that the loop below postpones these jobs' deadlines too
	for _, s := range e.order {
		if s.current && !before.IsZero() {
			e.analyzer.ExcuseDowntime(s.system, before, e.received)
		}
		s.restarted(e.received)
	}
	e.excuseSilences(e.received)
}

// collect converts the analyzer's new findings to events.
func (e *engine) collect(cause string) {
	found := e.analyzer.Found()
	slices.SortStableFunc(found, func(a, b analyzer.Deviation) int { return a.At.Compare(b.At) }) // chronological: late, then missing
	for _, d := range found {
		if e.opened(&d) {
			e.report(&d, cause)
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
		if x.How == analyzer.EndedNormal && x.Case == "" && e.mapper.SharedSince(x.Entity, x.From) {
			x.How = analyzer.EndedGivenUp // tenants share this job name, so the good runs may be another tenant's
		}
		v, err := recoveredEvent(&x)
		e.emit(v, err)
	}
}

// report queues the event of a finding.
func (e *engine) report(d *analyzer.Deviation, cause string) {
	if d.Channel == analyzer.Run && len(d.Cases) == 0 && e.keyed != nil {
		d.Cases = rowName(e.keyed)
	}
	tags := e.mapper.Attribute(d)
	var shared map[string]string
	if len(tags) == 0 { // otherwise it is about Entropy's own jobs
		shared = e.tags.shared(d)
	}
	v, err := deviationEvent(d, cause, e.muted(d.Entity, d.Step, d.At), shared)
	if err == nil {
		maps.Copy(v.Tags, tags)
		e.markArrival(&v)
	}
	e.emit(v, err)
}

// emit queues an event for recording, except during a replay.
func (e *engine) emit(v entropy.Event, err error) {
	if err != nil {
		e.warn("cannot record a finding", "error", err)
		return
	}
	if !e.replaying {
		e.markReanalyzed(&v)
		e.out = append(e.out, v)
	}
}

// rollHour records the previous hour's system entropy when a new hour begins.
func (e *engine) rollHour(at time.Time) {
	hour := at.Unix() / 3600
	if hour <= e.hour {
		return
	}
	if slots := e.phi.hours.slots; e.hour > 0 {
		for i := len(slots) - 1; i >= 0 && slots[i].number >= e.hour; i-- {
			if slots[i].number == e.hour {
				v, err := phiEvent(&slots[i], e.phi.hours.begin(e.hour))
				e.emit(v, err)
			}
		}
	}
	e.hour = hour
}

// recordPrediction records a prediction of a case's next step, subject to the mode's confidence and rate limits.
func (e *engine) recordPrediction(o *analyzer.Observation, cause string) {
	if !e.limiter.may(e.received, e.predict) || e.predict == PredictSome && e.limiter.has(o.Case) {
		return
	}
	p, ok := e.analyzer.Predict(o.Case)
	if !ok || len(p.Next) == 0 || p.Deadline.IsZero() {
		return
	}
	if e.predict == PredictSome && (p.Next[0].P < sureStep || p.Confidence < sureTime) {
		return
	}
	e.limiter.note(o.Case)
	attrs := prediction(o.Step, &p)
	v, err := predictedEvent(o, &attrs, cause)
	e.emit(v, err)
	e.predictions++
}

// The thresholds for PredictSome: the next step has a probability of at least 90%, and its timing is estimated from
// about 50 cases or more.
const (
	sureStep = 0.9
	sureTime = 0.85
)

// predictionLimiter limits the number of predictions per case and per minute.
type predictionLimiter struct {
	now, old map[string]struct{}
	minute   int64
	n        int
}

func (f *predictionLimiter) has(id string) bool {
	_, now := f.now[id]
	_, old := f.old[id]
	return now || old
}

func (f *predictionLimiter) note(id string) {
	f.n++
	if f.now == nil || len(f.now) >= 1<<16 {
		f.now, f.old = make(map[string]struct{}), f.now
	}
	f.now[id] = struct{}{}
}

// may reports whether the rate limit allows another prediction in the minute of at.
func (f *predictionLimiter) may(at time.Time, p Predict) bool {
	if m := at.Unix() / 60; m != f.minute {
		f.minute, f.n = m, 0
	}
	return f.n < perMinute[p]
}

var perMinute = map[Predict]int{PredictSome: 60, PredictAll: 6000}
