package fabric_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

// proves L-3: no lease expires while the ledger opens, even if its migration takes longer than a lease. The test uses a
// damaged ledger instead of an old one, so that it can delay the opening by blocking on the log message about the damage.
func TestLeaseOutlastsASlowLedger(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		succeed := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		defer func() { <-time.After(2 * time.Second) }() // wait for the goroutine of protoactor's dead-letter throttle, which outlives its actor system
		cfg := fabric.ControlConfig{DataDir: t.TempDir(), Listen: "127.0.0.1:0", NoDiscovery: true, Bus: fabric.BusConfig{Off: true}, Gossip: fabric.GossipConfig{Off: true}}
		c, err := fabric.OpenControl(t.Context(), cfg)
		succeed(err)
		_, err = c.Service().Submit(t.Context(), []entropy.Submission{{ID: "a", Spec: entropy.JobSpec{Command: []string{"true"}}}})
		succeed(err)
		ctx := core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleWorker, Name: "w", KeyHash: "key"})
		workers := fabric.WorkerService(c)
		w, err := workers.Register(ctx, jobs.Registration{KeyHash: "key", BootID: "boot", SpoolID: "spool", Hostname: "w", Slots: 1, Nonce: entropy.NewID()})
		succeed(err)
		claim, err := workers.Claim(ctx, jobs.ClaimRequest{Incarnation: w.Incarnation, ClaimSeq: 1, Want: 1, Wait: entropy.Duration(time.Second)})
		succeed(err)
		_, err = workers.Ack(ctx, jobs.AckRequest{Incarnation: w.Incarnation, Items: []entropy.Held{{JobID: "a", AssignmentID: claim.Assignments[0].AssignmentID}}})
		succeed(err)
		c.Close()

		succeed(os.WriteFile(filepath.Join(cfg.DataDir, fabric.LedgerFile+sqlite.BadMark), nil, 0o600))
		cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.MessageKey && strings.HasPrefix(a.Value.String(), "the ledger is damaged") {
				<-time.After(time.Minute)
			}
			return a
		}}))
		began := time.Now()
		c, err = fabric.OpenControl(t.Context(), cfg)
		succeed(err)
		defer c.Close()
		if time.Since(began) < time.Minute {
			t.Fatal("the opening was not held")
		}
		<-time.After(5 * time.Second) // the worker's next heartbeat is due
		j, err := c.Service().Job(t.Context(), "a")
		succeed(err)
		if j.State != entropy.Running {
			t.Errorf("the job is %s after the start", j.State)
		}
	})
}
