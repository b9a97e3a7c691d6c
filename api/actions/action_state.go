package actions

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// Action is a recorded request to execute a command once. It is a [core.Document]: its state is built by applying
// its events, which only its actor writes.
//
// Invariant: only the last attempt can be live. Once the state is terminal, only action.evidence events are added; they
// record late reports without changing the outcome.
type Action struct {
	ID      ActionID     `json:"id"`
	Version uint64       `json:"version"`
	State   ActionState  `json:"state"`
	Reason  ActionReason `json:"reason,omitempty"`  // why the action failed
	Message string       `json:"message,omitempty"` // human-readable
	Status  string       `json:"status,omitempty"`  // the result of [Action.Describe]; only responses over HTTP have it

	Spec           ActionSpec        `json:"spec"`
	Request        json.RawMessage   `json:"request,omitempty"` // the request envelope, including unknown fields
	Digest         string            `json:"digest"`            // hash of the request's content
	Target         string            `json:"entity_id,omitempty"`
	Tenant         string            `json:"tenant,omitempty"`
	Tags           map[string]string `json:"tags,omitempty"`
	Priority       int               `json:"priority,omitempty"`
	CorrelationID  string            `json:"correlation_id,omitempty"`
	CausationID    string            `json:"causation_id,omitempty"`
	IdempotencyKey string            `json:"idempotency_key,omitempty"`
	Principal      string            `json:"principal,omitempty"`   // the requester
	Compensates    ActionID          `json:"compensates,omitempty"` // the failed action that this one compensates for

	CreatedAt  time.Time  `json:"created_at"`
	StoredAt   time.Time  `json:"stored_at"` // by the server's clock; the TTL counts from here, or a default one from the approval
	Deadline   time.Time  `json:"deadline"`  // no attempt may be accepted after this time
	StartedAt  *time.Time `json:"started_at"`
	FinishedAt *time.Time `json:"finished_at"`

	Approver        string          `json:"approver,omitempty"` // who approved or rejected it
	Attempts        []ActionAttempt `json:"attempts,omitempty"`
	RetryAt         *time.Time      `json:"retry_at,omitempty"` // earliest time of the next attempt; initially the request's not_before
	CancelRequested bool            `json:"cancel_requested,omitempty"`
	Result          json.RawMessage `json:"result,omitempty"`
}

// ActionAttempt is one attempt to execute an action.
type ActionAttempt struct {
	ID         AttemptID      `json:"attempt_id"`
	Number     int            `json:"attempt"` // starts at 1
	IssuedAt   time.Time      `json:"issued_at"`
	Note       string         `json:"note,omitempty"`     // optional note that names the intended executor
	Executor   string         `json:"executor,omitempty"` // the bound executor; "" until one accepts the attempt
	AcceptedAt *time.Time     `json:"accepted_at"`
	StartedAt  *time.Time     `json:"started_at"`
	EndedAt    *time.Time     `json:"ended_at"` // nil while the attempt is live
	Outcome    AttemptOutcome `json:"outcome,omitempty"`
	Kind       string         `json:"kind,omitempty"` // error category of a failed or lost attempt
	Error      string         `json:"error,omitempty"`
	DurationMS int64          `json:"duration_ms,omitempty"`
	// Report is the ID of the attempt's final report, even if it arrived too late to count. Verdict is the reply,
	// which is sent again for a duplicate.
	Report  string `json:"report,omitempty"`
	Verdict string `json:"verdict,omitempty"`
	Late    bool   `json:"late,omitempty"` // the report arrived after the attempt was abandoned
	// LateSuccess is set if the executor reported success after the action had ended.
	// LateResult is the result in that report, or nil.
	LateSuccess bool             `json:"late_success,omitempty"`
	LateResult  *json.RawMessage `json:"late_result,omitempty"`
}

// AttemptOutcome is how an attempt of an action ended.
type AttemptOutcome string

