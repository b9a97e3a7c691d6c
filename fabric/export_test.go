package fabric

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/retention"
	"github.com/entropy-fabric/entropy/persistence/artifact"
	ledgerdb "github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
	"github.com/entropy-fabric/entropy/persistence/outbox"
)

// Tests run in parallel, so each embedded server gets a port of its own.
func init() { defaultBusPort = "0" }

// SetDefaultBusPort changes the embedded server's default port until the test ends.
// The test must not be parallel.
func SetDefaultBusPort(t *testing.T, port string) {
	old := defaultBusPort
	defaultBusPort = port
	t.Cleanup(func() { defaultBusPort = old })
}

// SetKeyGrace sets how long a rotation of the cluster's keys waits for a worker.
func SetKeyGrace(c *Control, d time.Duration) { c.keys.SetGrace(d) }

// LedgerOf returns the control plane's embedded ledger, for direct access.
func LedgerOf(c *Control) *ledgerdb.Ledger { return c.analysis.Ledger() }

// FillDeadLetters records malformed messages up to the limit on dead letters.
func FillDeadLetters(c *Control) error {
	var n atomic.Int64
	var filling sync.WaitGroup
	failed := make(chan error, 64)
	for range cap(failed) {
		filling.Go(func() {
			var err error
			for err == nil {
				err = c.system.TakeDeadLetter(context.Background(), "actions.requested", fmt.Append(nil, n.Add(1)), "to fill")
			}
			if !errors.Is(err, actors.ErrDeadLettersFull) {
				failed <- err
			}
		})
	}
	filling.Wait()
	close(failed)
	return <-failed
}

// NoteClaims immediately runs the periodic check that hands a built-in command over to external executors if one of
// them is polling the command's queue.
func NoteClaims(ctx context.Context, c *Control) error { return c.orders.RecordClaims(ctx) }

// PruneLedger runs the hourly prune of the ledger now.
func PruneLedger(ctx context.Context, c *Control) { c.analysis.PruneLedger(ctx, time.Now()) }

// PruneAt applies the retention policy as of the given time.
func PruneAt(ctx context.Context, c *Control, now time.Time, dry bool) (service.PruneReport, error) {
	return c.retention.PruneAt(ctx, now, dry)
}

// RunRelays delivers the journal's events to the ledger, like [Control.Run], but without network I/O that would stop virtual time.
func RunRelays(ctx context.Context, c *Control) { c.relays.run(ctx) }

// AppendAsIs adds an entity's change to the journal, without the actors' knowledge.
func AppendAsIs(ctx context.Context, c *Control, change core.Change) error {
	_, err := c.journal.Append(ctx, change)
	return err
}

// PruneAtWithGate is like [PruneAt]. If any job has expired, it calls gate between the selection and the first removal.
// It uses a keeper of its own, because the running one's dependencies cannot be replaced.
func PruneAtWithGate(ctx context.Context, c *Control, now time.Time, gate func()) (service.PruneReport, error) {
	k, err := retention.Open(ctx, retention.Config{Dir: c.cfg.DataDir, Journal: c.journal, File: JournalFile, Store: c.store, Logger: c.cfg.Logger})
	if err != nil {
		return service.PruneReport{}, err
	}
	k.Connect(c.system, c.analysis, func() []outbox.Stats {
		defer gate()
		return c.Outbox()
	})
	return k.PruneAt(ctx, now, false)
}

// LeapOf simulates a clock jump of d, and returns the result of [Held].
func LeapOf(c *Control, d time.Duration) string {
	c.retention.SetClockGap(d)
	return Held(c)
}

// WorkerService returns the workers' API for in-process use.
func WorkerService(c *Control) service.WorkerService { return c.system }

// Held returns why the clock is not trusted, or "" if it is. While it is not trusted, nothing is pruned by age.
func Held(c *Control) string { return c.retention.ClockDoubt() }

// ReserveFile is the name of the file that reserves disk space in a data directory.
const ReserveFile = retention.ReserveFile

// StoreOf returns the artifact store.
func StoreOf(c *Control) *artifact.Store { return c.store }

// MeasureSavingsAt measures what retention rules would free, as if it were the given time.
func MeasureSavingsAt(ctx context.Context, c *Control, now time.Time) ([]service.Saving, error) {
	return c.retention.MeasureSavings(ctx, now)
}

// EmptyTrashAt removes from the disk the files that users have deleted, as if it were the given time.
func EmptyTrashAt(ctx context.Context, c *Control, now time.Time) error {
	return c.retention.EmptyTrash(ctx, now)
}

// DiskOf returns the service that measures and frees tenants' disk space, for in-process use.
func DiskOf(c *Control) service.DiskService { return c.system }

// ResumerOf returns the service that resumes uploads.
func ResumerOf(c *Control) entropy.Service { return c.system }

// JobToken returns the token of an actor's attempt.
func JobToken(c *Control, held entropy.Held) (string, error) { return c.tokens.JobToken(held) }

// ActorHistory measures the history of named actors, with the given threshold.
func ActorHistory(ctx context.Context, c *Control, large int64) (map[string]int64, error) {
	err := c.retention.MeasureActorHistory(ctx, large)
	return c.retention.ActorHistory(ctx, large), err
}

// WithVariables returns a job with the values of its sealed variables.
func (c *Control) WithVariables(j *entropy.Job) *entropy.Job { return c.variables.Shown(j, false) }
