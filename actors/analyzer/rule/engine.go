package rule

import (
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/actors/analyzer/internal/lru"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/minheap"
)

// Limits on an engine's state.
const (
	maxMachines    = 20_000 // (rule, entity) pairs that are not idle
	maxSpells      = 20_000 // deviations that have not ended
	maxTrails      = 10_000 // entities
	maxSuggestions = 10_000
	maxCauses      = 16 // event IDs kept per open deviation
	maxActs        = 10_000
	maxEnded       = 5_000  // deviations that have ended
	maxWindow      = 10_000 // recent rule firings, kept for the rate limits
	maxVerdicts    = 1_000  // evaluated actions kept per rule, command and entity kind
	maxPeriods     = 100    // past bursts of actions kept; also the demotions kept per rule, command and kind
)

// staleSpell is how long a deviation is tracked without a new report. By then the analyzer has adopted it as normal.
const staleSpell = 21 * 24 * time.Hour

// Engine applies a [Set] to the events in the ledger. It is not safe for concurrent use.
//
// To restore its state, call [Engine.Recall] for every event with a type in [Facts]. Then call [Engine.Apply], with
// live set to false, for the already processed rows with a type in [Findings]. After that, set live to true and carry
// out the returned orders before passing the next row.
type Engine struct {
	set        *Set
	phi        float64
	deviations int64

	suggestRemedies bool
	ownSendActor    bool

	machines *lru.Map[machineKey, *machine]
	holding  minheap.Heap[*machine]
	counts   map[string]*count

	spells *lru.Map[subject, *spell]
	openOf map[string]map[string]int // number of open deviations, by entity and channel
	trails *lru.Map[string, *trail]
	ended  []*spell

	suggestions *lru.Map[string, *entropy.Suggestion]
	firings     []firing // sorted by time

	acts       *lru.Map[entropy.ActionID, *act]
	touched    map[string][]*act
	treatments map[subject][]*act
	unjudged   []*act

	storms []period
	wanted time.Time // when a rule last tried to act while actions were blocked after a burst; see Storm

	harm    map[harmKey]*harm
	verdict bool // an action was evaluated since the last check for harmful rules
	remind  time.Time
}

// Order is an instruction to the engine's caller: record Event durably in the ledger, deduplicated by its ID, and
// then request the action of Ask, if set.
type Order struct {
	Event entropy.Event
	Ask   *entropy.Suggestion
}

// Facts returns the event types to pass to [Engine.Recall], in the format of [entropy.LedgerFilter].
func Facts() []string {
	return []string{analysis.SuggestedType, "entropy.suggestion.", "entropy.rule."}
}

// Findings returns the event types to pass to [Engine.Apply].
func Findings() []string { return []string{DeviationType, RecoveredType, PhiType, actionPrefix} }

const actionPrefix = "action."

// New returns an engine for s with empty state.
func New(s *Set) *Engine {
	e := &Engine{set: s, counts: make(map[string]*count), openOf: make(map[string]map[string]int),
		touched: make(map[string][]*act), treatments: make(map[subject][]*act), harm: make(map[harmKey]*harm)}
	for _, r := range s.Rules {
		e.counts[r.Name] = &count{suppressed: make(map[string]int64)}
	}
	e.machines = lru.New[machineKey, *machine](maxMachines, nil)
	e.spells = lru.New[subject, *spell](maxSpells, func(s *spell) { e.notOpen(s.subject) })
	e.trails = lru.New[string, *trail](maxTrails, nil)
	e.suggestions = lru.New[string, *entropy.Suggestion](maxSuggestions, nil)
	e.acts = lru.New[entropy.ActionID, *act](maxActs, e.forgetAct)
	return e
}

// Recall applies an event that records one of the engine's decisions. Such events may arrive twice, or before the
// events that they refer to. Other events are ignored.
func (e *Engine) Recall(ev *entropy.Event) {
	if ev.Source.System != fabric {
		return
	}
	switch ev.Type {
	case analysis.SuggestedType:
		e.recallSuggestion(ev)
	case analysis.SuggestionAcceptedType, analysis.SuggestionDismissedType, analysis.SuggestionRefusedType:
		e.recallAnswer(ev)
	case analysis.RuleStormType:
		e.recallStorm(ev)
	case analysis.RuleJudgedType, analysis.RuleDemotedType, analysis.RuleResetType:
		e.recallHarm(ev)
	}
}

// Apply processes the next row. If live is false, the row is being replayed, and Recall has already supplied the
// decisions about it.
func (e *Engine) Apply(r Row, live bool) []Order {
	orders := e.Advance(r.At, live)
	ev := &r.Event
	switch ev.Type {
	case DeviationType:
		if d, ok := readDeviation(ev); ok && (d.Bounded || !d.Sensitive) && !d.Muted {
			orders = append(orders, e.deviate(d, r.At, live)...)
		}
	case RecoveredType:
		if d, ok := readDeviation(ev); ok {
			e.recover(d, r.At)
		}
	case PhiType:
		e.readPhi(ev)
	default:
		if ev.Source.System == fabric && strings.HasPrefix(ev.Type, actionPrefix) {
			e.followAction(ev)
			break
		}
		e.Recall(ev)
	}
	return orders
}

