// Package retention keeps a data directory from filling its disk. It prunes data that has expired under the retention
// policy, removes garbage from the store, watches the free space, and reserves space for recovery from a full disk.
// After a large clock jump, it deletes no expired data until the clock is confirmed as correct.
package retention

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/persistence/artifact"
	"github.com/entropy-fabric/entropy/persistence/journal"
	"github.com/entropy-fabric/entropy/persistence/outbox"
)

// Config identifies the data that a [Keeper] manages. All fields are required.
type Config struct {
	Dir     string
	Journal *journal.Journal
	File    string // the name of the journal's file in Dir
	Store   *artifact.Store
	Logger  *slog.Logger
}

// Ledger is the subset of the ledger that a prune uses. The ledger's rows refer to the journal's events.
type Ledger interface {
	// Consumed returns the journal sequence number up to which the analyzer and the ClickHouse mirror have read the ledger.
	Consumed(ctx context.Context) (seq uint64, err error)
	// Summarize updates the summary of past events that the analyzer loads at startup. Call it before removing events.
	Summarize(ctx context.Context) error
}

// Keeper enforces retention in one data directory. It is safe for concurrent use.
type Keeper struct {
	dir     string
	file    string
	journal *journal.Journal
	store   *artifact.Store
	log     *slog.Logger

	system *actors.System
	ledger Ledger
	sinks  func() []outbox.Stats

	disk     diskWatch
	files    diskWatch // of the file store, if it has its own volume
	reserve  reserve
	pruneNow chan struct{} // signaled to request a prune

	savings      atomic.Pointer[[]service.Saving]       // see watchSavings
	actorHistory atomic.Pointer[map[string]kindHistory] // see MeasureActorHistory

	mu      sync.Mutex
	age     *ageGuard
	last    pruneNote
	running bool // a prune is in progress
}

// Open returns a keeper. Call it before the actors start, because they overwrite the saved timestamp that it uses to
// detect a clock jump. Then call [Keeper.Connect].
func Open(ctx context.Context, conf Config) (k *Keeper, err error) {
	k = &Keeper{dir: conf.Dir, file: conf.File, journal: conf.Journal, store: conf.Store, log: conf.Logger,
		reserve: reserve{dir: conf.Dir, log: conf.Logger}, pruneNow: make(chan struct{}, 1)}
	// Without this file, the next prune examines more jobs but has the same result.
	if last, err := note.Read[pruneNote](k.dir, pruneFile); err == nil && last != nil {
		k.last = *last
	}
	k.age, err = k.newAgeGuard(ctx)
	return k, err
}

// Connect supplies the keeper's remaining dependencies. Call it before Run. The sinks function reports which journal
// events the bus, the ledger and other sinks have received, so that undelivered events are not pruned.
func (k *Keeper) Connect(system *actors.System, ledger Ledger, sinks func() []outbox.Stats) {
	k.system, k.ledger, k.sinks = system, ledger, sinks
}

// Run does the periodic work until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	var all sync.WaitGroup
	for _, run := range []func(context.Context){k.runPrune, k.runTrash, k.watchClock, k.reserve.run, k.watchDisks, k.watchSavings} {
		all.Go(func() { run(ctx) })
	}
	repeat(ctx, 24*time.Hour, func() { k.sweep(ctx) })
	all.Wait()
}

// repeat calls f now and after each interval, until ctx ends.
func repeat(ctx context.Context, interval time.Duration, f func()) {
	for f(); retry.Sleep(ctx, interval) == nil; {
		f()
	}
}
