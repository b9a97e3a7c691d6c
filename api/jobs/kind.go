package jobs

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// KindActorKind is the entity kind of an [ActorKind]. Its ID is TENANT/NAME.
const KindActorKind = "kind"

// LabelKind is the label that holds the kind of a named actor. Only the control plane sets it.
const LabelKind = "entropy.kind"

// DefaultHistory is the [ActorKind.History] of a new kind. A finished runner is kept equally long.
const DefaultHistory = core.Duration(7 * 24 * time.Hour)

// The types of an [ActorKind]'s events.
const (
	ActorKindDefined  = "kind.defined"  // its attrs are the ActorKind
	ActorKindDeployed = "kind.deployed" // its actors' backoffs have ended, and they have its owner
	ActorKindDeleted  = "kind.deleted"
)

// ActorKind is the stored definition from which named actors are created.
type ActorKind struct {
	Tenant  string  `json:"tenant"`
	Name    string  `json:"name"`
	Version uint64  `json:"version"` // number of events applied
	Spec    JobSpec `json:"spec"`

	Owner      string    `json:"owner"`       // the user or token that its actors run as
	OwnedSince time.Time `json:"owned_since"` // when the owner created it or took it over
	DefinedBy  string    `json:"defined_by"`
	DefinedAt  time.Time `json:"defined_at"`

	// History is how long its actors' handled messages and superseded states are kept, unless a retention rule applies to
	// them. It is 0, which means forever, for a kind that was first defined by release 0.6.0 or earlier.
	History core.Duration `json:"history,omitzero"`

	Deploying bool `json:"deploying,omitempty"` // some of its actors may still be in a backoff, or have an earlier owner
	Deleted   bool `json:"deleted,omitempty"`
}

// SpecOf returns the kind's spec with the name and labels of one of its actors.
func (k *ActorKind) SpecOf(actor *Job) JobSpec {
	s := k.Spec
	s.Name, s.Named, s.Labels, s.RetryOf = actor.Spec.Name, actor.Spec.Named, actor.Spec.Labels, actor.Spec.RetryOf
	return s
}

// Entity implements [core.Document].
func (k *ActorKind) Entity() (id string, version uint64) {
	return core.Entity(KindActorKind, k.Tenant+"/"+k.Name), k.Version
}

// Apply implements [core.Document].
func (k *ActorKind) Apply(e core.Event) error {
	var next ActorKind
	switch exists := k.Version > 0 && !k.Deleted; {
	case e.Type == ActorKindDefined:
		if err := json.Unmarshal(e.Attrs, &next); err != nil {
			return fmt.Errorf("decode %s: %w", e.Type, err)
		}
		next.Deploying = exists
	case e.Type == ActorKindDeployed && exists:
		next = *k
		next.Deploying = false
	case e.Type == ActorKindDeleted && exists:
		next = ActorKind{Tenant: k.Tenant, Name: k.Name, Deleted: true}
	default:
		return fmt.Errorf("kind %s: unexpected event %s at version %d", k.Name, e.Type, k.Version)
	}
	next.Version = k.Version + 1
	*k = next
	return nil
}
