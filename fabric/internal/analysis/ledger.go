package analysis

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/live"
	"github.com/entropy-fabric/entropy/actors/reflex"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
	"github.com/entropy-fabric/entropy/internal/files/floor"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	ledgerdb "github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

// The files of the ledger in the data directory.
const (
	LedgerFile  = "ledger.db"
	HashKeyFile = "hash.key"
)

// openInbox connects the ledger to the journal, and creates the inbox for external events.
func (e *Engine) openInbox(ctx context.Context) (err error) {
	rules := e.conf.Normalize
	if rules.HashKey, err = HashKey(e.conf.Dir); err != nil {
		return err
	}
	if err = e.ledger.Refer(ctx, e.journal); err != nil {
		return err
	}
	if rules.Named, err = e.ledger.Named(ctx); err != nil {
		return err
	}
	normalizer, err := ingest.New(rules)
	if err != nil {
		return err
	}
	e.imports = e.ledger.Imports(time.Now, e.relearn)
	e.inbox = ingest.NewInbox(normalizer, guardedLedger{e.ledger, e.imports, e.conf.Room}, time.Now)
	return nil
}

// guardedLedger refuses external events that would take the journal's disk space.
type guardedLedger struct {
	ingest.Ledger
	imports imports.Recorder
	room    func(n int64) error
}

// admit checks the room for some records. Even one counts as bulk data, because a source never stops sending.
func (l guardedLedger) admit(records int) error {
	const usualSize = 1 << 10
	if l.room == nil {
		return nil
	}
	return l.room(floor.Small + int64(records)*usualSize)
}

// Record implements [ingest.Ledger].
func (l guardedLedger) Record(ctx context.Context, at time.Time, obs []analysis.Observation, dead []analysis.DeadItem) ([]bool, []int64, error) {
	if err := l.admit(len(obs) + len(dead)); err != nil {
		return nil, nil, err
	}
	return l.Ledger.Record(ctx, at, obs, dead)
}

// RecordImport implements [imports.Recorder].
func (l guardedLedger) RecordImport(ctx context.Context, id int64, at time.Time, obs []analysis.Observation,
	dead []analysis.DeadItem) ([]analysis.IngestResult, []int64, error) {
	if err := l.admit(len(obs) + len(dead)); err != nil {
		return nil, nil, err
	}
	return l.imports.RecordImport(ctx, id, at, obs, dead)
}

// Differences implements [imports.Recorder].
func (l guardedLedger) Differences(ctx context.Context, at time.Time, obs []analysis.Observation) ([]string, error) {
	return l.imports.Differences(ctx, at, obs)
}

// openOrReplace opens the ledger. A damaged ledger is moved aside, because no job depends on it and a new one is
// rebuilt from the journal.
func openOrReplace(ctx context.Context, path string, log *slog.Logger) (*ledgerdb.Ledger, error) {
	slow := time.AfterFunc(2*time.Second, func() {
		log.Warn("the ledger is still opening; after an upgrade it is converted once, "+
			"which takes about ten seconds per million events", "file", path)
	})
	defer slow.Stop()
	l, err := ledgerdb.Open(ctx, path)
	if entropy.ErrorCode(err) != entropy.CodeConflict {
		return l, err
	}
	aside, merr := MoveAside(path)
	if merr != nil {
		return nil, errors.Join(err, merr)
	}
	log.Error("the ledger is damaged; moving it aside and rebuilding it from the journal", "as", aside, "error", err)
	return ledgerdb.Open(ctx, path)
}

// asideMark is in the names of databases that were damaged and set aside.
const asideMark = ".damaged-"

// MoveAside renames a damaged database, and returns its new name.
func MoveAside(path string) (aside string, err error) {
	aside = path + asideMark + time.Now().UTC().Format("20060102T150405.000Z")
	for _, suffix := range []string{"-wal", "-shm", ledgerdb.BadMark, ""} {
		if err := os.Rename(path+suffix, aside+suffix); err != nil && !errors.Is(err, os.ErrNotExist) {
			return "", err
		}
	}
	return aside, nil
}

// DamageAlarms returns an alarm for each damaged ledger file that [MoveAside] has renamed, until a user deletes the file.
func (e *Engine) DamageAlarms() (all []service.Alarm) {
	files, _ := filepath.Glob(filepath.Join(e.conf.Dir, LedgerFile+asideMark+"*Z")) // the pattern is valid
	for _, file := range files {
		all = append(all, alarms.New(alarms.LedgerDamaged, file, "the ledger was damaged and is being rebuilt from the journal; "+
			"external events exist only in %s: import them again, then remove the file", file))
	}
	return all
}

// forgetFollowers drops the cursors of disabled consumers, which would otherwise prevent pruning forever.
func (e *Engine) forgetFollowers(ctx context.Context) error {
	analyzer, rules := e.conf.Analyzer == nil, e.conf.NoRules
	for name, off := range map[string]bool{live.CursorName: analyzer, reflex.Name: rules, busFollower: e.bus == nil} {
		if !off {
			continue
		}
		if err := e.ledger.Forget(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// ledgerSink writes the journal's events to the ledger. It implements [outbox.Sink].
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

// HashKey reads or creates a data directory's key for the hashes of personal data.
func HashKey(dir string) ([]byte, error) {
	path := filepath.Join(dir, HashKeyFile)
	secret, err := identity.ReadSecretFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		secret, err = rand.Text(), nil
		if err := identity.WriteSecretFile(path, secret); err != nil {
			return nil, err
		}
	}
	return []byte(secret), err
}