// deviate remembers a deviation and applies the rules to it, in their order.
func (e *Engine) deviate(d *deviation, t time.Time, live bool) (orders []Order) {
	peer := analysis.IsPeerChannel(d.Channel)
	if peer && !e.set.HasRemedies() {
		return nil
	}
	e.deviations++
	e.remember(d, t)
	v := e.environment(d, t)
	stale := e.set.MaxAge > 0 && t.Sub(imports.Known(d.event, d.At)) > e.set.MaxAge || imports.Repeats(d.event, e.set.MaxAge)
	for _, r := range e.set.Rules {
		if peer && !r.remedy || d.Channel == incident.Silent && !r.silence {
			continue
		}
		yes, err := r.when.holds(v)
		if err != nil {
			e.counts[r.Name].failed(err)
			continue
		}
		switch {
		case yes && stale:
			e.counts[r.Name].matched++
			e.counts[r.Name].holdBack(d, staleCause, t)
		case yes:
			e.counts[r.Name].matched++
			orders = append(orders, e.match(r, d, v, t, live)...)
		}
	}
	return orders
}

// remember records a deviation as open and adds it to its entity's history.
func (e *Engine) remember(d *deviation, t time.Time) {
	if incident.Lasts(d.Channel, true) {
		e.open(d, t)
	}
	tr, ok := e.trails.Peek(d.event.EntityID)
	if !ok {
		tr = &trail{entity: d.event.EntityID, kind: d.kind}
	}
	tr.add(mark{t, d.Bits, d.anomaly()})
	e.trails.Put(tr.entity, tr)
}

// open starts tracking d as an open deviation (a spell), or updates the spell if d was reported before.
func (e *Engine) open(d *deviation, t time.Time) {
	k := d.subject()
	s, ok := e.spells.Peek(k)
	if ok && t.Sub(s.last) > staleSpell {
		e.close(s, time.Time{})
		ok = false
	}
	if !ok {
		s = &spell{subject: k, began: t}
		if e.openOf[k.entity] == nil {
			e.openOf[k.entity] = make(map[string]int)
		}
		e.openOf[k.entity][k.channel]++
	}
	if s.last = t; k.channel == analyzer.Late || k.channel == analyzer.Missing || k.channel == incident.Silent || analysis.IsPeerChannel(k.channel) {
		s.causes = append(s.causes[max(0, len(s.causes)-maxCauses+1):], d.event.ID)
	}
	e.spells.Put(k, s)
}

// recover ends the open deviations that match a recovery event's step, channel and case. An empty channel matches all.
func (e *Engine) recover(d *deviation, t time.Time) {
	k := d.subject()
	for channel := range e.openOf[k.entity] {
		// The end of a missing deviation also ends the late one that preceded it.
		if d.Channel == "" || channel == d.Channel || channel == analyzer.Late && d.Channel == analyzer.Missing {
			k.channel = channel
			if s, ok := e.spells.Peek(k); ok {
				e.withdraw(s)
				e.close(s, t)
			}
		}
	}
}

// close records that an open deviation ended at t. If t is zero, the deviation is discarded instead.
func (e *Engine) close(s *spell, t time.Time) {
	e.spells.Remove(s.subject)
	e.notOpen(s.subject)
	if t.IsZero() {
		return
	}
	s.ended = t
	for _, a := range e.treatments[s.subject] {
		if !a.since.Before(s.began) && a.since.Before(t) && s.treatedWith(a.command) == nil {
			s.treated = append(s.treated, a)
		}
	}
	if len(e.ended) >= maxEnded {
		e.ended = append(e.ended[:0], e.ended[maxEnded/10:]...)
	}
	e.ended = append(e.ended, s)
}

func (e *Engine) notOpen(s subject) {
	open := e.openOf[s.entity]
	if open[s.channel]--; open[s.channel] == 0 {
		delete(open, s.channel)
	}
	if len(open) == 0 {
		delete(e.openOf, s.entity)
	}
}

// Advance moves the clock to t. It fires the rules whose deviation has lasted for Rule.Hold, evaluates finished
// actions, and lets rules act again after a storm (a burst of actions). Each change takes effect at its due time,
// regardless of when Advance is called.
func (e *Engine) Advance(t time.Time, live bool) (orders []Order) {
	orders = e.fireDue(t, live)
	if live {
		orders = append(orders, e.judge(t)...)
		orders = append(orders, e.endStorm(t)...)
	}
	return orders
}

// count holds a rule's statistics for the report.
type count struct {
	matched, fired, errors int64
	lastError              string
	suppressed             map[string]int64
	heldBack               []analysis.SuppressedMatch
}

// holdBack records that a safeguard kept the rule from firing for a deviation.
func (c *count) holdBack(d *deviation, why string, t time.Time) {
	c.suppressed[why]++
	c.heldBack = append(c.heldBack[max(0, len(c.heldBack)-maxShown+1):], analysis.SuppressedMatch{At: t.UTC(), DeviationID: d.event.ID,
		Entity: d.event.EntityID, Step: d.Step, Channel: d.Channel, Case: d.ofCase(), Reason: why})
}

func (c *count) failed(err error) {
	c.errors++
	c.lastError = human.Cut(err.Error(), MaxText)
}
