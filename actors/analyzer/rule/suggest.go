package rule

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// Component is the component name in the source of the engine's events.
const Component = "rules"

// maxKey is the maximum length, in bytes, of an entity or correlation ID in an action request.
const maxKey = 256

func digest(prefix string, parts ...string) string {
	h := sha256.New()
	for _, p := range parts {
		fmt.Fprintf(h, "%d:%s", len(p), p)
	}
	return prefix + hex.EncodeToString(h.Sum(nil)[:16])
}

// suggestion renders a rule's suggestion for a deviation at t, before the guards apply. Its ID is derived from the
// rule and the deviation, which prevents duplicates.
func (r *Rule) suggestion(d *deviation, v *env, t time.Time) (s *entropy.Suggestion, err error) {
	id := digest("", r.Name, d.event.ID)
	s = &entropy.Suggestion{ID: "sug-" + id, ActionID: entropy.ActionID("act-" + id), At: t.UTC(), Rule: r.Name, Mode: r.Mode,
		DeviationID: d.event.ID, CorrelationID: d.event.CorrelationID, Entity: d.event.EntityID, Step: d.Step, Channel: d.Channel, Bits: d.Bits,
		Command: r.Do.Command, Target: d.event.EntityID, Priority: r.Do.Priority, TTL: int64(r.Do.TTL / time.Second), Timeout: int64(r.Do.Timeout / time.Second),
		DryRun: r.Do.DryRun, Reversible: r.Reversible}
	if tenant := d.event.Tags["tenant"]; core.ValidateID("tenant", tenant) == nil {
		s.Tenant = tenant
	}
	if r.Do.entity != nil {
		if s.Target, err = r.Do.entity.string(v); err != nil {
			return nil, fmt.Errorf("entity: %w", err)
		}
	}
	if len(s.Target) > maxKey {
		return nil, fmt.Errorf("entity: it has %d bytes, an action allows at most %d", len(s.Target), maxKey)
	}
	if s.Args, err = r.Do.args.render(v, d.event.Tags); err != nil {
		return nil, fmt.Errorf("args: %w", err)
	}
	if s.Reason, err = r.Do.reason.string(v); err != nil {
		return nil, fmt.Errorf("reason: %w", err)
	}
	if s.Benefit, err = r.Do.benefit.string(v); err != nil {
		return nil, fmt.Errorf("benefit: %w", err)
	}
	return s, nil
}

// event builds an event with the engine as its source.
func event(id, typ, entity, correlation, causation string, t time.Time, tags map[string]string, attrs any) entropy.Event {
	b, err := json.Marshal(attrs)
	if err != nil {
		panic(fmt.Sprintf("rule: encode %s: %v", typ, err)) // attrs are structs of plain values
	}
	return entropy.Event{ID: id, TS: t.UTC(), Type: typ, EntityID: entity, CorrelationID: correlation, CausationID: causation, IdempotencyKey: id,
		Source: entropy.Source{System: fabric, NS: map[string]string{"component": Component}}, Tags: tags, Attrs: b, Schema: 1}
}

func suggestionEvent(s *entropy.Suggestion) entropy.Event {
	tags := map[string]string{"rule": s.Rule, "mode": string(s.Mode), "action": s.Command}
	if s.Tenant != "" {
		tags["tenant"] = s.Tenant
	}
	return event(s.ID, analysis.SuggestedType, s.Entity, s.CorrelationID, s.DeviationID, s.At, tags, s)
}

// retries holds the retry policies of the commands that get more than one attempt. A message is repeated until the
// action's TTL ends, unless it may have arrived.
var retries = map[string]actions.ActionRetry{
	"notify_supplier": {Max: 20, Initial: entropy.Duration(2 * time.Second), Cap: entropy.Duration(time.Hour), NonRetryable: []string{"outcome_unknown"}},
}

