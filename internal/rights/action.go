package rights

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
)

// Requested reports whether the caller requested the action.
func Requested(who core.Principal, a *actions.Action) bool {
	return Is(who, a.Principal, a.CreatedAt)
}

// WroteAction reports whether the caller both requested an action and wrote its arguments. The two can differ: a user
// who replays a failed request or fires a schedule requests an action that someone else may have written. Those actions
// are recognized by their CausationID or by the schedule's name in their source.
func WroteAction(who core.Principal, a *actions.Action) bool {
	var e entropy.Event
	return Requested(who, a) && a.CausationID == "" && json.Unmarshal(a.Request, &e) == nil && e.Source.NS["schedule"] == ""
}

// ActorSender stores the messages of all send_actor actions. A key is scoped to its sender, and the replay of a dead letter
// has another requester than the first action.
var ActorSender = core.Principal{Role: core.RoleAdmin, Name: "executor"}

// NamesActor reports whether an action or one within it has the form of a message to an actor.
func NamesActor(spec *actions.ActionSpec) bool {
	return slices.ContainsFunc(spec.Parts(), func(part *actions.ActionSpec) bool {
		_, sends := sendactor.AddressOf(part.Command, part.Args)
		return sends || part == spec.OnFailure && NamesActor(part) // Parts does not look into a for_each that is an on_failure
	})
}

type actionKey struct{}

// WithAction returns the context in which the control plane's own executor carries out an action.
func WithAction(ctx context.Context, a *actions.Action) context.Context {
	return context.WithValue(ctx, actionKey{}, a)
}

// ActionFrom returns the action that was given to [WithAction], or nil.
func ActionFrom(ctx context.Context) *actions.Action {
	a, _ := ctx.Value(actionKey{}).(*actions.Action)
	return a
}