// The outcomes of attempts.
const (
	AttemptSucceeded  AttemptOutcome = "succeeded"
	AttemptFailed     AttemptOutcome = "failed"
	AttemptCanceled   AttemptOutcome = "canceled"
	AttemptLost       AttemptOutcome = "lost"       // the executor missed a deadline
	AttemptSuperseded AttemptOutcome = "superseded" // an earlier attempt reported a late success
	AttemptUntaken    AttemptOutcome = "untaken"    // the action ended before any executor accepted the attempt
)

// ActionReason is the reason why an action failed.
type ActionReason string

// The reasons why an action can fail.
const (
	FailedExpired   ActionReason = "expired"   // no executor accepted the action within its TTL
	FailedRejected  ActionReason = "rejected"  // a user rejected the action
	FailedFinal     ActionReason = "final"     // the error is not retryable
	FailedExhausted ActionReason = "exhausted" // no attempts remain
)

// The error kinds that the control plane itself detects.
const (
	KindTimeout     = "timeout"      // the attempt exceeded timeout_sec
	KindNoHeartbeat = "no_heartbeat" // no report arrived within heartbeat_sec
	KindNotStarted  = "not_started"  // accepted, and not started within ActionStartWithin
)

// ActionStartWithin is the time within which an executor must report that it has started an accepted attempt.
const ActionStartWithin = 30 * time.Second

// ActionSchema is the current schema version of action events.
const ActionSchema = 1

// actionAttrs is the payload of action events.
type actionAttrs struct {
	ActionID ActionID    `json:"action_id"`
	Command  string      `json:"command"`
	Target   string      `json:"target,omitempty"` // the entity that the request names
	State    ActionState `json:"state"`            // state after the event
	DryRun   bool        `json:"dry_run,omitempty"`

	Request     json.RawMessage `json:"request,omitempty"`
	Digest      string          `json:"digest,omitempty"`
	StoredAt    *time.Time      `json:"stored_at,omitempty"`
	Compensates ActionID        `json:"compensates,omitempty"`
	Deadline    *time.Time      `json:"deadline,omitempty"` // replaces the end of the TTL, unless that is later

	AttemptID  AttemptID       `json:"attempt_id,omitempty"`
	Attempt    int             `json:"attempt,omitempty"`
	Executor   string          `json:"executor,omitempty"`
	Report     string          `json:"report,omitempty"`
	Outcome    AttemptOutcome  `json:"outcome,omitempty"`
	Reason     ActionReason    `json:"reason,omitempty"`
	Kind       string          `json:"kind,omitempty"`
	Error      string          `json:"error,omitempty"`
	DurationMS int64           `json:"duration_ms,omitempty"`
	Result     json.RawMessage `json:"result,omitempty"`
	RetryAt    *time.Time      `json:"retry_at,omitempty"`
	Late       bool            `json:"late,omitempty"`

	LateSuccess bool `json:"late_success,omitempty"` // evidence events only

	Message   string `json:"message,omitempty"`
	Principal string `json:"principal,omitempty"`
	Operation string `json:"operation_id,omitempty"`
}

// Live returns the attempt in progress, or nil.
func (a *Action) Live() *ActionAttempt {
	if n := len(a.Attempts); n > 0 && a.Attempts[n-1].EndedAt == nil {
		return &a.Attempts[n-1]
	}
	return nil
}

// Waits returns the note of the order that is waiting to be accepted, such as "for ops-1". It returns "" if there
// is no such order or it has no note.
func (a *Action) Waits() string {
	if l := a.Live(); l != nil && l.Executor == "" {
		return l.Note
	}
	return ""
}

// Delayed reports whether the action is waiting for its not_before time. A delayed action does not block others.
func (a *Action) Delayed(now time.Time) bool {
	return len(a.Attempts) == 0 && a.RetryAt != nil && a.RetryAt.After(now)
}

