package rule

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// machineKey identifies the state machine of one rule for one entity, or for one of its cases (item).
type machineKey struct{ rule, entity, item string }

// machine is a rule's state for one entity. The rule is either pending (it has matched but not yet fired) or cooling
// down after firing. At other times there is no machine.
type machine struct {
	key     machineKey
	since   time.Time
	until   time.Time // end of the cooldown; zero while pending
	due     time.Time // when the rule fires unless the entity recovers first; zero if Rule.Hold is not set
	last    time.Time
	matches int
	first   *deviation // the deviation that must last for Rule.Hold
	began   time.Time  // when that deviation was first reported
}

// Why a rule that matched did not fire.
const (
	ownEffectCause = "own_effect"
	coolingCause   = "cooldown"
	pendingCause   = "pending"
	limitCause     = "limit"
	entityCause    = "entity"
	floodCause     = "flood"
	staleCause     = "stale"
)

// pendingFor is the time without a match after which the match count resets.
const pendingFor = 24 * time.Hour

// match advances the state machine of a rule that matched a deviation, and fires the rule if it is ready.
func (e *Engine) match(r *Rule, d *deviation, v *env, t time.Time, live bool) []Order {
	c := e.counts[r.Name]
	if e.ownEffect(r, d, t) {
		if e.actedOn(r, d, t) {
			c.suppressed[coolingCause]++
			return nil
		}
		c.holdBack(d, ownEffectCause, t)
		return nil
	}
	k := machineKey{r.Name, d.event.EntityID, r.scope(d.event.CorrelationID)}
	m, ok := e.machines.Peek(k)
	switch {
	case ok && !m.until.IsZero() && t.Before(m.until):
		c.holdBack(d, coolingCause, t)
		return nil
	case !ok, !m.until.IsZero(), m.due.IsZero() && t.Sub(m.last) > pendingFor:
		m = &machine{key: k, since: t}
	}
	m.matches++
	m.last = t
	switch {
	case r.Hold > 0 && m.first == nil:
		m.first, m.due = d, t.Add(r.Hold)
		if s, ok := e.spells.Peek(d.subject()); ok {
			m.began = s.began
		}
		e.hold(m)
	case r.Hold > 0:
	case m.matches >= r.Matches:
		return e.fire(r, d, v, m, t, live)
	}
	e.machines.Put(k, m)
	c.suppressed[pendingCause]++
	return nil
}

// fireDue fires the rules whose hold time has elapsed without a recovery.
func (e *Engine) fireDue(t time.Time, live bool) (orders []Order) {
	for len(e.holding) > 0 && !t.Before(e.holding[0].due) {
		m := e.holding.Pop()
		if now, ok := e.machines.Peek(m.key); ok && now == m && m.until.IsZero() { // skip evicted machines
			orders = append(orders, e.held(m, live)...)
		}
	}
	return orders
}

// hold schedules a machine for fireDue.
func (e *Engine) hold(m *machine) {
	if len(e.holding) > 2*maxMachines { // at least half of the entries are for evicted machines, so drop those
		e.holding = slices.DeleteFunc(e.holding, func(m *machine) bool {
			now, ok := e.machines.Peek(m.key)
			return !ok || now != m
		})
		e.holding.Init()
	}
	e.holding.Push(m)
}

// Before orders machines by due time.
func (m *machine) Before(o *machine) bool {
	return cmp.Or(m.due.Compare(o.due), cmp.Compare(m.key.entity, o.key.entity), cmp.Compare(m.key.rule, o.key.rule),
		cmp.Compare(m.key.item, o.key.item)) < 0
}

// held fires a rule that has waited for Rule.Hold, unless the deviation has ended meanwhile or is a side effect of a
// rule's action.
func (e *Engine) held(m *machine, live bool) []Order {
	e.machines.Remove(m.key)
	r := e.set.rule(m.key.rule)
	s, ok := e.spells.Peek(m.first.subject())
	if !ok || !s.began.Equal(m.began) { // it has recovered
		return nil
	}
	if e.ownEffect(r, m.first, m.due) {
		e.counts[r.Name].holdBack(m.first, ownEffectCause, m.due)
		return nil
	}
	return e.fire(r, m.first, e.environment(m.first, m.due), m, m.due, live)
}

