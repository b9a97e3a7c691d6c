package actions

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
)

// This file holds the state changes that callers and timeouts cause. Executor reports are handled in
// action_report.go. Each method returns the resulting events; no events means no change.

// Create returns the events that create the requested action. The argument old is the existing action with the same
// ID, or nil. Create returns no events for a duplicate request, CodeConflict if old has different content, and
// CodeForbidden if the policy rejects the request.
func (q *Asked) Create(old *Action, rule CommandPolicy, principal string, now time.Time) ([]core.Event, error) {
	if old != nil {
		if old.Digest == q.Digest {
			return nil, nil
		}
		return nil, core.Errorf(core.CodeConflict, "action %s was already requested with different content", old.ID).
			WithHint("use a different id or idempotency_key for a different request")
	}
	ask, err := rule.admit(&q.Spec)
	if err != nil {
		return nil, err
	}
	return q.created(ask, principal, "", now)
}

func (q *Asked) created(ask bool, principal string, compensates ActionID, now time.Time) ([]core.Event, error) {
	at := actionAttrs{State: ActionRequested, Request: q.Envelope, Digest: q.Digest, StoredAt: &q.StoredAt, Compensates: compensates, Principal: principal}
	if ask {
		at.State, at.Deadline = ActionAwaiting, q.Spec.extension(q.StoredAt, approvalTTL)
	}
	a := &Action{ID: q.ID, Spec: q.Spec, Target: q.Event.EntityID, CorrelationID: q.Event.CorrelationID, CausationID: q.Event.CausationID,
		IdempotencyKey: q.Event.IdempotencyKey, Tags: q.Event.Tags}
	return a.newEvent(ActionRequestedType, at, now)
}

// extension returns the deadline that lies d after a time, or nil if the requester has chosen a TTL. The events record it,
// so that a change of the defaults does not change stored actions.
func (s *ActionSpec) extension(from time.Time, d time.Duration) *time.Time {
	if s.TTL != 0 {
		return nil
	}
	return new(plain.Stored(from).Add(d))
}

// newEvent builds a single event. Every event of an action carries the request's correlation fields.
func (a *Action) newEvent(typ string, at actionAttrs, now time.Time) ([]core.Event, error) {
	at.ActionID, at.Command, at.Target, at.DryRun = a.ID, a.Spec.Command, a.Target, a.Spec.DryRun
	if at.State == "" {
		to, ok := NextActionState(a.State, typ, "")
		if !ok {
			return nil, fmt.Errorf("action %s: no event %s in state %s", a.ID, typ, a.State)
		}
		at.State = to
	}
	attrs, err := json.Marshal(&at)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", typ, err)
	}
	cause := a.CausationID
	if typ != ActionRequestedType {
		cause = cmp.Or(at.Report, string(a.ID))
	}
	return []core.Event{{ID: core.NewID(), TS: plain.Stored(now), Type: typ, CorrelationID: a.CorrelationID, CausationID: cause, IdempotencyKey: a.IdempotencyKey,
		Source: core.Source{System: plain.System}, Tags: a.Tags, Attrs: attrs, Schema: ActionSchema}}, nil
}

// ActionVerb selects the operation that SetAction performs.
type ActionVerb string

// The operations on an action.
const (
	ActionApprove ActionVerb = "approve" // allow the action to run
	ActionReject  ActionVerb = "reject"  // fail the action with reason rejected
	ActionCancel  ActionVerb = "cancel"  // cancel the action; takes effect once no executor is running it
)

// Set returns the events that apply verb, or none if it was already applied. It returns CodeConflict if the state
// does not allow the verb, and CodeForbidden if the requester tries to approve their own action.
func (a *Action) Set(verb ActionVerb, principal string, op core.Operation, now time.Time) ([]core.Event, error) {
	at := actionAttrs{Principal: principal, Operation: op.ID, Message: plain.Cut(op.Reason)}
	switch verb {
	case ActionCancel:
		return a.cancel(at, now)
	case ActionApprove, ActionReject:
	default:
		return nil, core.Errorf(core.CodeInvalid, "unknown operation %q for an action", plain.Cut(string(verb))).WithHint("use approve, reject or cancel")
	}
	switch {
	case verb == ActionApprove && a.Approver != "" && a.Reason != FailedRejected,
		verb == ActionReject && a.Reason == FailedRejected:
		return nil, nil
	case a.State != ActionAwaiting:
		return nil, core.Errorf(core.CodeConflict, "action %s is %s and is not awaiting approval", a.ID, a.State)
	case verb == ActionReject:
		at.Reason = FailedRejected
		return a.newEvent(ActionFailedType, at, now)
	case principal == a.Principal:
		return nil, core.Errorf(core.CodeForbidden, "%s requested this action and cannot approve it", cmp.Or(principal, "nobody")).
			WithHint("ask another operator or admin to approve it, or use a different token (see entropy token create)")
	case !now.Before(a.Deadline):
		return nil, core.Errorf(core.CodeConflict, "action %s has expired", a.ID).WithHint("request it again")
	}
	at.Deadline = a.Spec.extension(now, DefaultTTL)
	return a.newEvent(ActionApprovedType, at, now)
}

