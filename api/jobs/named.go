package jobs

import (
	"encoding/json"

	"github.com/entropy-fabric/entropy/api/core"
)

// ActorName is the address of a named actor within its tenant.
type ActorName struct {
	Kind string `json:"kind"` // has the form of an ID
	Name string `json:"name"` // any text of 1 to 256 bytes
}

// String returns the address as KIND/NAME.
func (n ActorName) String() string { return n.Kind + "/" + n.Name }

// NamedMessage is a message from outside to a named actor.
type NamedMessage struct {
	Tenant string          `json:"tenant,omitempty"`
	To     ActorName       `json:"to"`
	Body   json.RawMessage `json:"body"`
	Key    string          `json:"key,omitempty"`    // idempotency key, scoped to the sender and the recipient
	Wait   core.Duration   `json:"wait,omitzero"`    // how long to wait for the reply; repeat the call with the same Key to wait longer
	Define *JobSpec        `json:"define,omitempty"` // defines the recipient's kind if it does not exist
}

// NamedReceipt confirms that a [NamedMessage] is stored.
type NamedReceipt struct {
	JobID    core.JobID      `json:"job_id"`
	Number   uint64          `json:"number"`
	Reply    json.RawMessage `json:"reply,omitempty"`    // nil if there is no reply yet
	Rejected string          `json:"rejected,omitempty"` // why the message was rejected, if it was
	Error    json.RawMessage `json:"error,omitempty"`    // see TurnResult
	Obstacle string          `json:"obstacle,omitempty"` // after a wait in vain: what keeps the actor from replying, if anything does
}
