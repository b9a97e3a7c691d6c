package actions

import "github.com/entropy-fabric/entropy/api/internal/plain"

// The action event types that the control plane produces itself, without an executor's report. The second group does
// not change the state.
const (
	ActionRequestedType = "action.requested"
	ActionApprovedType  = "action.approved"
	ActionRetryingType  = "action.retrying"

	ActionIssuedType          = "action.issued"           // an order was sent to the command's executors
	ActionCancelRequestedType = "action.cancel_requested" // the executor is asked to cancel the action
	ActionEvidenceType        = "action.evidence"         // a late report was recorded but not applied
)

// ActionTransition is one row of [ActionTransitions].
type ActionTransition struct {
	From  ActionState // "" before the action exists
	Event string
	To    ActionState
	Note  string
}

// ActionTransitions defines the state machine of an action. Any pair of state and event that it does not list is
// rejected. api/jobs/TRANSITIONS.md and docs/reference/states.md are generated from it.
var ActionTransitions = []ActionTransition{
	{"", ActionRequestedType, ActionRequested, ""},
	{"", ActionRequestedType, ActionAwaiting, "the request or its command's policy requires approval"},
	{ActionAwaiting, ActionApprovedType, ActionRequested, "the approver must not be the requester"},
	{ActionRequested, ActionAcceptedType, ActionAccepted, "the first executor to accept the order is bound"},
	{ActionRetrying, ActionAcceptedType, ActionAccepted, "of the next attempt"},
	{ActionAccepted, ActionStartedType, ActionStarted, ""},
	{ActionAccepted, ActionRetryingType, ActionRetrying, "it failed, or was not started in time"},
	{ActionStarted, ActionRetryingType, ActionRetrying, "it failed or its heartbeats stopped, and attempts remain"},

	{ActionAccepted, ActionSucceededType, ActionSucceeded, "the start report has not arrived yet"},
	{ActionStarted, ActionSucceededType, ActionSucceeded, ""},
	{ActionRetrying, ActionSucceededType, ActionSucceeded, "an abandoned attempt succeeded late"},

	{ActionAwaiting, ActionFailedType, ActionFailed, "rejected, or expired"},
	{ActionRequested, ActionFailedType, ActionFailed, "expired: no executor accepted it within its TTL"},
	{ActionRetrying, ActionFailedType, ActionFailed, "expired"},
	{ActionAccepted, ActionFailedType, ActionFailed, ""},
	{ActionStarted, ActionFailedType, ActionFailed, ""},

	{ActionAwaiting, ActionCanceledType, ActionCanceled, ""},
	{ActionRequested, ActionCanceledType, ActionCanceled, "no executor has it"},
	{ActionRetrying, ActionCanceledType, ActionCanceled, "no executor has it"},
	{ActionAccepted, ActionCanceledType, ActionCanceled, "its executor confirmed, or it timed out"},
	{ActionStarted, ActionCanceledType, ActionCanceled, "its executor confirmed, or it timed out"},

	// Events that do not change the state.
	{ActionRequested, ActionIssuedType, ActionRequested, "attempt += 1, fresh attempt id"},
	{ActionRetrying, ActionIssuedType, ActionRetrying, "the backoff is over; attempt += 1"},
	{ActionAccepted, ActionCancelRequestedType, ActionAccepted, ""},
	{ActionStarted, ActionCancelRequestedType, ActionStarted, ""},
	{ActionAccepted, ActionEvidenceType, ActionAccepted, "an abandoned attempt reported a failure"},
	{ActionStarted, ActionEvidenceType, ActionStarted, ""},
	{ActionRetrying, ActionEvidenceType, ActionRetrying, ""},
	{ActionSucceeded, ActionEvidenceType, ActionSucceeded, ""},
	{ActionFailed, ActionEvidenceType, ActionFailed, "a result arrived after the end"},
	{ActionCanceled, ActionEvidenceType, ActionCanceled, ""},
}

// ActionEventTypes lists every event type of an action, in the order of the table.
var ActionEventTypes = []string{
	ActionRequestedType, ActionApprovedType, ActionIssuedType, ActionAcceptedType, ActionStartedType, ActionRetryingType,
	ActionSucceededType, ActionFailedType, ActionCanceledType, ActionCancelRequestedType, ActionEvidenceType,
}

// ActionStates lists every state in lifecycle order.
var ActionStates = []ActionState{ActionRequested, ActionAwaiting, ActionAccepted, ActionStarted, ActionRetrying, ActionSucceeded, ActionFailed, ActionCanceled}

var actionNext = func() plain.Moves[ActionState] {
	m := make(plain.Moves[ActionState], len(ActionTransitions))
	for _, t := range ActionTransitions {
		m.Add(t.From, t.Event, t.To)
	}
	return m
}()

// NextActionState returns the state that follows event in state from, or false if [ActionTransitions] has no such
// row. The request event has two possible next states; want chooses between them and is otherwise ignored.
func NextActionState(from ActionState, event string, want ActionState) (ActionState, bool) {
	return actionNext.Next(from, event, want)
}
