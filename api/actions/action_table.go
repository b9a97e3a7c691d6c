package actions

import "github.com/entropy-fabric/entropy/api/internal/plain"

// The types of an action's events, beside those that executors report. Those of
// the second group leave the state as it is.
const (
	ActionRequestedType = "action.requested"
	ActionApprovedType  = "action.approved"
	ActionRetryingType  = "action.retrying"

	ActionIssuedType          = "action.issued"           // its order was given to the executors of the command
	ActionCancelRequestedType = "action.cancel_requested" // its executor is asked to end it
	ActionEvidenceType        = "action.evidence"         // a report that was judged and not applied
)

// ActionTransition is one row of the table of actions.
type ActionTransition struct {
	From  ActionState // "" before the action exists
	Event string
	To    ActionState
	Note  string
}

// ActionTransitions is the only source of which event may follow which state of an
// action. Every pair that is not in it is refused. docs/reference/states.md is generated
// from it.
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

	// Facts that leave the state as it is.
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

// ActionStates lists every state in the order of an action's life.
var ActionStates = []ActionState{ActionRequested, ActionAwaiting, ActionAccepted, ActionStarted, ActionRetrying, ActionSucceeded, ActionFailed, ActionCanceled}

var actionNext = func() plain.Moves[ActionState] {
	m := make(plain.Moves[ActionState], len(ActionTransitions))
	for _, t := range ActionTransitions {
		m.Add(t.From, t.Event, t.To)
	}
	return m
}()

// NextActionState returns the state that the table gives for event in state from.
// A request has two; want chooses between them and is ignored otherwise. It
// reports false for a pair that is not in the table.
func NextActionState(from ActionState, event string, want ActionState) (ActionState, bool) {
	return actionNext.Next(from, event, want)
}
