package actions

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// ActionService is the part of Service that manages actions.
type ActionService interface {
	// RequestAction requests an action and returns once the request is durable. It is idempotent: a request with the
	// same ID, or the same tenant and idempotency key, returns the existing action as a duplicate. It returns
	// CodeInvalid or CodeTooLarge for a bad request, CodeConflict if the existing action has different content, and
	// CodeForbidden if the command's policy rejects it.
	RequestAction(ctx context.Context, r ActionRequest) (ActionResult, error)
	// Action returns an action and its reported progress, or CodeNotFound.
	Action(ctx context.Context, id ActionID) (ActionInfo, error)
	// Actions lists actions, newest first, in the form of [Action.Summary].
	Actions(ctx context.Context, f ActionFilter) (ActionPage, error)
	// WaitAction blocks until the action ends or max elapses, and returns its current state or CodeNotFound.
	WaitAction(ctx context.Context, id ActionID, max time.Duration) (ActionInfo, error)
	// ExplainAction reports why an action is in its current state and how to unblock it, or returns CodeNotFound.
	ExplainAction(ctx context.Context, id ActionID) (ActionExplanation, error)
	// SetAction approves, rejects or cancels an action. If an executor has already accepted the action, a cancellation
	// takes effect when the executor confirms it or times out.
	//
	// SetAction is idempotent. It returns CodeInvalid, CodeNotFound, CodeConflict if the action has ended
	// or is not awaiting approval, and CodeForbidden if the requester tries to approve it.
	SetAction(ctx context.Context, id ActionID, verb ActionVerb, op core.Operation) (ActionInfo, error)

	// DeadLetters lists dead letters, ordered by ID.
	DeadLetters(ctx context.Context, f DeadLetterFilter) (DeadLetterPage, error)
	// DeadLetter returns a dead letter, or CodeNotFound.
	DeadLetter(ctx context.Context, id string) (*DeadLetter, error)
	// ReplayDeadLetter requests a new action whose causation ID is the failed action. It is idempotent. It returns
	// CodeNotFound, CodeForbidden, CodeConflict if the dead letter was dropped, and CodeInvalid if the message is
	// still malformed.
	ReplayDeadLetter(ctx context.Context, id string, op core.Operation) (ActionResult, error)
	// DropDeadLetter discards a dead letter. It is idempotent. It returns CodeNotFound, or CodeConflict if the dead
	// letter was replayed.
	DropDeadLetter(ctx context.Context, id string, op core.Operation) (*DeadLetter, error)
	// ForceReplay is like ReplayDeadLetter, but does not return CodeConflict
	// if an executor has reported that it did the work.
	ForceReplay(ctx context.Context, id string, op core.Operation) (ActionResult, error)
}

// ActionResult is the outcome of a request.
type ActionResult struct {
	Action    ActionInfo `json:"action"`
	Duplicate bool       `json:"duplicate"` // the action already existed; Action is its current state
}

// ActionInfo is an action with its reported progress.
type ActionInfo struct {
	Action
	Progress *ActionProgress `json:"progress"` // nil if none was reported since the control plane started
}

// ActionFilter selects actions. Zero fields select all.
type ActionFilter struct {
	States  []ActionState `json:"states,omitempty"`
	Command string        `json:"command,omitempty"`
	Tenant  string        `json:"tenant,omitempty"`
	Target  string        `json:"entity_id,omitempty"`
	// CorrelationID selects the actions with this correlation ID, which related actions and events share.
	CorrelationID string `json:"correlation_id,omitempty"`
	Limit         int    `json:"limit,omitempty"`  // 0 means 100, at most MaxBatch
	Cursor        string `json:"cursor,omitempty"` // Next from the previous page
}

// Selects reports whether a matches the filter, ignoring Limit and Cursor.
func (f *ActionFilter) Selects(a *Action) bool {
	return (len(f.States) == 0 || slices.Contains(f.States, a.State)) && (f.Command == "" || f.Command == a.Spec.Command) &&
		(f.Tenant == "" || f.Tenant == a.Tenant) && (f.Target == "" || f.Target == a.Target) &&
		(f.CorrelationID == "" || f.CorrelationID == a.CorrelationID)
}

// ActionPage is one page of a listing.
type ActionPage struct {
	Actions []*Action `json:"actions"`
	Next    string    `json:"next,omitempty"` // "" on the last page
}

// DeadLetterFilter selects dead letters. The zero value selects the open ones.
type DeadLetterFilter struct {
	All     bool   `json:"all,omitempty"` // include replayed and dropped dead letters
	Command string `json:"command,omitempty"`
	Limit   int    `json:"limit,omitempty"`  // 0 means 100, at most MaxBatch
	Cursor  string `json:"cursor,omitempty"` // Next from the previous page
}

// Selects reports whether the filter selects a dead letter.
func (f *DeadLetterFilter) Selects(d *DeadLetter) bool {
	return (f.All || d.State == DeadLetterOpen) && (f.Command == "" || f.Command == d.Command) && d.ID > f.Cursor
}

// DeadLetterPage is one page of a listing.
type DeadLetterPage struct {
	Letters []*DeadLetter `json:"letters"`
	Next    string        `json:"next,omitempty"` // "" on the last page
}
