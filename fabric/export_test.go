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
	"github.com/entropy-fabric/entropy/fabric/internal/retention"
	"github.com/entropy-fabric/entropy/persistence/artifact"
	ledgerdb "github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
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

// SetKeyGrace makes a rotation of the cluster's keys wait no longer for a worker.
func SetKeyGrace(c *Control, d time.Duration) { c.keys.SetGrace(d) }

// LedgerOf returns the ledger itself, into which the fabric's own parts write.
func LedgerOf(c *Control) *ledgerdb.Ledger { return c.analysis.Ledger() }

// FillDeadLetters records as many messages that cannot be understood as are kept.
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

// NoteClaims looks who asks for orders on an external server, as is done every few seconds.
func NoteClaims(ctx context.Context, c *Control) error { return c.orders.RecordClaims(ctx) }

// PruneLedger removes what is old, as is done once an hour.
func PruneLedger(ctx context.Context, c *Control) { c.analysis.PruneLedger(ctx, time.Now()) }

// PruneAt applies the retention as if it were that time.
func PruneAt(ctx context.Context, c *Control, now time.Time, dry bool) (entropy.PruneReport, error) {
	return c.retention.PruneAt(ctx, now, dry)
}

// LeapOf has the clock of a control plane look as if it had leaped, and returns why it
// removes nothing for its age.
func LeapOf(c *Control, d time.Duration) string {
	c.retention.SetClockGap(d)
	return Held(c)
}

// WorkerService returns what workers speak to, without HTTP.
func WorkerService(c *Control) entropy.WorkerService { return c.system }

// Held returns why a control plane removes nothing for its age.
func Held(c *Control) string { return c.retention.ClockDoubt() }

// ReserveFile is the name of the reserve in a data directory.
const ReserveFile = retention.ReserveFile

// StoreOf returns the artifact store.
func StoreOf(c *Control) *artifact.Store { return c.store }

// EmptyTrashAt removes deleted content as if it were that time.
func EmptyTrashAt(ctx context.Context, c *Control, now time.Time) error {
	return c.retention.EmptyTrash(ctx, now)
}

// DiskOf returns what measures and frees the disk space of tenants, without HTTP.
func DiskOf(c *Control) entropy.DiskService { return c.system }

// ResumerOf returns what continues uploads.
func ResumerOf(c *Control) entropy.BlobResumer { return c.system }

// JobToken returns the token of an actor's attempt.
func JobToken(c *Control, held entropy.Held) (string, error) { return c.tokens.JobToken(held) }
