package action

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
)

// Journal is the subset of the journal that the action actors use.
type Journal interface {
	Append(ctx context.Context, changes ...core.Change) (entropy.Position, error)
	Document(ctx context.Context, entity string) (core.Document, error)
}

// Orders issues orders to the executors of a command. Issue is called concurrently, outside the actors, and may
// block.
type Orders interface {
	// Issue publishes an order and returns once the transport has stored it durably. envelope is the event that
	// carries the order, and has the attempt's ID. Issue is idempotent.
	Issue(ctx context.Context, o actions.ActionOrder, envelope entropy.Event) error
}

// Request creates an action. The reply is an [Outcome].
type Request struct {
	Asked     *actions.Asked
	Principal string
	Operation *core.OperationRecord // record for the idempotency key, or nil if there is no key
}

// Set applies a verb, such as approve or cancel, to an action. The reply is an [Outcome].
type Set struct {
	Verb      entropy.ActionVerb
	Principal string
	Op        entropy.Operation
	Operation *core.OperationRecord
}

// Outcome holds the state of an action after a request, and whether the request left it unchanged.
type Outcome struct {
	Action    *actions.Action // shared; must not be modified
	Unchanged bool
}

// Report delivers an executor's report. The reply is an [actions.ActionVerdict].
type Report struct {
	Type   string // see actions.ReadActionReport
	ID     string // ID of the event that carried the report
	Report actions.ActionReport
}

// Turn tells an action that it may be issued.
type Turn struct{}

// Revive reloads an action that was unfinished when the control plane stopped. The timeout for its executor's
// next report restarts.
type Revive struct{}

// Again reissues an action's order if no executor has accepted it.
type Again struct{}
