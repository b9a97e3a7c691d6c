// Package actorrows declares the journal's queries about long-lived actors. It keeps them out of the journal's public API.
package actorrows

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Compacted precedes the entity in a storage change that [History.Compact] records.
const Compacted = "compacted:"

// History reads and shortens the histories of actors.
type History interface {
	// Each calls f for the unfinished actors that have messages or a state. It may omit unnamed ones with only a few events.
	Each(ctx context.Context, f func(*entropy.Job) error) error
	// SeqBefore returns the seq of the last event before t, if the events' times ascend.
	SeqBefore(ctx context.Context, t time.Time) (uint64, error)
	// Compact deletes an actor's events that a cut has passed, that are older than before, and that the actor no longer
	// needs. It passes each transaction to guard, which runs or refuses it.
	Compact(ctx context.Context, id entropy.JobID, before time.Time, guard func(func() error) error) error
	// Size returns the stored bytes of an actor's messages, replies, states and turns whose versions are in [first, last].
	Size(ctx context.Context, id entropy.JobID, first, last uint64) (int64, error)
	// EachEnded calls f for an actor's finished descendants, except those that have no event after seq.
	EachEnded(ctx context.Context, actor entropy.JobID, seq uint64, f func(*entropy.Job) error) error
}

// Of returns a journal's history, or nil if it has none.
func Of(journal any) History {
	if j, ok := journal.(interface{ Actors() History }); ok {
		return j.Actors()
	}
	return nil
}
