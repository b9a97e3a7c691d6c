package rule

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// act is the engine's record of an action, from any requester. A rule's action is tracked from the decision to request
// it, and any other from its request event.
type act struct {
	id         entropy.ActionID
	command    string
	state      actions.ActionState
	suggestion *entropy.Suggestion // nil if no rule produced the action
	since      time.Time           // time of the decision or request
	started    time.Time           // zero if not started
	ended      time.Time           // zero if not ended
	asked      bool                // its request is recorded
	judged     bool
	keys       []string // its keys in Engine.touched
}

// own reports whether a rule produced the action, automatically or through an accepted suggestion.
func (a *act) own() bool { return a.suggestion != nil }

// actAttrs holds the attributes that the engine reads from an action event.
type actAttrs struct {
	ActionID entropy.ActionID    `json:"action_id"`
	Command  string              `json:"command"`
	Target   string              `json:"target"`
	State    actions.ActionState `json:"state"`
	Executor string              `json:"executor"`
	Request  json.RawMessage     `json:"request"`
	Result   json.RawMessage     `json:"result"`
}

// followAction applies an action event. The events of one action must arrive in order.
func (e *Engine) followAction(ev *entropy.Event) {
	var at actAttrs
	if json.Unmarshal(ev.Attrs, &at) != nil || at.ActionID == "" {
		return
	}
	a, ok := e.acts.Peek(at.ActionID)
	if !ok {
		if ev.Type != actions.ActionRequestedType {
			return // its request is no longer tracked
		}
		a = &act{id: at.ActionID, command: at.Command, state: actions.ActionRequested, since: ev.TS}
		var request struct {
			Attrs actions.ActionSpec `json:"attrs"`
		}
		_ = json.Unmarshal(at.Request, &request) // on error the arguments stay empty, so they name no job or worker
		e.acts.Put(a.id, a)
		e.touchAll(a, at.Target, ev.CorrelationID, request.Attrs.Args)
	}
	a.asked = true
	if a.state.Terminal() {
		return // the action has ended, so this event is a late report or a duplicate
	}
	if at.State != "" {
		a.state = at.State
	}
	if at.Executor != "" {
		e.touch(a, "e:executor:"+at.Executor)
	}
	if ev.Type == actions.ActionStartedType && a.started.IsZero() {
		a.started = ev.TS
	}
	if a.state.Terminal() {
		a.ended = ev.TS
		e.touchArgs(a, at.Result) // the result may name a resubmitted job
	}
}

// decided starts tracking the action that is requested for a suggestion.
func (e *Engine) decided(s *entropy.Suggestion, t time.Time) {
	if _, ok := e.acts.Peek(s.ActionID); ok {
		return
	}
	a := &act{id: s.ActionID, command: s.Command, state: actions.ActionRequested, since: t, suggestion: s}
	e.acts.Put(a.id, a)
	k := treatedBy(s)
	e.treatments[k] = append(e.treatments[k], a)
	e.unjudged = append(e.unjudged, a)
	e.touchAll(a, s.Target, s.CorrelationID, s.Args)
	e.touch(a, "e:"+s.Entity)
}

// treatedBy returns the key of the deviation that a suggestion is meant to fix.
func treatedBy(s *entropy.Suggestion) subject {
	return subject{s.Entity, s.Step, s.Channel, caseOf(s.CorrelationID)}
}

// touchAll indexes an action by the entities ("e:" keys) and cases ("c:" keys) that it affects.
func (e *Engine) touchAll(a *act, target, correlation string, args json.RawMessage) {
	e.touch(a, "c:"+string(a.id))
	e.touch(a, "e:action:"+a.command)
	if target != "" {
		e.touch(a, "e:"+target)
	}
	if correlation != "" {
		e.touch(a, "c:"+correlation)
	}
	if kind, id := entropy.SplitEntity(target); kind == entropy.KindJob {
		e.touch(a, "c:"+id)
	}
	e.touchArgs(a, args)
}