// attempt returns an attempt by its ID, or nil.
func (a *Action) attempt(id AttemptID) *ActionAttempt {
	for i := range a.Attempts {
		if a.Attempts[i].ID == id {
			return &a.Attempts[i]
		}
	}
	return nil
}

// Entity implements [core.Document].
func (a *Action) Entity() (id string, version uint64) {
	return core.Entity(KindAction, string(a.ID)), a.Version
}

// Next returns a copy of a with events applied. The receiver may be nil for a new action.
func (a *Action) Next(events []core.Event) (*Action, error) {
	return plain.Applied(a, events...)
}

// Apply applies e to the action. On error, the action is unchanged.
func (a *Action) Apply(e core.Event) error {
	var at actionAttrs
	if err := json.Unmarshal(e.Attrs, &at); err != nil {
		return fmt.Errorf("decode %s: %w", e.Type, err)
	}
	to, ok := NextActionState(a.State, e.Type, at.State)
	if !ok || to != at.State {
		return fmt.Errorf("action %s: event %s to %s does not follow state %s", a.ID, e.Type, at.State, cmp.Or(string(a.State), "none"))
	}
	n := *a
	n.Attempts = slices.Clone(a.Attempts)
	if err := n.applyEvent(&e, &at); err != nil {
		return fmt.Errorf("action %s: event %s: %w", at.ActionID, e.Type, err)
	}
	n.Version, n.State = a.Version+1, to
	if to.Terminal() && n.FinishedAt == nil {
		n.FinishedAt, n.RetryAt = new(e.TS), nil
	}
	*a = n
	return nil
}

func (a *Action) applyEvent(e *core.Event, at *actionAttrs) error {
	switch e.Type {
	case ActionRequestedType:
		return a.applyRequest(e, at)
	case ActionApprovedType:
		if a.Approver = at.Principal; at.Deadline != nil {
			a.Deadline = a.deadline(at.Deadline)
		}
		return nil
	case ActionIssuedType:
		if a.Live() != nil || at.AttemptID == "" || at.Attempt != len(a.Attempts)+1 {
			return fmt.Errorf("attempt %d, %q, cannot be issued", at.Attempt, at.AttemptID)
		}
		a.Attempts = append(a.Attempts, ActionAttempt{ID: at.AttemptID, Number: at.Attempt, IssuedAt: e.TS, Note: at.Message})
		a.RetryAt = nil
		return nil
	case ActionCancelRequestedType:
		a.CancelRequested, a.Message = true, at.Message
		return nil
	case ActionAcceptedType, ActionStartedType:
		return a.applyStart(e, at)
	}
	return a.applyEnd(e, at)
}

// applyRequest initializes the action from its request event.
func (a *Action) applyRequest(e *core.Event, at *actionAttrs) error {
	if at.StoredAt == nil {
		return fmt.Errorf("it does not say when it was stored")
	}
	q, err := (&ActionRequest{Envelope: at.Request, StoredAt: *at.StoredAt}).decode(e.TS)
	if err != nil {
		return err
	}
	*a = Action{ID: at.ActionID, Spec: q.Spec, Request: q.Envelope, Digest: at.Digest, Target: q.Event.EntityID, Tenant: q.Event.Tags["tenant"],
		Tags: q.Event.Tags, Priority: q.Priority, CorrelationID: q.Event.CorrelationID, CausationID: q.Event.CausationID,
		IdempotencyKey: q.Event.IdempotencyKey, Principal: at.Principal, Compensates: at.Compensates,
		CreatedAt: e.TS, StoredAt: q.StoredAt}
	if start := q.Spec.NotBefore; start != nil && start.After(q.StoredAt) {
		a.RetryAt = new(plain.Stored(*start))
	}
	a.Deadline = a.deadline(at.Deadline)
	return nil
}