func (a *Action) cancel(at actionAttrs, now time.Time) ([]core.Event, error) {
	switch l := a.Live(); {
	case a.State == ActionCanceled, a.CancelRequested && !a.State.Terminal():
		return nil, nil
	case a.State.Terminal():
		return nil, core.Errorf(core.CodeConflict, "action %s has already ended (state %s)", a.ID, a.State)
	case l != nil && l.Executor != "":
		return a.newEvent(ActionCancelRequestedType, at, now)
	case l != nil:
		at.AttemptID, at.Attempt, at.Outcome = l.ID, l.Number, AttemptUntaken
	}
	return a.newEvent(ActionCanceledType, at, now)
}

// Ready reports whether a new attempt may be offered to the executors now. It considers only the action's own state,
// not rate limits or other actions.
func (a *Action) Ready(now time.Time) bool {
	return (a.State == ActionRequested || a.State == ActionRetrying) && a.Live() == nil && now.Before(a.Deadline) && (a.RetryAt == nil || !now.Before(*a.RetryAt))
}

// Issue is [Action.IssueTo] without a note.
func (a *Action) Issue(attempt AttemptID, now time.Time) ([]core.Event, error) {
	return a.IssueTo(attempt, "", now)
}

// IssueTo returns the events that record an order with a new attempt ID. The optional note names the intended
// executor, as in "for ops-1". IssueTo returns no events if the action is not [Action.Ready].
func (a *Action) IssueTo(attempt AttemptID, note string, now time.Time) ([]core.Event, error) {
	if !a.Ready(now) {
		return nil, nil
	}
	return a.newEvent(ActionIssuedType, actionAttrs{AttemptID: attempt, Attempt: len(a.Attempts) + 1, Message: plain.Cut(note)}, now)
}

// Order returns the order for the live attempt and the envelope that carries it to the executors. The envelope is
// the original request with the order's attrs merged in. Its ID is the attempt ID, so that duplicates can be
// detected. Order reports false unless an attempt is waiting to be accepted.
func (a *Action) Order(now time.Time) (ActionOrder, core.Event, bool) {
	l := a.Live()
	if l == nil || l.Executor != "" || !now.Before(a.Deadline) {
		return ActionOrder{}, core.Event{}, false
	}
	o := ActionOrder{ActionID: a.ID, AttemptID: l.ID, Attempt: l.Number, Command: a.Spec.Command, Args: a.Spec.Args, DryRun: a.Spec.DryRun,
		RemainingMS: a.Deadline.Sub(now).Milliseconds(), TimeoutMS: a.Spec.TimeoutOrDefault().Milliseconds(), HeartbeatMS: a.Spec.Heartbeat * 1000}
	e, err := a.orderEnvelope(&o)
	if err != nil {
		return ActionOrder{}, core.Event{}, false // cannot happen for a validated request
	}
	if e.TS.IsZero() {
		e.TS = plain.Stored(now)
	}
	if e.Source.System == "" {
		e.Source = core.Source{System: plain.System}
	}
	return o, e, true
}

// WakeAt returns the time of the action's next timeout, or zero if there is none. The argument heard is the time
// of the executor's last report.
func (a *Action) WakeAt(heard time.Time) time.Time {
	l := a.Live()
	switch {
	case a.State.Terminal():
		return time.Time{}
	case l == nil || l.Executor == "":
		return a.Deadline
	}
	at := l.AcceptedAt.Add(ActionStartWithin)
	if l.StartedAt != nil {
		at = l.StartedAt.Add(a.Spec.TimeoutOrDefault())
	}
	if beat := a.heartbeatDeadline(l, heard); !beat.IsZero() && beat.Before(at) {
		at = beat
	}
	return at
}

