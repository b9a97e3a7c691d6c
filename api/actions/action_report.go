package actions

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// ReadActionReport parses and validates a report envelope. The argument executor is the authenticated sender, so
// the report may omit that field. A report without an attempt_id refers to the sender's current attempt. The error
// is CodeInvalid, CodeTooLarge, or CodeForbidden if the report names another executor.
func ReadActionReport(executor string, e *core.Event) (typ string, r ActionReport, err error) {
	typ = normalizeName(e.Type)
	switch typ {
	case ActionAcceptedType, ActionStartedType, ActionProgressType, ActionSucceededType, ActionFailedType, ActionCanceledType:
	default:
		return typ, r, core.Errorf(core.CodeInvalid, "unknown report type %q", plain.Cut(e.Type))
	}
	if err := core.ValidateID("the report's id", e.ID); err != nil {
		return typ, r, err
	}
	if len(e.Attrs) > MaxActionSize {
		return typ, r, core.Errorf(core.CodeTooLarge, "the report has %d bytes, at most %d are allowed", len(e.Attrs), MaxActionSize).
			WithHint("store a large result elsewhere and report its location")
	}
	if err := json.Unmarshal(e.Attrs, &r); err != nil {
		return typ, r, core.Errorf(core.CodeInvalid, "attrs: %s", plain.JSONProblem(err))
	}
	r.Executor = cmp.Or(r.Executor, executor)
	switch {
	case r.ActionID == "":
		return typ, r, core.Errorf(core.CodeInvalid, "the report has no action_id").WithHint("copy action_id from the attrs of the order")
	case r.Executor != executor:
		return typ, r, core.Errorf(core.CodeForbidden, "executor %s sent a report under the name %q", executor, plain.Cut(r.Executor))
	case len(r.Kind) > maxErrorKind:
		return typ, r, core.Errorf(core.CodeInvalid, "kind has %d bytes, at most %d are allowed", len(r.Kind), maxErrorKind)
	case r.DurationMS < 0 || r.RetryAfter < 0 || r.RetryAfter > MaxTTL.Milliseconds():
		return typ, r, core.Errorf(core.CodeInvalid,
			"duration_ms and retry_after_ms must not be negative, and retry_after_ms must be at most %d", MaxTTL.Milliseconds())
	}
	r.Error, r.Message, r.Output = plain.Cut(r.Error), plain.Cut(r.Message), tail(r.Output, MaxActionOutput)
	if r.Percent != nil {
		*r.Percent = min(max(*r.Percent, 0), 100)
	}
	return typ, r, core.ValidateID("action id", string(r.ActionID))
}

// normalizeName normalizes an event type or state to lower case and to the American spelling of "canceled".
func normalizeName(s string) string {
	return strings.ReplaceAll(strings.ToLower(s), "cancel"+"led", "canceled")
}

// ParseActionState parses a state name, ignoring case. It returns CodeInvalid for an unknown name.
func ParseActionState(s string) (ActionState, error) {
	for _, known := range ActionStates {
		if ActionState(normalizeName(s)) == known {
			return known, nil
		}
	}
	return "", core.Errorf(core.CodeInvalid, "unknown action state %q", plain.Cut(s)).
		WithHint("the states are requested, awaiting_approval, accepted, started, retrying, succeeded, failed and canceled")
}

// Report handles an executor's report on an attempt (H-6); typ and id are the envelope's type and ID. It returns
// the resulting events and a verdict, which the caller may send once the events are durable.
//
// The first executor to report on an attempt is bound to it; others are refused. A success counts at any time before
// the action ends, even for an abandoned attempt. A failure counts only for the live attempt. Only the first result
// of an attempt counts, and a duplicate of it gets the same verdict.
func (a *Action) Report(typ, id string, r ActionReport, now time.Time) ([]core.Event, ActionVerdict, error) {
	v := ActionVerdict{Report: id, ActionID: r.ActionID, AttemptID: r.AttemptID, Verdict: ReportAccepted}
	t := a.reportedAttempt(&r)
	if t != nil {
		v.AttemptID = t.ID
	}
	no := func(verdict, why string) ([]core.Event, ActionVerdict, error) {
		v.Verdict, v.Message = verdict, why
		return nil, v, nil
	}
	result := typ == ActionSucceededType || typ == ActionFailedType || typ == ActionCanceledType
	switch {
	case t == nil && r.AttemptID == "":
		return no(ReportRefused, "no order of the action was issued: it is "+string(a.State))
	case t == nil:
		return no(ReportRefused, "the action has no such attempt")
	case t.Executor != "" && t.Executor != r.Executor && typ == ActionAcceptedType:
		return no(ReportSuperseded, "another executor has it")
	case t.Executor != "" && t.Executor != r.Executor:
		return no(ReportRefused, "another executor is bound to this attempt")
	case result && t.Report != "":
		if t.Report == id {
			return no(t.Verdict, "")
		}
		return no(ReportSuperseded, "this attempt has reported its end before")
	case !result && t.EndedAt != nil:
		return no(ReportSuperseded, "this attempt is over: it is "+string(t.Outcome))
	case typ == ActionAcceptedType && t.StartedAt != nil:
		return no(ReportSuperseded, "it was started before")
	case t.EndedAt != nil:
		return a.handleLateResult(typ, id, t, &r, v, now)
	}
	events, err := a.handleLiveReport(typ, id, t, &r, now)
	switch {
	case err != nil:
		return nil, v, err
	case len(events) > 0 && events[len(events)-1].Type == ActionFailedType && !result: // the action had expired
		v.Verdict, v.Message = ReportSuperseded, "its TTL is over"
	case !result:
		v.Cancel = a.CancelRequested
	}
	return events, v, nil
}