// deadline returns the end of the TTL of an action that has no attempt yet, or an extension if that is later.
func (a *Action) deadline(extension *time.Time) time.Time {
	end := cmp.Or(a.RetryAt, &a.StoredAt).Add(a.Spec.TTLOrDefault())
	if extension != nil && extension.After(end) {
		return *extension
	}
	return end
}

func (a *Action) applyStart(e *core.Event, at *actionAttrs) error {
	l := a.Live()
	if l == nil || l.ID != at.AttemptID || at.Executor == "" {
		return fmt.Errorf("attempt %q of %q is not live", at.AttemptID, at.Executor)
	}
	if e.Type == ActionAcceptedType {
		if l.Executor != "" {
			return fmt.Errorf("attempt %s is bound to %s", l.ID, l.Executor)
		}
		l.Executor, l.AcceptedAt = at.Executor, new(e.TS)
		return nil
	}
	if l.Executor != at.Executor {
		return fmt.Errorf("attempt %s is bound to %q, not to %s", l.ID, l.Executor, at.Executor)
	}
	l.StartedAt = new(e.TS)
	if a.StartedAt == nil {
		a.StartedAt = l.StartedAt
	}
	return nil
}

// applyEnd applies an event that ends an attempt or the action, or one that only records a late report
// (action.evidence).
func (a *Action) applyEnd(e *core.Event, at *actionAttrs) error {
	t := a.attempt(at.AttemptID)
	if at.AttemptID != "" && t == nil {
		return fmt.Errorf("there is no attempt %q", at.AttemptID)
	}
	live := a.Live()
	switch {
	case e.Type == ActionEvidenceType:
		if t == nil || t.EndedAt == nil || t.Report != "" {
			return fmt.Errorf("evidence of attempt %q is not wanted", at.AttemptID)
		}
		t.Report, t.Verdict, t.Late = at.Report, ReportSuperseded, true
		if t.LateSuccess = at.LateSuccess; len(at.Result) > 0 && string(at.Result) != "null" {
			t.LateResult = new(at.Result)
		}
		t.Kind, t.Error = cmp.Or(at.Kind, t.Kind), cmp.Or(at.Error, t.Error)
		return nil
	case t != nil && at.Late:
		if e.Type != ActionSucceededType || t.Outcome != AttemptLost || t.Report != "" {
			return fmt.Errorf("attempt %s cannot succeed late", t.ID)
		}
	case t != live:
		return fmt.Errorf("attempt %q is not the live one", at.AttemptID)
	}
	if t != nil {
		t.EndedAt, t.Outcome, t.Kind, t.Error, t.Late = new(e.TS), at.Outcome, at.Kind, at.Error, at.Late
		t.Report, t.DurationMS = at.Report, at.DurationMS
		if at.Report != "" {
			t.Verdict = ReportAccepted
		}
	}
	if live != nil && live != t {
		live.EndedAt, live.Outcome = new(e.TS), AttemptSuperseded
	}
	a.Reason, a.Message, a.RetryAt, a.Result = at.Reason, cmp.Or(at.Message, at.Error), at.RetryAt, at.Result
	if at.Reason == FailedRejected {
		a.Approver = at.Principal
	}
	return nil
}

// Summary returns the action as a listing shows it: without its envelope, its args
// and its result, and with only its last attempt.
func (a *Action) Summary() *Action {
	s := *a
	s.Request, s.Result, s.Spec.Args, s.Spec.OnFailure = nil, nil, nil, nil
	if n := len(s.Attempts); n > 0 {
		s.Attempts = []ActionAttempt{s.Attempts[n-1]}
		s.Attempts[0].LateResult = nil
	}
	return &s
}

// Describe returns the action's state and what qualifies it, as in "failed (expired), dry run".
func (a *Action) Describe() string {
	s := string(a.State)
	if a.Reason != "" {
		s += " (" + string(a.Reason) + ")"
	}
	if a.Spec.DryRun {
		s += ", dry run"
	}
	if a.CancelRequested && !a.State.Terminal() {
		s += ", cancel requested"
	}
	return s
}