// fire builds a rule's suggestion for a deviation at t, applies the guards, and returns the resulting orders.
func (e *Engine) fire(r *Rule, d *deviation, v *env, m *machine, t time.Time, live bool) []Order {
	c := e.counts[r.Name]
	cool := func() {
		c.fired++
		m.until, m.since, m.due, m.first, m.matches = t.Add(r.Cooldown), t, time.Time{}, nil, 0
		e.machines.Put(m.key, m)
	}
	e.machines.Remove(m.key)
	if r.Mode == analysis.RuleObserve {
		cool()
		return nil
	}
	s, err := r.suggestion(d, v, t)
	if err == nil {
		err = e.checkRecipient(r, s)
	}
	if err != nil {
		c.failed(err)
		return nil
	}
	if e.suggestRemedies && analysis.IsPeerChannel(d.Channel) && s.Mode != analysis.RuleSuggest {
		e.lower(s, analysis.RuleSuggest, "policy")
	}
	acting := s.Mode == analysis.RuleAsk || s.Mode == analysis.RuleAct
	if acting && !isRemedy(s.Command) && e.stormAt(t) && t.After(e.wanted) {
		e.wanted = t
	}
	if _, known := e.suggestions.Peek(s.ID); known {
		cool()
		return nil
	}
	orders, why := e.guard(r, d, s, t, live)
	if why != "" {
		c.holdBack(d, why, t)
		return nil
	}
	if !live { // no suggestion was recorded in time, and it is too late to add one
		c.holdBack(d, staleCause, t)
		return nil
	}
	cool()
	o := Order{Event: suggestionEvent(s)}
	e.Recall(&o.Event)
	if s.Mode != analysis.RuleSuggest {
		o.Ask = s
	}
	return append(orders, o)
}

// guard applies the rate limits and other safety checks to a suggestion at t. It may make the suggestion's mode less
// automatic, for example "suggest" instead of "act". If the suggestion must be dropped, it returns the reason.
func (e *Engine) guard(r *Rule, d *deviation, s *entropy.Suggestion, t time.Time, live bool) (orders []Order, why string) {
	if r.AtMost.AtMost > 0 && e.fired(r.AtMost.Per, t, func(f *firing) bool { return f.of.Rule == r.Name }) >= r.AtMost.AtMost {
		return nil, limitCause
	}
	kind, _ := entropy.SplitEntity(s.Entity)
	if s.Mode == analysis.RuleAct && e.demoted(harmKey{r.Name, s.Command, kind}, t) {
		e.lower(s, analysis.RuleAsk, "harm")
	}
	if s.Mode == analysis.RuleAsk || s.Mode == analysis.RuleAct {
		here := func(f *firing) bool { return e.cools(f, r, d, s) }
		switch {
		case !analysis.IsPeerChannel(s.Channel) && e.fired(e.set.EntityCooldown, t, here) > 0:
			return nil, entityCause
		case e.stormAt(t):
			e.lower(s, analysis.RuleSuggest, "storm")
		case !isRemedy(s.Command) && e.fired(e.set.Storm.Per, t, (*firing).storms) >= e.set.Storm.AtMost:
			if live {
				orders = append(orders, e.beginStorm(s, t))
			}
			e.lower(s, analysis.RuleSuggest, "storm")
		}
	}
	if s.Mode == analysis.RuleSuggest && e.fired(flood.Per, t, func(f *firing) bool { return !f.acting }) >= flood.AtMost {
		return orders, floodCause
	}
	return orders, ""
}

func (e *Engine) lower(s *entropy.Suggestion, to analysis.RuleMode, because string) {
	s.Wanted = cmp.Or(s.Wanted, s.Mode)
	s.Mode, s.Because = to, because
}

// firing records that a rule made a suggestion, or that a user accepted one. The rate limits count these records.
type firing struct {
	at     time.Time
	of     *entropy.Suggestion
	acting bool
}

// storms reports whether a firing counts toward the limit on bursts of actions (storms). The commands listed in
// isRemedy do not count. They have their own limits, and a tenant could otherwise stop all rules from acting by
// submitting jobs that fail or hang.
func (f *firing) storms() bool { return f.acting && !isRemedy(f.of.Command) }

func isRemedy(command string) bool {
	return command == analysis.CommandRestartStuck || command == analysis.CommandQuarantineForTenant || command == analysis.CommandMarkSlow
}

func (f *firing) is(entity string) bool { return f.of.Entity == entity || f.of.Target == entity }

// note inserts a firing in time order.
func (e *Engine) note(f firing) {
	i := len(e.firings)
	for i > 0 && e.firings[i-1].at.After(f.at) {
		i--
	}
	e.firings = slices.Insert(e.firings, i, f)
	if len(e.firings) > maxWindow {
		e.firings = slices.Delete(e.firings, 0, maxWindow/10)
	}
}

// fired counts the firings in (t-per, t] for which the predicate is true.
func (e *Engine) fired(per time.Duration, t time.Time, which func(*firing) bool) (n int) {
	for i := len(e.firings) - 1; i >= 0; i-- {
		f := &e.firings[i]
		if f.at.After(t) {
			continue
		}
		if !f.at.After(t.Add(-per)) {
			break
		}
		if which(f) {
			n++
		}
	}
	return n
}
