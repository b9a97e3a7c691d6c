package jobs

import (
	"encoding/json"

	"github.com/entropy-fabric/entropy/api/core"
)

// TurnBatch holds the next messages for a runner that serves one actor.
type TurnBatch struct {
	Actor    ActorName       `json:"actor,omitzero"`     // set only in response to an empty commit
	Tenant   string          `json:"tenant,omitempty"`   // likewise
	State    json.RawMessage `json:"state,omitempty"`    // likewise; nil for a new actor
	Messages []TurnMessage   `json:"messages,omitempty"` // if there are none, the runner must exit
}

// TurnMessage is the input of one turn. At most one of Timer, Ended and Returned is set.
type TurnMessage struct {
	Number   uint64          `json:"number"`
	ID       string          `json:"id"`             // unique to this message, and the same each time that its turn runs
	Body     json.RawMessage `json:"body,omitempty"` // nil with Ended or Returned
	From     ActorName       `json:"from,omitzero"`  // zero unless a turn sent the message
	Timer    string          `json:"timer,omitempty"`
	Ended    *ChildEnd       `json:"ended,omitempty"`
	Returned *ReturnedSend   `json:"returned,omitempty"`
}

// ChildEnd reports the end of a job or an action that a turn started. One that was refused counts as failed.
type ChildEnd struct {
	ID      core.JobID      `json:"id"`
	State   State           `json:"state"`
	Message string          `json:"message,omitempty"` // why it failed or was refused
	Result  json.RawMessage `json:"result,omitempty"`  // what its handler, function or executor returned
	Error   json.RawMessage `json:"error,omitempty"`   // as in TurnResult, if it has failed with a code
}

// ReturnedSend is a message that could not be delivered, or that its recipient rejected.
type ReturnedSend struct {
	To     ActorName       `json:"to"`
	Body   json.RawMessage `json:"body"`
	Reason string          `json:"reason"`
	Error  json.RawMessage `json:"error,omitempty"` // see TurnResult
}

// TurnCommit holds the turns for the first messages of a [Loan] or a [TurnBatch], and the state after them.
type TurnCommit struct {
	Turns []TurnResult    `json:"turns,omitempty"`
	State json.RawMessage `json:"state,omitempty"` // at most MaxMailBody bytes; nil means unchanged
	// Error describes why the next turn failed. If a caller is waiting for that message, it gets the error, and the actor
	// goes on. Otherwise the turn is retried after a backoff.
	Error string `json:"error,omitempty"`
	// RetryAfter, if set, retries the failed turn even if a caller is waiting. Unless it is 0, it replaces the backoff.
	RetryAfter *core.Duration `json:"retry_after,omitempty"`
}

// TurnResult is the outcome of one turn, apart from the state.
type TurnResult struct {
	Number  uint64          `json:"number"`
	Reply   json.RawMessage `json:"reply,omitempty"`  // nil means null
	Reject  string          `json:"reject,omitempty"` // why the message is rejected; the turn then has no other outcome
	Error   json.RawMessage `json:"error,omitempty"`  // with Reject: an object with the program's code, message and details
	Effects []TurnEffect    `json:"effects,omitempty"`
	// Finish, if set, is the actor's result. Its state and timers are deleted. Only the last turn of a commit may finish.
	Finish json.RawMessage `json:"finish,omitempty"`
}

// TurnEffect is a send, a timer, or the start or cancellation of a child. Exactly one of To, Timer, Start and Cancel is set.
type TurnEffect struct {
	To     ActorName  `json:"to,omitzero"`      // sends Body
	Timer  string     `json:"timer,omitempty"`  // replaces this timer with one that sends Body after Delay; a nil Body cancels it
	Start  core.JobID `json:"start,omitempty"`  // starts Spec or Action under this newly generated ID
	Cancel core.JobID `json:"cancel,omitempty"` // cancels this child

	Body   json.RawMessage `json:"body,omitempty"`
	Delay  core.Duration   `json:"delay,omitzero"`
	Spec   *JobSpec        `json:"spec,omitempty"` // with To, see NamedMessage.Define
	Action *TurnAction     `json:"action,omitempty"`
}

// TurnAction is an action that a turn requests, with the rights of its kind's owner. It ends like a child job.
type TurnAction struct {
	EntityID string          `json:"entity_id,omitempty"`
	Attrs    json.RawMessage `json:"attrs"` // as in any request for an action
}