// touchArgs indexes an action by the jobs and the worker named in its arguments or result.
func (e *Engine) touchArgs(a *act, args json.RawMessage) {
	var of struct {
		JobID    string `json:"job_id"`
		NewJobID string `json:"new_job_id"`
		WorkerID string `json:"worker_id"`
	}
	_ = json.Unmarshal(args, &of) // on error, assume that the arguments name no job or worker
	for _, id := range []string{of.JobID, of.NewJobID} {
		if id != "" {
			e.touch(a, "e:job:"+id)
			e.touch(a, "c:"+id)
		}
	}
	if of.WorkerID != "" {
		e.touch(a, "e:worker:"+of.WorkerID)
	}
}

func (e *Engine) touch(a *act, key string) {
	if slices.Contains(a.keys, key) {
		return
	}
	a.keys = append(a.keys, key)
	e.touched[key] = append(e.touched[key], a)
}

// forgetAct removes an evicted action from the indexes.
func (e *Engine) forgetAct(a *act) {
	isIt := func(b *act) bool { return a == b }
	for _, k := range a.keys {
		if e.touched[k] = slices.DeleteFunc(e.touched[k], isIt); len(e.touched[k]) == 0 {
			delete(e.touched, k)
		}
	}
	if s := a.suggestion; s != nil {
		k := treatedBy(s)
		if e.treatments[k] = slices.DeleteFunc(e.treatments[k], isIt); len(e.treatments[k]) == 0 {
			delete(e.treatments, k)
		}
		e.unjudged = slices.DeleteFunc(e.unjudged, isIt)
	}
}

// longestAct is how long an action without an end event is assumed to have effects.
const longestAct = 24 * time.Hour

// inEffect reports whether the action may still be having effects at t.
func (a *act) inEffect(t time.Time, effect time.Duration) bool {
	if !a.since.Before(t) {
		return false
	}
	if a.ended.IsZero() || a.ended.After(t) {
		return t.Before(a.since.Add(longestAct))
	}
	return t.Before(a.ended.Add(effect))
}

// ownEffect reports whether a deviation at t may be a side effect of a rule's action. That applies to an affected
// entity during the action and for Set.Effect afterward. For an affected case, or an event that the action caused,
// there is no time limit. The anomaly that an action responds to is not its effect, and neither are the entity's other cases.
func (e *Engine) ownEffect(r *Rule, d *deviation, t time.Time) bool {
	if analysis.IsPeerChannel(d.Channel) {
		// Alarms from package peers never count as side effects. Each rests on one tenant's jobs, and an action taken
		// for one tenant must not hide another tenant's alarm.
		return false
	}
	cause := func(a *act) bool { return a.own() && a.since.Before(t) && !sameDecision(a.suggestion, r, d) }
	for _, a := range e.touched["e:"+d.event.EntityID] {
		if cause(a) && a.inEffect(t, e.set.Effect) && !otherCase(a.suggestion, d) {
			return true
		}
	}
	if e.looping(r, d, t) {
		return true
	}
	if a, ok := e.acts.Peek(entropy.ActionID(d.event.CausationID)); ok && a.own() && a.since.Before(t) {
		return true
	}
	if s, ok := e.suggestions.Peek(d.event.CausationID); ok && s.At.Before(t) {
		return true
	}
	if c := d.event.CorrelationID; c != "" && e.caseAffected(c, cause) {
		return true
	}
	return len(d.Examples) > 0 && !slices.ContainsFunc(d.Examples, func(c string) bool { return !e.caseAffected(c, cause) })
}

// caseAffected reports whether an action for which cause is true affects the case with the given ID. Entropy's
// own case IDs contain the job or action ID as a slash-separated element.
func (e *Engine) caseAffected(item string, cause func(*act) bool) bool {
	own := func(c string) bool { return slices.ContainsFunc(e.touched["c:"+c], cause) }
	if own(item) {
		return true
	}
	if strings.Contains(item, "/") && !strings.HasPrefix(item, "win:") {
		for part := range strings.SplitSeq(item, "/") {
			if own(part) {
				return true
			}
		}
	}
	return false
}
