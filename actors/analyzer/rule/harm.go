package rule

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// harmKey identifies a group of actions whose effects are evaluated together.
type harmKey struct {
	Rule    string `json:"rule"`
	Command string `json:"command"`
	Kind    string `json:"kind"` // entity kind
}

// harm records whether the actions of one harmKey made things better or worse, and when their rule was demoted. The
// actions of a demoted rule need a user's approval.
type harm struct {
	verdicts []verdict
	reset    time.Time   // verdicts up to this time are ignored
	demoted  []time.Time // times of demotion
}

type verdict struct {
	action entropy.ActionID
	at     time.Time
	word   string
}

// Verdicts on an entity's condition after an action.
const (
	better = "better"
	worse  = "worse"
	same   = "same"
)

// harmful is the threshold at which a rule is demoted, so that its actions need approval. It applies to the result of
// evidence(), an e-value. By Ville's inequality, at most one harmless rule in ten ever reaches it, however often it is
// tested.
const harmful = 10

// judgedAttrs holds the attributes of an entropy.rule.judged event: the total bits of the entity's deviations in the
// Window before and after the action. The control group is the entities of that kind that no rule's action affected.
type judgedAttrs struct {
	harmKey
	ActionID entropy.ActionID `json:"action_id"`
	Verdict  string           `json:"verdict"`
	At       time.Time        `json:"at"`
	Before   float64          `json:"before_bits"`
	After    float64          `json:"after_bits"`
	Control  float64          `json:"control_bits"` // mean change in the control group
	Controls int              `json:"controls"`     // size of the control group
	Window   entropy.Duration `json:"window"`
}

// demotedAttrs holds the attributes of entropy.rule.demoted and entropy.rule.reset events.
type demotedAttrs struct {
	harmKey
	At       time.Time `json:"at"`
	Worse    int       `json:"worse,omitempty"`
	Better   int       `json:"better,omitempty"`
	Evidence float64   `json:"evidence,omitempty"`
	By       string    `json:"by,omitempty"`
	Why      string    `json:"why"`
}

func (e *Engine) harmOf(k harmKey) *harm {
	h := e.harm[k]
	if h == nil {
		h = new(harm)
		e.harm[k] = h
	}
	return h
}

func (e *Engine) recallHarm(ev *entropy.Event) {
	switch ev.Type {
	case analysis.RuleJudgedType:
		var at judgedAttrs
		if json.Unmarshal(ev.Attrs, &at) != nil {
			return
		}
		h := e.harmOf(at.harmKey)
		if slices.ContainsFunc(h.verdicts, func(v verdict) bool { return v.action == at.ActionID }) {
			return
		}
		e.verdict = true
		h.verdicts = append(h.verdicts, verdict{action: at.ActionID, at: at.At, word: at.Verdict})
		if len(h.verdicts) > maxVerdicts {
			h.verdicts = slices.Delete(h.verdicts, 0, maxVerdicts/10)
		}
		if a, ok := e.acts.Peek(at.ActionID); ok {
			a.judged = true
		}
	case analysis.RuleDemotedType, analysis.RuleResetType:
		var at demotedAttrs
		if json.Unmarshal(ev.Attrs, &at) != nil {
			return
		}
		h := e.harmOf(at.harmKey)
		if ev.Type == analysis.RuleDemotedType {
			h.demoted = append(h.demoted, at.At)
			h.demoted = h.demoted[max(0, len(h.demoted)-maxPeriods):]
		} else {
			h.reset = later(h.reset, at.At)
		}
	}
}

// tally counts the verdicts since the last reset.
func (h *harm) tally() (b, w, s int) {
	for _, v := range h.verdicts {
		switch {
		case !v.at.After(h.reset):
		case v.word == better:
			b++
		case v.word == worse:
			w++
		default:
			s++
		}
	}
	return b, w, s
}