// heartbeatDeadline returns the deadline for the executor's next report, or zero if heartbeats are disabled.
func (a *Action) heartbeatDeadline(l *ActionAttempt, heard time.Time) time.Time {
	if a.Spec.Heartbeat == 0 {
		return time.Time{}
	}
	last := *l.AcceptedAt
	if l.StartedAt != nil {
		last = *l.StartedAt
	}
	if heard.After(last) {
		last = heard
	}
	return last.Add(time.Duration(a.Spec.Heartbeat) * time.Second)
}

// Wake returns the events for a timeout that is due: the TTL has expired, or the executor has missed a deadline.
func (a *Action) Wake(heard, now time.Time) ([]core.Event, error) {
	at := a.WakeAt(heard)
	if at.IsZero() || now.Before(at) {
		return nil, nil
	}
	l := a.Live()
	if l == nil || l.Executor == "" {
		return a.expire(l, now)
	}
	end := attemptEnd{attempt: l, outcome: AttemptLost}
	beat := a.heartbeatDeadline(l, heard)
	switch {
	case !beat.IsZero() && !now.Before(beat):
		end.kind, end.err = KindNoHeartbeat, "no word from "+l.Executor+" for "+strconv.FormatInt(a.Spec.Heartbeat, 10)+" s"
	case l.StartedAt == nil:
		end.kind, end.err = KindNotStarted, l.Executor+" accepted it and did not start it within "+ActionStartWithin.String()
	default:
		end.kind, end.err = KindTimeout, "it took longer than "+a.Spec.TimeoutOrDefault().String()
		if _, sends := sendactor.AddressOf(a.Spec.Command, a.Spec.Args); sends && l.Executor == ownExecutor {
			end.err += ", and its message may be stored; " + sendactor.KeepKey
		}
	}
	return a.end(end, now)
}

func (a *Action) expire(l *ActionAttempt, now time.Time) ([]core.Event, error) {
	at := actionAttrs{Reason: FailedExpired, Message: "nobody took it within " + a.Spec.TTLOrDefault().String()}
	switch {
	case a.State == ActionAwaiting:
		at.Message = "nobody approved it within " + a.Deadline.Sub(a.StoredAt).Round(time.Second).String()
	case len(a.Attempts) > 1 || len(a.Attempts) == 1 && l == nil: // an earlier attempt failed
		at.Reason, at.Message = FailedExhausted, "its TTL ended before another attempt; the last: "+a.Message
		at.Message = plain.Cut(at.Message)
	case a.Waits() != "":
		at.Message = plain.Cut(at.Message + "; it was " + a.Waits())
	}
	if l != nil {
		at.AttemptID, at.Attempt, at.Outcome = l.ID, l.Number, AttemptUntaken
	}
	return a.newEvent(ActionFailedType, at, now)
}

// attemptEnd describes the unsuccessful end of the live attempt.
type attemptEnd struct {
	attempt    *ActionAttempt
	outcome    AttemptOutcome
	kind, err  string
	report     string
	result     json.RawMessage
	durationMS int64
	final      bool
	after      time.Duration // minimum delay before a retry
}

// ownExecutor is the name of the control plane's executor.
const ownExecutor = "fabric"

// end retries, fails or cancels the action after an unsuccessful attempt.
func (a *Action) end(x attemptEnd, now time.Time) ([]core.Event, error) {
	at := actionAttrs{AttemptID: x.attempt.ID, Attempt: x.attempt.Number, Executor: x.attempt.Executor, Report: x.report, Outcome: x.outcome,
		Kind: x.kind, Error: x.err, DurationMS: x.durationMS, Result: x.result}
	n := len(a.Attempts)
	retryAt := plain.Stored(now.Add(max(a.Spec.Retry.delay(n, string(a.ID)), x.after)))
	switch {
	case a.CancelRequested:
		at.Message = plain.Cut("canceled; its last attempt: " + x.err)
		return a.newEvent(ActionCanceledType, at, now)
	case x.final || slices.Contains(a.Spec.Retry.NonRetryable, x.kind) && x.kind != "":
		at.Reason = FailedFinal
	case n >= a.Spec.Retry.Tries():
		at.Reason = FailedExhausted
	case !retryAt.Before(a.Deadline):
		at.Reason, at.Message = FailedExhausted, plain.Cut("its TTL ends before another attempt; the last: "+x.err)
	default:
		at.RetryAt = &retryAt
		return a.newEvent(ActionRetryingType, at, now)
	}
	return a.newEvent(ActionFailedType, at, now)
}
