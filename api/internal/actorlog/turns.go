package actorlog

import (
	"github.com/entropy-fabric/entropy/api/internal/plain"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
)

// TurnRecord returns *a.Turns, or the zero record.
func (a ActorRecord) TurnRecord() turnlog.Record { return plain.Value(a.Turns) }

// TurnBytes returns the size of a named actor's state, timers and outbox. With Mailbox.Bytes, which counts only its
// waiting messages, that is all of its live data.
func (a ActorRecord) TurnBytes() int64 {
	r := a.TurnRecord()
	n := r.StateBytes
	for _, t := range a.Timers {
		n += t.Bytes
	}
	for _, t := range r.Fired {
		n += t.Bytes
	}
	for _, e := range r.Outbox {
		n += e.Bytes
	}
	return n
}

// TurnEvents returns the versions of the events that a named actor still needs: those listed and, unless from is 0, all
// from that version on. Other commits are read only for the reply to a repeated message.
func (a ActorRecord) TurnEvents() (versions []uint64, from uint64) {
	r := a.TurnRecord()
	if a.Saved != 0 {
		versions = append(versions, a.Saved)
	}
	for _, t := range a.Timers {
		versions = append(versions, t.Version)
	}
	for _, t := range r.Fired {
		versions = append(versions, t.Version)
	}
	for _, e := range r.Outbox {
		versions = append(versions, e.ID.Version)
	}
	return append(versions, r.Rejected...), r.Inbox
}

// Unsettled reports whether a named actor has effects to deliver, children to watch or waiting messages.
func (a *ActorRecord) Unsettled() bool {
	return a != nil && a.Turns != nil && (len(a.Turns.Outbox)+len(a.Turns.Children) > 0 || a.Turns.Inbox != 0)
}
