package actions

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// KindAction is the entity kind of an [Action].
const KindAction = "action"

// ActionID identifies an action. It is the ID of the request event or, if that has none, is derived from the tenant
// and the idempotency key; see [NewActionID].
type ActionID string

// AttemptID identifies one attempt of an action. The executor's reports carry it as a fencing token, so that a report
// on an earlier attempt is not mistaken for one on the current attempt.
type AttemptID string

// ActionState is the lifecycle state of an action.
type ActionState string

// The states of an action. The last three are terminal.
const (
	ActionRequested ActionState = "requested"         // recorded and waiting for an executor
	ActionAwaiting  ActionState = "awaiting_approval" // waiting for a user's approval
	ActionAccepted  ActionState = "accepted"          // an executor has accepted the action
	ActionStarted   ActionState = "started"           // the executor is running the action
	ActionRetrying  ActionState = "retrying"          // an attempt failed, another follows after the backoff
	ActionSucceeded ActionState = "succeeded"
	ActionFailed    ActionState = "failed"
	ActionCanceled  ActionState = "canceled"
)

// Terminal reports whether s is a final state.
func (s ActionState) Terminal() bool {
	return s == ActionSucceeded || s == ActionFailed || s == ActionCanceled
}

// Limits of actions.
const (
	MaxActionSize   = 256 << 10 // bytes of a request's envelope, and of a result
	MaxCommandName  = 64        // bytes
	DefaultTTL      = 10 * time.Minute
	approvalTTL     = 24 * time.Hour // how long an action without a TTL waits for its approval
	MaxTTL          = 30 * 24 * time.Hour
	DefaultActions  = 1 // default number of attempts
	MaxActionTries  = 100
	MaxCompensation = 1                    // nesting depth: an on_failure action cannot have its own on_failure
	MaxActionDelay  = 366 * 24 * time.Hour // how far in the future not_before may be
)

// ActionSpec describes the work of an action. It is the attrs of the "action.requested" envelope, which also
// preserves any unknown fields.
type ActionSpec struct {
	Command   string          `json:"command"`                 // selects the executors; see [ValidateCommand]
	Args      json.RawMessage `json:"args,omitempty"`          // JSON object passed to the executor
	TTL       int64           `json:"ttl_sec,omitempty"`       // seconds within which the action must start; 0 means 600, after up to a day for an approval
	Timeout   int64           `json:"timeout_sec,omitempty"`   // seconds from start to end of an attempt; 0 means the TTL
	Heartbeat int64           `json:"heartbeat_sec,omitempty"` // maximum seconds between the executor's reports; 0 disables heartbeats
	Retry     ActionRetry     `json:"retry,omitzero"`
	DryRun    bool            `json:"dry_run,omitempty"`    // the executor only reports what it would do
	Approval  bool            `json:"approval,omitempty"`   // require approval even if the policy does not
	OnFailure *ActionSpec     `json:"on_failure,omitempty"` // compensating action, requested if this one fails
	NotBefore *time.Time      `json:"not_before,omitempty"` // earliest start, from which the TTL counts; nil means now
}

// ActionRetry is the retry policy of an action. The zero value allows one attempt.
type ActionRetry struct {
	Max          int           `json:"max,omitempty"`           // total number of attempts; 0 means 1
	Initial      core.Duration `json:"initial,omitzero"`        // first backoff, doubled for each retry; 0 means 1 s
	Cap          core.Duration `json:"cap,omitzero"`            // maximum backoff; 0 means 5 min
	NonRetryable []string      `json:"non_retryable,omitempty"` // error kinds that fail the action without a retry
}

// NewActionID returns the ID of the action that e requests (H-6): the event's ID if set, otherwise a hash of the
// tenant and the idempotency key. It returns CodeInvalid if e has neither an ID nor a key.
func NewActionID(e *core.Event) (ActionID, error) {
	if e.ID != "" {
		if err := core.ValidateID("event id", e.ID); err != nil {
			return "", err
		}
		return ActionID(e.ID), nil
	}
	if e.IdempotencyKey == "" {
		return "", core.Errorf(core.CodeInvalid, "the request has neither an id nor an idempotency_key").
			WithHint("set idempotency_key to a value that identifies this request, such as act:restart:job:abc123:1691685720")
	}
	h := sha256.Sum256([]byte(e.Tags["tenant"] + "\x00" + e.IdempotencyKey))
	return ActionID("act-" + hex.EncodeToString(h[:16])), nil
}

