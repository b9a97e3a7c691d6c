package service

import (
	"fmt"

	"github.com/entropy-fabric/entropy/api/core"
)

// KindFailover is the entity kind of a failover. Each has one event, [FailoverCompleted].
const KindFailover = "failover"

// FailoverCompleted is the type of the event that a control plane records after it has taken
// over from another. Its attrs are [FailoverAttrs].
const FailoverCompleted = "failover.completed"

// FailoverAttrs describes a failover.
type FailoverAttrs struct {
	From  string `json:"from,omitempty"` // the address of the old control plane, if it is known
	To    string `json:"to"`             // the host name of the new one
	Cause string `json:"cause"`          // human-readable
}

// failover is the [core.Document] that records one failover.
type failover struct {
	ID      string `json:"id"`
	Version uint64 `json:"version"`
}

// Entity implements [core.Document].
func (f *failover) Entity() (id string, version uint64) {
	return core.Entity(KindFailover, f.ID), f.Version
}

// Apply implements [core.Document].
func (f *failover) Apply(e core.Event) error {
	if e.Type != FailoverCompleted || f.Version != 0 {
		return fmt.Errorf("failover: event %s does not follow version %d", e.Type, f.Version)
	}
	_, f.ID = core.SplitEntity(e.EntityID)
	f.Version++
	return nil
}