// reportedAttempt returns the attempt that a report refers to, or nil. If the report has no attempt ID, it uses the
// first of these that exists: a live attempt that no other executor has accepted, the sender's last attempt, or the
// action's last attempt.
func (a *Action) reportedAttempt(r *ActionReport) *ActionAttempt {
	if r.AttemptID != "" {
		return a.attempt(r.AttemptID)
	}
	if l := a.Live(); l != nil && (l.Executor == "" || l.Executor == r.Executor) {
		return l
	}
	for i := range slices.Backward(a.Attempts) {
		if a.Attempts[i].Executor == r.Executor {
			return &a.Attempts[i]
		}
	}
	if n := len(a.Attempts); n > 0 {
		return &a.Attempts[n-1]
	}
	return nil
}

// handleLiveReport handles a report on the live attempt from its bound executor, or from the first executor to report.
func (a *Action) handleLiveReport(typ, id string, t *ActionAttempt, r *ActionReport, now time.Time) ([]core.Event, error) {
	at := actionAttrs{AttemptID: t.ID, Attempt: t.Number, Executor: r.Executor, Report: id, DurationMS: r.DurationMS}
	if t.Executor == "" {
		return a.bind(typ, id, r, at, now)
	}
	switch typ {
	case ActionStartedType:
		if t.StartedAt != nil {
			return nil, nil
		}
		return a.newEvent(ActionStartedType, at, now)
	case ActionSucceededType:
		at.Outcome, at.Result = AttemptSucceeded, r.Result
		return a.newEvent(ActionSucceededType, at, now)
	case ActionCanceledType:
		at.Outcome, at.Message = AttemptCanceled, cmp.Or(r.Message, r.Error)
		return a.newEvent(ActionCanceledType, at, now)
	case ActionFailedType:
		return a.end(attemptEnd{attempt: t, outcome: AttemptFailed, kind: r.Kind,
			err: cmp.Or(r.Error, r.Message), report: id, durationMS: r.DurationMS, result: r.Result,
			final: r.Final, after: time.Duration(r.RetryAfter) * time.Millisecond}, now)
	}
	return nil, nil // a repeated acceptance or a progress report produces no event
}

// bind binds the executor to the live attempt and then applies its report. After the deadline an executor may not
// start the work, but may still report a result.
func (a *Action) bind(typ, id string, r *ActionReport, at actionAttrs, now time.Time) ([]core.Event, error) {
	begins := typ == ActionAcceptedType || typ == ActionStartedType || typ == ActionProgressType
	if begins && !now.Before(a.Deadline) {
		return a.expire(a.Live(), now)
	}
	at.DurationMS = 0
	events, err := a.newEvent(ActionAcceptedType, at, now)
	if err != nil || typ == ActionAcceptedType {
		return events, err
	}
	bound, err := a.Next(events)
	if err != nil {
		return nil, err
	}
	more, err := bound.handleLiveReport(typ, id, bound.Live(), r, now)
	return append(events, more...), err
}

// handleLateResult handles a result for an attempt that has already ended.
func (a *Action) handleLateResult(typ, id string, t *ActionAttempt, r *ActionReport, v ActionVerdict, now time.Time) ([]core.Event, ActionVerdict, error) {
	at := actionAttrs{AttemptID: t.ID, Attempt: t.Number, Executor: r.Executor, Report: id, Late: true}
	if t.Executor == "" {
		v.Verdict, v.Message = ReportSuperseded, "this attempt was over before anybody took it"
		return nil, v, nil
	}
	if typ == ActionSucceededType && t.Outcome == AttemptLost && !a.State.Terminal() {
		at.Outcome, at.Result, at.DurationMS = AttemptSucceeded, r.Result, r.DurationMS
		events, err := a.newEvent(ActionSucceededType, at, now)
		return events, v, err
	}
	v.Verdict, v.Message = ReportSuperseded, "this attempt is over: it is "+string(t.Outcome)
	at.Kind, at.Error, at.Message, at.State = r.Kind, cmp.Or(r.Error, r.Message), "reported "+typ, a.State
	if typ == ActionSucceededType {
		at.LateSuccess, at.Result = true, r.Result
	}
	events, err := a.newEvent(ActionEvidenceType, at, now)
	return events, v, err
}
