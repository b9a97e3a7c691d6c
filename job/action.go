package job

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/lossless"
)

// Action is a command that an executor carries out. In is encoded as the JSON object of its arguments.
type Action[In, Out any] struct {
	command string
	options []ActionOption
}

// DefineAction declares an action. The options apply to all of its requests, before the options of each call.
func DefineAction[In, Out any](command string, options ...ActionOption) Action[In, Out] {
	return Action[In, Out]{command, options}
}

// ActionOption configures the request for an action.
type ActionOption func(*actionRequest)

type actionRequest struct {
	spec   actions.ActionSpec
	entity string
}

// Approval makes an action wait until someone other than the owner of the actor's kind approves it.
func Approval() ActionOption { return func(r *actionRequest) { r.spec.Approval = true } }

// OnEntity sets the target of an action. The actions on one entity run one at a time.
func OnEntity(id string) ActionOption { return func(r *actionRequest) { r.entity = id } }

// WithAction changes an action's spec: its TTL, timeout or retries.
func WithAction(change func(*actions.ActionSpec)) ActionOption {
	return func(r *actionRequest) { change(&r.spec) }
}

// Command returns the name under which executors offer the action.
func (a Action[In, Out]) Command() string { return a.command }

// StartIn requests the action with the rights of the owner of the turn's kind, and returns its ID. A later turn gets its end
// or refusal from [Action.Ended].
func (a Action[In, Out]) StartIn(t *Turn, in In, options ...ActionOption) ID {
	args, err := lossless.Marshal("arguments of "+a.command, in)
	r := actionRequest{spec: actions.ActionSpec{Command: a.command, Args: args}}
	for _, option := range slices.Concat(a.options, options) {
		option(&r)
	}
	attrs, invalid := json.Marshal(&r.spec)
	id := newChildID("action " + a.command)
	t.record(jobs.TurnEffect{Start: id, Action: &jobs.TurnAction{EntityID: r.entity, Attrs: attrs}}, cmp.Or(err, invalid))
	return id
}

// Ended is like [Kind.Ended], for the requests of [Action.StartIn].
func (a Action[In, Out]) Ended(t *Turn) (End[Out], bool) { return endOf[Out](t, "action "+a.command) }