// isDemoted reports whether there was a demotion between the last reset and t.
func (h *harm) isDemoted(t time.Time) bool {
	return slices.ContainsFunc(h.demoted, func(d time.Time) bool { return d.After(h.reset) && !d.After(t) })
}

func (e *Engine) demoted(k harmKey, t time.Time) bool {
	h := e.harm[k]
	return h != nil && h.isDemoted(t)
}

// evidence returns the e-value against the hypothesis that an action harms at most as often as it helps. It is the
// likelihood of k harmful results in n under a rate uniform on [1/2, 1], divided by that under a rate of 1/2. It
// stays valid if tested after every action (Ville 1939; Robbins 1970).
func evidence(k, n int) float64 {
	if n == 0 {
		return 1
	}
	// The integral of p^k (1-p)^(n-k) over [1/2, 1] is B(k+1, n-k+1) * P(Binomial(n+1, 1/2) <= k).
	a, _ := math.Lgamma(float64(k + 1))
	b, _ := math.Lgamma(float64(n - k + 1))
	c, _ := math.Lgamma(float64(n + 2))
	tail := 1 - stat.BinomialTail(float64(k+1), float64(n+1), 0.5)
	return 2 * tail * math.Exp(float64(n)*math.Ln2+a+b-c)
}

// judge evaluates the actions whose follow-up window has ended, and demotes harmful rules.
func (e *Engine) judge(t time.Time) (orders []Order) {
	var rest []*act
	for _, a := range e.unjudged {
		switch {
		case a.judged, !a.ended.IsZero() && a.started.IsZero(), a.ended.IsZero() && t.Sub(a.since) > actions.MaxTTL:
		case a.ended.IsZero() || t.Before(a.ended.Add(e.set.Judge)):
			rest = append(rest, a)
		default:
			orders = append(orders, e.judgeAct(a, a.ended.Add(e.set.Judge)))
		}
	}
	e.unjudged = rest
	if !e.verdict && t.Before(e.remind) {
		return orders
	}
	e.verdict, e.remind = false, t.Add(24*time.Hour)
	for _, k := range e.harmKeys() {
		if o, demoted := e.demote(k); demoted {
			orders = append(orders, o)
		}
		if o, again := e.renewDemotion(k, t); again {
			orders = append(orders, o)
		}
	}
	return orders
}

// remindAfter is the interval at which a demotion is recorded again, so that it outlives the ledger's retention.
const remindAfter = 30 * 24 * time.Hour

// renewDemotion records an active demotion again once it is remindAfter old.
func (e *Engine) renewDemotion(k harmKey, t time.Time) (Order, bool) {
	h := e.harm[k]
	if !h.isDemoted(t) {
		return Order{}, false
	}
	last := slices.MaxFunc(h.demoted, time.Time.Compare)
	if t.Sub(last) < remindAfter {
		return Order{}, false
	}
	return e.demotion(demotedAttrs{harmKey: k, At: last.Add(remindAfter).UTC(), Why: "still: a person has not reset it"}), true
}

// demotion records a demotion.
func (e *Engine) demotion(at demotedAttrs) Order {
	o := Order{Event: event(digest("dem-", at.Rule, at.Command, at.Kind, at.At.Format(time.RFC3339Nano)), analysis.RuleDemotedType, Everything, "", "", at.At,
		map[string]string{"rule": at.Rule, "action": at.Command}, at)}
	e.Recall(&o.Event)
	return o
}

func (a *act) harmKey() harmKey {
	kind, _ := entropy.SplitEntity(a.suggestion.Entity)
	return harmKey{a.suggestion.Rule, a.command, kind}
}

