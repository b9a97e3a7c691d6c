package worker

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/grantqueue"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// executor runs jobs and stores their results. There are two implementations: [remote] runs commands through the
// supervisor process, and [handlers] runs Go handlers. All methods are safe for concurrent use. An error means that the
// executor was unreachable or failed.
type executor interface {
	// spoolID returns the id of the executor's spool.
	spoolID() string
	// check runs before the ACK, and returns an error if the assignment cannot run here.
	check(*jobs.Assignment) error
	// start starts assignments whose ACK was confirmed, each at most once.
	start(context.Context, []supervisor.StartItem) ([]*entropy.Error, error)
	// updateGrants changes the executor's queue of grants, the jobs that may start without an ACK. It reports which of
	// them have started and which must be given back to the control plane.
	updateGrants(context.Context, grantOrder) (grantqueue.Report, error)
	// stop stops assignments with TERM and, after the grace period, KILL. It ignores unknown assignments.
	stop(context.Context, []jobs.StopDirective) error
	// renew extends the boot clock time until which the assignments' leases count as valid.
	renew(context.Context, []entropy.AssignmentID, time.Duration) error
	// setLimit replaces a run's time limit. It reports false if the run is unknown or is being stopped.
	setLimit(context.Context, entropy.AssignmentID, time.Duration) (bool, error)
	// held returns all started assignments that have no verdict yet. It fails if the executor is unresponsive.
	held(context.Context) ([]entropy.Held, error)
	// gatherExits waits for exits that are synced to disk and have a sequence number greater than `after`. Once there
	// is one, it may wait up to `delay` for more.
	gatherExits(ctx context.Context, after uint64, limit int, delay time.Duration) ([]spool.Exit, error)
	// ends waits for exits with a sequence number greater than `after`, even if they are not synced to disk yet. It
	// returns their assignments and the last sequence number.
	ends(ctx context.Context, after uint64) ([]entropy.AssignmentID, uint64, error)
	// amend replaces an exit; gatherExits then returns the new one.
	amend(context.Context, spool.Exit) error
	// decide records verdicts, and removes the assignments and their files.
	decide(context.Context, []spool.Decision) error
}