// Request returns the action request for a suggestion. Its ID and idempotency key are derived from the rule and the
// deviation, so repeating the request does not create a second action.
func Request(s *entropy.Suggestion) (entropy.ActionRequest, error) {
	tags := map[string]string{"action": s.Command, "rule": s.Rule}
	if s.Priority != "" {
		tags["priority"] = s.Priority
	}
	if s.Tenant != "" {
		tags["tenant"] = s.Tenant
	}
	attrs, err := json.Marshal(&actions.ActionSpec{Command: s.Command, Args: s.Args, Retry: retries[s.Command],
		TTL: s.TTL, Timeout: s.Timeout, DryRun: s.DryRun, Approval: s.Mode == analysis.RuleAsk})
	if err != nil {
		return entropy.ActionRequest{}, fmt.Errorf("encode the action of suggestion %s: %w", s.ID, err)
	}
	e := entropy.Event{ID: string(s.ActionID), TS: s.At, Type: actions.ActionRequestedType, EntityID: s.Target, CausationID: s.DeviationID,
		IdempotencyKey: "rule:" + s.ID, Source: entropy.Source{System: fabric, NS: map[string]string{"component": Component}}, Tags: tags, Attrs: attrs}
	if len(s.CorrelationID) <= maxKey {
		e.CorrelationID = s.CorrelationID
	}
	if len(s.DeviationID) > maxKey {
		e.CausationID = s.ID
	}
	b, err := json.Marshal(&e)
	return entropy.ActionRequest{Envelope: b}, err
}

func (e *Engine) recallSuggestion(ev *entropy.Event) {
	s := new(entropy.Suggestion)
	if _, known := e.suggestions.Peek(ev.ID); known || json.Unmarshal(ev.Attrs, s) != nil || s.ID != ev.ID {
		return
	}
	s.State = analysis.SuggestionOpen
	acting := s.Mode == analysis.RuleAsk || s.Mode == analysis.RuleAct
	if acting {
		s.State = analysis.SuggestionRequested
	}
	e.suggestions.Put(s.ID, s)
	if acting {
		e.decided(s, s.At)
	}
	e.note(firing{s.At, s, acting})
}

// answer holds the attributes of an event that accepts, dismisses or refuses a suggestion.
type answer struct {
	Suggestion string    `json:"suggestion_id"`
	At         time.Time `json:"at"`
	By         string    `json:"by,omitempty"`
	Message    string    `json:"message,omitempty"`
}

func (e *Engine) recallAnswer(ev *entropy.Event) {
	var a answer
	if json.Unmarshal(ev.Attrs, &a) != nil {
		return
	}
	s, ok := e.suggestions.Peek(a.Suggestion)
	if !ok || ev.Type != analysis.SuggestionRefusedType && s.State != analysis.SuggestionOpen {
		return
	}
	s.By, s.Message = a.By, a.Message
	switch ev.Type {
	case analysis.SuggestionAcceptedType:
		s.State = analysis.SuggestionRequested
		e.note(firing{a.At, s, true})
		e.decided(s, a.At)
	case analysis.SuggestionDismissedType:
		s.State = analysis.SuggestionDismissed
	default:
		s.State = analysis.SuggestionRefused
	}
}

func (e *Engine) answer(typ string, s *entropy.Suggestion, by, message string, t time.Time) Order {
	o := Order{Event: event(digest("ans-", typ, s.ID), typ, s.Entity, s.CorrelationID,
		s.ID, t, map[string]string{"rule": s.Rule}, answer{s.ID, t.UTC(), by, message})}
	e.Recall(&o.Event)
	return o
}

// withdraw expires the open suggestions for a deviation that has ended. Accepting one could restart work that is over.
func (e *Engine) withdraw(x *spell) {
	for _, id := range x.causes {
		for _, r := range e.set.Rules {
			if s, ok := e.suggestions.Peek(digest("sug-", r.Name, id)); ok && s.State == analysis.SuggestionOpen {
				s.State, s.Message = analysis.SuggestionExpired, "its anomaly has ended"
			}
		}
	}
}

