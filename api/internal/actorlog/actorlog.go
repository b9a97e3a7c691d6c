// Package actorlog defines the bookkeeping that the journal stores for an actor.
package actorlog

import (
	"time"
)

// ActorRecord is what an actor keeps from one attempt to the next, beside its mailbox.
// A job's copy is replaced, never changed.
type ActorRecord struct {
	Stateful bool   `json:"stateful,omitempty"` // it has loaded or saved a state
	Saved    uint64 `json:"saved,omitempty"`    // version of the event with its saved state; 0: none
	Checksum uint32 `json:"checksum,omitempty"` // of that state
	Through  uint64 `json:"through,omitempty"`  // the last message that the state covers
	Ends     uint64 `json:"ends,omitempty"`     // Mail.Seq of the last child's end that it covers

	// WakeAfter is set once the attempt has asked to sleep. A child's end with a higher Seq wakes it.
	WakeAfter *uint64 `json:"wake_after,omitempty"`
	Spins     int     `json:"spins,omitempty"`  // sleeps since the last progress that a waiting message ended at once
	Timers    []Timer `json:"timers,omitempty"` // delayed messages, the earliest first

	Began    uint64 `json:"began,omitempty"`    // version of the first start since its last sleep
	Read     uint64 `json:"read,omitempty"`     // the last message that this attempt has confirmed
	Replied  uint64 `json:"replied,omitempty"`  // the highest message with a reply
	Handling uint64 `json:"handling,omitempty"` // after a failure: the message that this attempt got last, until it asks for more
	Strikes  int    `json:"strikes,omitempty"`  // messages rejected since the last progress
	Rejected int    `json:"rejected,omitempty"` // messages that it could not handle, and no longer gets
	Unread   int    `json:"unread,omitempty"`   // messages that it had not received when it finished

	LastRejected uint64 `json:"last_rejected,omitempty"` // the number of the newest rejected message

	Gaps  Gaps `json:"gaps,omitempty"`  // message numbers that were skipped after restores
	Stale bool `json:"stale,omitempty"` // the attempt is from before a restore

	Claims    uint64 `json:"claims,omitempty"`    // version of the oldest event with a [ChildClaim] that is still open; 0: none
	Children  int    `json:"children,omitempty"`  // children and timers that the saved state does not cover
	Unclaimed int    `json:"unclaimed,omitempty"` // those of them that the newest attempt has not asked for
	Abandoned int    `json:"abandoned,omitempty"` // those that were still unclaimed when it had caught up
}

// Timer is a delayed message.
type Timer struct {
	At      time.Time `json:"at"`
	Version uint64    `json:"version"` // of the event with its body
	Bytes   int64     `json:"bytes"`
	Key     string    `json:"key,omitempty"` // see MailAttrs
}

// ActorAttrs is what the events of an actor carry beside MailAttrs.
type ActorAttrs struct {
	Ends      uint64  `json:"ends,omitempty"`       // state_saved; see ActorRecord for the fields of the same name
	WakeAfter *uint64 `json:"wake_after,omitempty"` // state_saved, children_claimed
	Checksum  uint32  `json:"checksum,omitempty"`   // state_saved
	Spare     bool    `json:"spare,omitempty"`      // state_saved: the claims of earlier attempts stay open

	Claims    []ChildClaim `json:"claims,omitempty"` // children_claimed, as are the two counts
	Children  int          `json:"children,omitempty"`
	Unclaimed int          `json:"unclaimed,omitempty"`

	Stateful bool    `json:"stateful,omitempty"` // messages_read
	Handling *uint64 `json:"handling,omitempty"` // messages_read, and a rejection for failures; nil: unchanged
	Unread   int     `json:"unread,omitempty"`   // of the job's end
}

// ChildClaim ties one request of an attempt to a child or a delayed message.
type ChildClaim struct {
	Request string `json:"request,omitempty"` // unique within the attempt; "": the child was refused, and is forgotten
	Work    string `json:"work,omitempty"`    // a hash of what was asked for
	Name    string `json:"name"`              // says how the child is found, by its key or its ID
	Message uint64 `json:"message,omitempty"` // ActorRecord.Handling at the request
	Last    uint64 `json:"last,omitempty"`    // the last message that the attempt may have received by then
	Free    bool   `json:"free,omitempty"`    // no request holds it: the child is from a release that made no claims

	Timeouts []ReceiveTimeout `json:"timeouts,omitempty"` // since the previous claim or message
}

// ReceiveTimeout is a place in an actor's history at which it stopped receiving without a message.
type ReceiveTimeout struct {
	After     uint64        `json:"after,omitempty"` // the last message before it
	Ends      *uint64       `json:"ends,omitempty"`  // the last child's end before it; nil if the actor asked for none
	Waited    time.Duration `json:"waited_ns,omitempty"`
	Childless bool          `json:"childless,omitempty"` // it stopped because all children had ended
	Count     int           `json:"count"`               // how often in a row
	Saved     bool          `json:"saved,omitempty"`     // a save followed, so a retry may start behind it
}