// ValidateCommand checks that s is a valid command name: 1 to 64 letters, digits, '_' and '-'. Other characters
// are rejected because the name becomes part of a NATS subject.
func ValidateCommand(s string) error {
	if s == "" {
		return core.Errorf(core.CodeInvalid, "the command is missing").WithHint("set attrs.command, for example to restart_job")
	}
	if len(s) > MaxCommandName {
		return core.Errorf(core.CodeInvalid, "the command is %d bytes long, at most %d are allowed", len(s), MaxCommandName)
	}
	for i := 0; i < len(s); i++ {
		if c := s[i]; c != '_' && (c == '.' || !plain.IDByte(c, false)) {
			return core.Errorf(core.CodeInvalid, "the command name %q may contain only letters, digits, '_' and '-'", plain.Cut(s))
		}
	}
	return nil
}

// ActionOrder offers one attempt of an action to the executors of its command. It is the attrs of an
// "action.requested" envelope published on "actions.requested.<command>". The envelope's entity_id, tags and
// idempotency_key are copied from the request.
type ActionOrder struct {
	ActionID    ActionID        `json:"action_id"`
	AttemptID   AttemptID       `json:"attempt_id"`
	Attempt     int             `json:"attempt"` // starts at 1
	Command     string          `json:"command"`
	Args        json.RawMessage `json:"args,omitempty"`
	DryRun      bool            `json:"dry_run,omitempty"`
	RemainingMS int64           `json:"remaining_ms"`           // TTL left when the order was issued; the attempt must start within it
	TimeoutMS   int64           `json:"timeout_ms"`             // maximum run time of the attempt
	HeartbeatMS int64           `json:"heartbeat_ms,omitempty"` // maximum time between reports; 0 disables heartbeats
}

// ActionReport is an executor's report on an attempt. It is the attrs of an envelope with one of the event types
// below, published on "actions.progress.<executor>" or, if it ends the attempt, on "actions.result.<executor>".
// The envelope's ID identifies the report.
type ActionReport struct {
	ActionID  ActionID  `json:"action_id"`
	AttemptID AttemptID `json:"attempt_id"`
	Executor  string    `json:"executor"` // must match the executor in the NATS subject

	Percent    *float64        `json:"percent,omitempty"` // action.progress only
	Message    string          `json:"message,omitempty"`
	Output     string          `json:"output,omitempty"`  // action.progress: the output since the last report, or its tail
	Written    int64           `json:"written,omitempty"` // action.progress: total output bytes, including Output; 0 if none were dropped
	Result     json.RawMessage `json:"result,omitempty"`  // the result for action.succeeded, or a partial result for action.failed
	DurationMS int64           `json:"duration_ms,omitempty"`
	Error      string          `json:"error,omitempty"`          // action.failed only
	Kind       string          `json:"kind,omitempty"`           // action.failed: the error category, such as timeout
	Final      bool            `json:"final,omitempty"`          // action.failed: do not retry
	RetryAfter int64           `json:"retry_after_ms,omitempty"` // action.failed: minimum delay before a retry
}

// The types of the events that executors report.
const (
	ActionAcceptedType  = "action.accepted"  // claims the attempt; the executor may proceed if the verdict is accepted
	ActionStartedType   = "action.started"   // the executor has started the work
	ActionProgressType  = "action.progress"  // heartbeat and progress; never journaled
	ActionSucceededType = "action.succeeded" // ends the attempt
	ActionFailedType    = "action.failed"    // ends the attempt
	ActionCanceledType  = "action.canceled"  // ends the attempt after a cancel request
)

// ActionVerdict is the control plane's reply to a report. It is published on "actions.verdict.<executor>" once the
// report is durable. Until then, the executor keeps the report and resends it.
type ActionVerdict struct {
	Report    string    `json:"report"` // ID of the report's envelope
	ActionID  ActionID  `json:"action_id"`
	AttemptID AttemptID `json:"attempt_id"`
	Verdict   string    `json:"verdict"` // one of the verdicts below
	Cancel    bool      `json:"cancel,omitempty"`
	Message   string    `json:"message,omitempty"` // why the report was not accepted
}

// The verdicts on a report.
const (
	ReportAccepted   = "accepted"   // recorded: the executor may continue and discard the report
	ReportSuperseded = "superseded" // the action ended or moved to another attempt or executor: stop and discard the report
	ReportRefused    = "refused"    // malformed or from the wrong executor: discard the report
)
