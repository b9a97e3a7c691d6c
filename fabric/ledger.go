package fabric

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/actors/reflex"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	ledgerdb "github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
	"github.com/entropy-fabric/entropy/persistence/outbox"
)

// The files of the ledger in the data directory.
const (
	LedgerFile  = "ledger.db"
	HashKeyFile = "hash.key" // keys the hashes of personal data; without it they cannot be compared any more
)

// connectLedger gives the ledger its inbox, its followers and the journal's events.
func (c *Control) connectLedger(ctx context.Context) error {
	rules := c.cfg.Normalize
	key, err := hashKey(filepath.Join(c.cfg.DataDir, HashKeyFile))
	if err != nil {
		return err
	}
	rules.HashKey = key
	if err = c.ledger.Refer(ctx, c.journal); err != nil {
		return err
	}
	if rules.Named, err = c.ledger.Named(ctx); err != nil {
		return err
	}
	normalizer, err := ingest.New(rules)
	if err != nil {
		return err
	}
	c.inbox = ingest.NewInbox(normalizer, c.ledger, time.Now)
	if err := c.forgetFollowers(ctx); err != nil {
		return err
	}
	if err := c.openClickHouse(ctx); err != nil {
		return err
	}
	if err := c.openAnalyzer(ctx); err != nil {
		return err
	}
	if err := c.openRules(); err != nil {
		return err
	}
	// This relay gathers for longer, because each delivery also wakes all followers of the ledger.
	return c.addRelay(outbox.Config{Name: "ledger", Sink: ledgerSink{c.ledger, c.journal.Epoch()}, Gather: 5 * relayGathers})
}

// openOrReplace opens the ledger. One that is damaged is set aside: no job needs it, and
// the journal fills a new one.
func openOrReplace(ctx context.Context, path string, log *slog.Logger) (*ledgerdb.Ledger, error) {
	slow := time.AfterFunc(2*time.Second, func() {
		log.Warn("the ledger is still opening; after an upgrade it is converted once, which takes about ten seconds per million events", "file", path)
	})
	defer slow.Stop()
	l, err := ledgerdb.Open(ctx, path)
	if entropy.ErrorCode(err) != entropy.CodeConflict {
		return l, err
	}
	aside, merr := moveAside(path)
	if merr != nil {
		return nil, errors.Join(err, merr)
	}
	log.Error("the ledger is damaged; moving it aside and rebuilding it from the journal", "as", aside, "error", err)
	return ledgerdb.Open(ctx, path)
}

// damagedLedgers returns the files that were set aside, until a person removes them.
func (c *Control) damagedLedgers() []string {
	files, _ := filepath.Glob(filepath.Join(c.cfg.DataDir, LedgerFile+asideMark+"*Z")) // the pattern is right
	return files
}

// forgetFollowers lets go of the cursors of what is switched off: old events would be
// kept for it for ever.
func (c *Control) forgetFollowers(ctx context.Context) error {
	analyzer, rules := c.cfg.Analyzer.Off, c.cfg.Rules.Off
	for name, off := range map[string]bool{live.CursorName: analyzer, reflex.Name: rules, busFollower: c.cfg.Bus.Off || analyzer && rules} {
		if !off {
			continue
		}
		if err := c.ledger.Forget(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// ledgerSink gives the ledger what the journal has. It implements [outbox.Sink].
type ledgerSink struct {
	ledger *ledgerdb.Ledger
	epoch  uint64
}

// Deliver implements [outbox.Sink].
func (s ledgerSink) Deliver(ctx context.Context, events []entropy.Event) error {
	return s.ledger.Relay(ctx, time.Now(), events, entropy.Position{Epoch: s.epoch, Seq: events[len(events)-1].Seq})
}

// Last implements [outbox.Sink].
func (s ledgerSink) Last(ctx context.Context) (entropy.Position, error) { return s.ledger.Relayed(ctx) }

// hashKey reads the key of the hashes of personal data, or makes it.
func hashKey(path string) ([]byte, error) {
	secret, err := identity.ReadSecretFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		secret, err = rand.Text(), nil
		if err := identity.WriteSecretFile(path, secret); err != nil {
			return nil, err
		}
	}
	return []byte(secret), err
}

// Ingest returns who takes events from outside, without HTTP.
func (c *Control) Ingest() entropy.IngestService { return c.inbox }
