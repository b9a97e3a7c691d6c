// Package actorlog defines the bookkeeping that the journal stores for an actor.
package actorlog

import (
	"time"

	"github.com/entropy-fabric/entropy/internal/format/turnlog"
)

// ActorRecord is the bookkeeping, apart from the mailbox, that an actor keeps across attempts. A job's record is
// copied on write.
type ActorRecord struct {
	Stateful bool   `json:"stateful,omitempty"` // the actor has loaded or saved state
	Saved    uint64 `json:"saved,omitempty"`    // version of the event that holds the saved state; 0 if none
	Checksum uint32 `json:"checksum,omitempty"` // checksum of the saved state
	Size     int64  `json:"size,omitempty"`     // bytes of the saved state; 0 if 0.4.0 saved it
	Through  uint64 `json:"through,omitempty"`  // number of the last message that the saved state reflects
	Ends     uint64 `json:"ends,omitempty"`     // Mail.Seq of the last notice of a child's end that the saved state reflects

	// WakeAfter is set once the attempt has asked to sleep. The actor wakes when a child ends and the notice of that
	// has a Mail.Seq above this value.
	WakeAfter *uint64 `json:"wake_after,omitempty"`
	Spins     int     `json:"spins,omitempty"`  // sleeps cut short by an already queued message, since the last progress
	Timers    []Timer `json:"timers,omitempty"` // delayed messages, the earliest first

	Began    uint64 `json:"began,omitempty"`    // version of the first start event since the last sleep
	Read     uint64 `json:"read,omitempty"`     // number of the last message that this attempt has confirmed reading
	Replied  uint64 `json:"replied,omitempty"`  // the highest message number that has a reply
	Handling uint64 `json:"handling,omitempty"` // the message being handled, until the attempt asks for more; tracked only after a failure
	Strikes  int    `json:"strikes,omitempty"`  // messages rejected since the last progress; a replay must reproduce it in stored records
	Rejected int    `json:"rejected,omitempty"` // messages that the actor could not handle and that are no longer delivered
	Unread   int    `json:"unread,omitempty"`   // messages not yet received when the actor finished

	LastRejected uint64 `json:"last_rejected,omitempty"` // the number of the newest rejected message

	HeldSince *time.Time `json:"held_since,omitempty"` // when a persistent actor had its last allowed failure; nil once it makes progress
	LastError string     `json:"last_error,omitempty"` // the error of the newest failed turn

	Gaps  Gaps `json:"gaps,omitempty"`  // message numbers that were skipped after restores
	Stale bool `json:"stale,omitempty"` // the attempt started before a restore, or before a message was skipped

	Redefined int       `json:"redefined,omitempty"` // how many new definitions of its kind a named actor has received
	Takeover  *Takeover `json:"takeover,omitempty"`  // the latest change of its owner, or nil

	Claims    uint64 `json:"claims,omitempty"`    // version of the oldest event with an open [ChildClaim]; 0 if there is none
	Children  int    `json:"children,omitempty"`  // children and timers whose requests the saved state does not reflect
	Unclaimed int    `json:"unclaimed,omitempty"` // the subset of Children that the latest attempt has not requested again
	Abandoned int    `json:"abandoned,omitempty"` // children and timers of earlier attempts that a retry never requested again

	Turns *turnlog.Record `json:"turns,omitempty"` // nil unless the actor is named
}

// Timer is a delayed message.
type Timer struct {
	At      time.Time `json:"at"`
	Version uint64    `json:"version"` // version of the event that holds the message body
	Bytes   int64     `json:"bytes"`
	Key     string    `json:"key,omitempty"`  // see MailAttrs
	Name    string    `json:"name,omitempty"` // set if a turn set the timer
}

// ActorAttrs is the payload of actor events, in addition to MailAttrs. The field comments name the events that set
// each field.
type ActorAttrs struct {
	Ends      uint64  `json:"ends,omitempty"`       // state_saved; see ActorRecord for the fields of the same name
	WakeAfter *uint64 `json:"wake_after,omitempty"` // state_saved, children_claimed
	Checksum  uint32  `json:"checksum,omitempty"`   // state_saved
	Size      int64   `json:"size,omitempty"`       // state_saved
	Spare     bool    `json:"spare,omitempty"`      // state_saved: this attempt may still take over the children of earlier attempts

	Takeover *Takeover `json:"takeover,omitempty"` // edited

	Held       bool `json:"held,omitempty"`        // the event replaces the failure of a persistent actor
	Skipped    bool `json:"skipped,omitempty"`     // the owner rejected the event's message
	KeepTimers bool `json:"keep_timers,omitempty"` // failed, canceled: the record keeps its timers, for a retry that resumes

	Claims    []ChildClaim `json:"claims,omitempty"` // children_claimed, which also sets Children and Unclaimed
	Children  int          `json:"children,omitempty"`
	Unclaimed int          `json:"unclaimed,omitempty"`

	Stateful bool    `json:"stateful,omitempty"` // messages_read
	Handling *uint64 `json:"handling,omitempty"` // messages_read, or a skipped message; nil means unchanged
	Unread   int     `json:"unread,omitempty"`   // the job's final event

	Awaited []string `json:"awaited,omitempty"` // failed, canceled: a named actor's children whose ends it has not received
}

// ChildClaim records which child job or delayed message belongs to a request that an actor's attempt made. A later
// attempt that repeats the request gets the same child instead of a new one.
type ChildClaim struct {
	Request string `json:"request,omitempty"` // unique within the attempt; "" removes the claim on a child that was refused
	Work    string `json:"work,omitempty"`    // hash of the requested work
	Name    string `json:"name"`              // identifies the child by key or by ID
	Message uint64 `json:"message,omitempty"` // ActorRecord.Handling at the request
	Last    uint64 `json:"last,omitempty"`    // the last message that the attempt may have received by then
	Free    bool   `json:"free,omitempty"`    // not tied to a request, because the child is from a release without claims

	Timeouts []ReceiveTimeout `json:"timeouts,omitempty"` // receive timeouts since the previous claim or message
}

// ReceiveTimeout records a point in an actor's history at which a receive returned without a message.
type ReceiveTimeout struct {
	After     uint64        `json:"after,omitempty"` // the last message before the timeout
	Ends      *uint64       `json:"ends,omitempty"`  // the last child-end notice before the timeout; nil if the actor requested none
	Waited    time.Duration `json:"waited_ns,omitempty"`
	Childless bool          `json:"childless,omitempty"` // the receive returned because all children had ended
	Count     int           `json:"count"`               // number of consecutive occurrences
	Saved     bool          `json:"saved,omitempty"`     // a save followed, so a retry may resume after this point
}
