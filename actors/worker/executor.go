package worker

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/grantqueue"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
)

// executor holds runs and their results. The remote one speaks to the
// supervisor, the other runs Go handlers. All methods may be called from any
// goroutine; the errors mean that it could not be asked, or could not do it.
type executor interface {
	// spoolID returns the id of the executor's spool.
	spoolID() string
	// check says why an assignment could not be begun here, before it is ACKed.
	check(*entropy.Assignment) error
	// start begins assignments whose ACK was answered; each at most once.
	start(context.Context, []supervisor.StartItem) ([]*entropy.Error, error)
	// updateGrants passes an order to its queue of grants.
	updateGrants(context.Context, grantOrder) (grantqueue.Report, error)
	// stop asks assignments to end: TERM, grace, KILL. Unknown ones are ignored.
	stop(context.Context, []entropy.StopDirective) error
	// renew moves the end of trust of assignments.
	renew(context.Context, []entropy.AssignmentID, time.Duration) error
	// held returns everything started and not decided, if the executor works.
	held(context.Context) ([]entropy.Held, error)
	// gatherExits blocks for durable exits numbered above after. More may gather for a delay after the first.
	gatherExits(ctx context.Context, after uint64, limit int, delay time.Duration) ([]spool.Exit, error)
	// ends blocks for exits numbered above after, durable or not, and returns the last number.
	ends(ctx context.Context, after uint64) ([]entropy.AssignmentID, uint64, error)
	// amend replaces an exit; the new one is among exits.
	amend(context.Context, spool.Exit) error
	// decide forgets assignments and removes their files.
	decide(context.Context, []spool.Decision) error
}
