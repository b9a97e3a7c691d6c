// Package turnlog defines what the journal stores for a named actor, beyond its mailbox.
//
// Bodies are in the job's events. The job's record holds only their sizes and the versions of those events.
package turnlog

import (
	"encoding/json"
	"time"
)

// Record is the bookkeeping of a named actor. It is copied on write.
type Record struct {
	Inbox      uint64   `json:"inbox,omitempty"` // the waiting messages are in the events from this version on; 0 if none waits
	StateBytes int64    `json:"state_bytes,omitempty"`
	Fired      []Timer  `json:"fired,omitempty"`    // timers whose messages are waiting; a message without its timer is void
	Outbox     []Effect `json:"outbox,omitempty"`   // effects that are not delivered yet, oldest first and without payloads
	Children   []string `json:"children,omitempty"` // children whose ends are not in the mailbox yet
	Rejected   []uint64 `json:"rejected,omitempty"` // versions of the events that hold the latest rejected messages

	Progressed bool            `json:"progressed,omitempty"` // the latest attempt has committed a turn
	Singly     uint64          `json:"singly,omitempty"`     // messages up to this number get a loan each, because of a crash
	Result     json.RawMessage `json:"result,omitempty"`     // set if the latest turn finished the actor
}

// Attrs is the payload of a named actor's events.
type Attrs struct {
	Origin    *Origin    `json:"origin,omitempty"`    // message_received, unless the message came from outside
	Commit    *Commit    `json:"commit,omitempty"`    // turns_committed
	Error     string     `json:"error,omitempty"`     // retrying: why the turn failed
	Delivered []EffectID `json:"delivered,omitempty"` // effects_delivered
}

// Origin is the source of a message.
type Origin struct {
	Kind     string `json:"kind,omitempty"` // with Name, the actor whose turn sent it
	Name     string `json:"name,omitempty"`
	Timer    string `json:"timer,omitempty"`
	Child    string `json:"child,omitempty"`    // the body describes the end of this child
	Returned bool   `json:"returned,omitempty"` // the body describes a returned send
}

// Commit is the outcome of consecutive turns. The event's mail attributes hold the new position and any new state.
type Commit struct {
	Inbox   uint64          `json:"inbox,omitempty"` // see Record
	Freed   int64           `json:"freed,omitempty"` // total size of the messages
	Replies []Reply         `json:"replies,omitempty"`
	Timers  []Timer         `json:"timers,omitempty"` // at most one for each name
	Effects []Effect        `json:"effects,omitempty"`
	Result  json.RawMessage `json:"result,omitempty"` // see Record
	Error   string          `json:"error,omitempty"`  // why the next turn failed, in a commit of an attempt
	Kept    []Message       `json:"kept,omitempty"`   // only after a cancel: the messages for a job that brings the actor back
}

// Message is a message that passes from a canceled job to the next job of its actor.
type Message struct {
	Origin Origin          `json:"origin"`
	From   string          `json:"from,omitempty"`
	Body   json.RawMessage `json:"body"`
}

// Inheritance is what a job that brings back a canceled actor gets besides the state.
type Inheritance struct {
	Timers   []Timer // as in a Commit
	Messages []Message
}

// Reply is the answer to one message.
type Reply struct {
	Number   uint64          `json:"number"`
	Body     json.RawMessage `json:"body,omitempty"` // nil means null; of a rejection, its code and details
	Rejected string          `json:"rejected,omitempty"`
	Failed   bool            `json:"failed,omitempty"`  // Rejected is the error of the turn, and the message's key is free again
	Version  uint64          `json:"version,omitempty"` // of the event that holds a rejected message
}

// Timer is a named timer. In a [Commit], a timer with zero Bytes is canceled.
type Timer struct {
	Name  string          `json:"name"`
	Bytes int64           `json:"bytes,omitempty"`
	At    time.Time       `json:"at,omitzero"`    // only in a Commit
	Body  json.RawMessage `json:"body,omitempty"` // likewise

	Version uint64 `json:"version,omitempty"` // only in a Record: the commit that set it
	Number  uint64 `json:"number,omitempty"`  // likewise: its message
}

// EffectID locates an effect among the job's events.
type EffectID struct {
	Version uint64 `json:"version"`
	Index   int    `json:"index,omitempty"` // in Commit.Effects
}

// Effect is an entry of the outbox: messages for one actor, or the start or cancellation of one child.
type Effect struct {
	ID      EffectID        `json:"id"`
	To      string          `json:"to,omitempty"`    // the recipient as KIND/NAME; "" for a child
	Start   string          `json:"start,omitempty"` // the child that it starts
	Bytes   int64           `json:"bytes"`
	Payload json.RawMessage `json:"payload,omitempty"`
}