// judgeAct decides whether an action made its entity better or worse. It sums the surprisal of the entity's deviations
// before and after the action. It then compares the change with that of the control group: the entities of the same
// kind that no rule acted on.
func (e *Engine) judgeAct(a *act, t time.Time) Order {
	s := a.suggestion
	k := a.harmKey()
	at := judgedAttrs{harmKey: k, ActionID: a.id, At: t.UTC(), Window: entropy.Duration(e.set.Judge), Verdict: same}
	change := func(tr *trail) (before, after float64) {
		_, before = tr.within(a.since.Add(-e.set.Judge), a.since, anomalyOf(s))
		_, after = tr.within(a.ended, a.ended.Add(e.set.Judge), anomalyOf(s))
		return before, after
	}
	if tr, ok := e.trails.Peek(s.Entity); ok {
		at.Before, at.After = change(tr)
	}
	at.Before = max(at.Before, s.Bits) // count the triggering deviation in at.Before, whatever its timestamp
	for _, entity := range e.trails.Keys() {
		tr, _ := e.trails.Peek(entity)
		treated := slices.ContainsFunc(e.touched["e:"+entity], func(b *act) bool {
			return b.own() && b.since.Before(t) && (b.ended.IsZero() || b.ended.After(a.since.Add(-e.set.Judge)))
		})
		if tr.kind == k.Kind && entity != s.Entity && !treated {
			before, after := change(tr)
			at.Control += after - before
			at.Controls++
		}
	}
	if at.Controls > 0 {
		at.Control /= float64(at.Controls)
	}
	switch own := at.After - at.Before; {
	case own > 0 && own > at.Control:
		at.Verdict = worse
	case own < 0 && own < at.Control:
		at.Verdict = better
	}
	o := Order{Event: event(digest("jdg-", string(a.id)), analysis.RuleJudgedType, s.Entity, s.CorrelationID, string(a.id), t,
		map[string]string{"rule": s.Rule, "action": a.command, "verdict": at.Verdict}, at)}
	e.Recall(&o.Event)
	return o
}

// demote makes a rule require approval if it has proved harmful, effective from its last verdict.
func (e *Engine) demote(k harmKey) (Order, bool) {
	h := e.harmOf(k)
	b, w, _ := h.tally()
	ev := evidence(w, w+b)
	if ev < harmful {
		return Order{}, false
	}
	t := h.verdicts[len(h.verdicts)-1].at
	if h.isDemoted(t) {
		return Order{}, false
	}
	at := demotedAttrs{harmKey: k, At: t.UTC(), Worse: w, Better: b, Evidence: ev,
		Why: fmt.Sprintf("%d of %d actions %s of rule %s were followed by more surprise of their %s than before, and than others had: "+
			"it asks from now on, until entropy rules reset %s",
			w, w+b, k.Command, k.Rule, k.Kind, k.Rule)}
	return e.demotion(at), true
}

// Reset clears a rule's verdicts and demotions. It returns CodeNotFound if none of its actions has been evaluated.
func (e *Engine) Reset(rule, by string, t time.Time) (orders []Order, err error) {
	for _, k := range e.harmKeys() {
		if k.Rule != rule {
			continue
		}
		at := demotedAttrs{harmKey: k, At: t.UTC(), By: by, Why: "a person trusts it again"}
		o := Order{Event: event(digest("res-", k.Rule, k.Command, k.Kind, at.At.Format(time.RFC3339Nano)), analysis.RuleResetType, Everything, "", "", t,
			map[string]string{"rule": k.Rule, "action": k.Command}, at)}
		e.Recall(&o.Event)
		orders = append(orders, o)
	}
	if orders == nil {
		err = entropy.Errorf(entropy.CodeNotFound, "no action of rule %.100q has been evaluated", rule).WithHint("list the evaluated rules with entropy rules")
	}
	return orders, err
}

func (e *Engine) harmKeys() []harmKey {
	return slices.SortedFunc(maps.Keys(e.harm), func(a, b harmKey) int {
		return cmp.Or(cmp.Compare(a.Rule, b.Rule), cmp.Compare(a.Command, b.Command), cmp.Compare(a.Kind, b.Kind))
	})
}