func (e *Engine) answerable(id string, t time.Time) (*entropy.Suggestion, error) {
	s, ok := e.suggestions.Peek(id)
	if !ok {
		return nil, entropy.Errorf(entropy.CodeNotFound, "suggestion %.100q not found", id).WithHint("list suggestions with entropy suggestions")
	}
	if e.shown(s, t).State == analysis.SuggestionExpired {
		why := cmp.Or(s.Message, fmt.Sprint("it is older than ", analysis.SuggestionTTL))
		return nil, entropy.Errorf(entropy.CodeConflict, "the suggestion %s has expired: %s", id, why).
			WithHint("if the action is still needed, request it directly with entropy actions request")
	}
	return s, nil
}

// Accept returns the orders that request a suggestion's action on a user's behalf, or none if it was already
// requested. It returns CodeNotFound for an unknown suggestion, and CodeConflict for an expired or closed one.
func (e *Engine) Accept(id, by string, t time.Time) (entropy.Suggestion, []Order, error) {
	s, err := e.answerable(id, t)
	switch {
	case err != nil:
		return entropy.Suggestion{}, nil, err
	case s.State == analysis.SuggestionRequested:
		return e.shown(s, t), nil, nil
	case s.State != analysis.SuggestionOpen:
		return entropy.Suggestion{}, nil, entropy.Errorf(entropy.CodeConflict, "the suggestion %s is %s", id, s.State).
			WithHint("request the action directly with entropy actions request")
	}
	o := e.answer(analysis.SuggestionAcceptedType, s, by, "", t)
	o.Ask = s
	return e.shown(s, t), []Order{o}, nil
}

// Dismiss returns the orders that dismiss a suggestion, or none if it was already dismissed. It returns CodeNotFound
// for an unknown suggestion, and CodeConflict if it has expired or its action was requested.
func (e *Engine) Dismiss(id, by string, t time.Time) (entropy.Suggestion, []Order, error) {
	s, err := e.answerable(id, t)
	switch {
	case err != nil:
		return entropy.Suggestion{}, nil, err
	case s.State == analysis.SuggestionDismissed:
		return e.shown(s, t), nil, nil
	case s.State != analysis.SuggestionOpen:
		return entropy.Suggestion{}, nil, entropy.Errorf(entropy.CodeConflict, "the suggestion %s is %s: its action was already requested", id, s.State).
			WithHint("cancel the action with entropy actions cancel %s", s.ActionID)
	}
	o := e.answer(analysis.SuggestionDismissedType, s, by, "", t)
	return e.shown(s, t), []Order{o}, nil
}

// Refused records that the request for a suggestion's action failed permanently.
func (e *Engine) Refused(id, why string, t time.Time) []Order {
	s, ok := e.suggestions.Peek(id)
	if !ok || s.State == analysis.SuggestionRefused {
		return nil
	}
	return []Order{e.answer(analysis.SuggestionRefusedType, s, "", human.Cut(why, MaxText), t)}
}

// Unasked returns orders for the actions that were decided on but have no recorded request, as happens if the control
// plane stops in between. Automatic actions that have outlived their TTL are refused instead, because they may no
// longer be appropriate.
func (e *Engine) Unasked(t time.Time) (orders []Order) {
	var old []*entropy.Suggestion
	for _, s := range e.suggestions.Values() {
		if a, ok := e.acts.Peek(s.ActionID); !ok || a.asked || s.State != analysis.SuggestionRequested {
			continue
		}
		if ttl := (&actions.ActionSpec{TTL: s.TTL}).TTLOrDefault(); t.Sub(s.At) > max(ttl, actions.DefaultTTL) && s.By == "" {
			old = append(old, s)
			continue
		}
		orders = append(orders, Order{Event: suggestionEvent(s), Ask: s}) // the event is already recorded, so the ledger will skip it
	}
	for _, s := range old {
		orders = append(orders, e.answer(analysis.SuggestionRefusedType, s, "",
			"the control plane stopped before its action was asked for, and was away too long", t))
	}
	return orders
}
