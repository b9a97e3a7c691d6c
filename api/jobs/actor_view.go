package jobs

import (
	"encoding/json"
	"time"
)

// ActorView shows an actor's content. Each list has at most 10 entries; Job.Actor counts all timers and rejections.
type ActorView struct {
	State     json.RawMessage `json:"state,omitempty"`      // nil if none is saved
	Waiting   int             `json:"waiting"`              // number of messages that a new attempt would receive
	Messages  []MessageView   `json:"messages,omitempty"`   // the first of those
	Timers    []MessageView   `json:"timers,omitempty"`     // the earliest first
	Rejected  []MessageView   `json:"rejected,omitempty"`   // the newest first
	LastError string          `json:"last_error,omitempty"` // why the newest failed turn or attempt failed
	Suspect   uint64          `json:"suspect,omitempty"`    // see [Job.Suspect]
	Runner    string          `json:"runner,omitempty"`     // for a named actor with messages: which runner has it, or why none does
}

// MessageView is a message or timer in an [ActorView].
type MessageView struct {
	Number uint64          `json:"number,omitempty"` // 0 for a timer that has not fired
	Timer  string          `json:"timer,omitempty"`  // the timer's name, if it has one
	At     time.Time       `json:"at"`               // when the message was sent, or when the timer is due
	Body   json.RawMessage `json:"body,omitempty"`
	Reason string          `json:"reason,omitempty"` // why it was rejected
}
