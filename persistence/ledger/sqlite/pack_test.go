package sqlite_test

import (
	"database/sql"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/persistence/ledger"
	"github.com/entropy-fabric/entropy/persistence/ledger/ledgertest"
	"github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func whole(t *testing.T, path string) {
	t.Helper()
	succeed(t, sqlite.Verify(ctx, path))
}

// proves E-1: an ID is deduplicated for exactly as long as its event is stored. New IDs move gradually from memory to
// the index. The test interrupts that with restarts, another writer, failed transactions, and pruning that splits a
// pack of events.
func TestIDsAreKnown(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ledger.db")
	l, other := open(t, path), open(t, path)
	change(t, path, "CREATE TRIGGER refuse BEFORE INSERT ON mention WHEN new.name = 'k:bad' BEGIN SELECT raise(ABORT, 'refused'); END")
	chance := rand.New(rand.NewPCG(1, 1))
	var there []string
	for round := range 300 {
		obs := make([]analysis.Observation, 1+chance.IntN(8))
		for i := range obs {
			obs[i] = observation(fmt.Sprint(chance.IntN(400)), fmt.Sprint("k:", chance.IntN(5)), "x.y", at)
		}
		l.SweepAt(30)
		switch chance.IntN(30) {
		case 0:
			succeed(t, l.Close())
			l = open(t, path)
		case 1:
			l, other = other, l
		case 2, 3:
			if _, _, err := l.Record(ctx, at, append(slices.Clip(obs), observation("bad", "k:bad", "x", at)), nil); err == nil {
				t.Fatal("the transaction did not fail")
			}
		case 4:
			last, err := l.Last(ctx)
			succeed(t, err)
			succeed(t, l.SetCursor(ctx, "slow", last-uint64(len(there)/2)))
			n, _, err := l.Prune(ctx, sqlite.Retention{Events: at.Add(time.Second)})
			succeed(t, err)
			there = there[n:]
		case 5, 6, 7:
			whole(t, path)
		}
		known, _, err := l.Record(ctx, at, obs, nil)
		succeed(t, err)
		for i, o := range obs {
			if known[i] != slices.Contains(there, o.Event.ID) {
				t.Fatalf("round %d: %s is known: %v", round, o.Event.ID, known[i])
			}
			if !known[i] {
				there = append(there, o.Event.ID)
			}
		}
	}
	if got := rows(t, l, entropy.LedgerFilter{Types: []string{"x.", "x.y"}, Limit: 1000}); !slices.Equal(got, there) {
		t.Errorf("the ledger has %v, want %v", got, there)
	}
}

// proves E-6: queries return the same counts before and after pending counts (tallies) are merged into the statistics
// tables.
func TestTallies(t *testing.T) {
	t.Parallel()
	l := open(t, filepath.Join(t.TempDir(), "ledger.db"))
	obs := append(ledgertest.NewGenerator(8).Next(2000), observation("odd", "a:\xff\x00\"", "x", at))
	counts := func() (all []any) {
		for _, f := range []ledger.StepFilter{{Least: 2}, {Limit: 3}, {Entity: "order:3", From: ledgertest.Start.Truncate(time.Hour)}} {
			steps, err := l.Steps(ctx, f)
			succeed(t, err)
			transitions, err := l.Transitions(ctx, f)
			succeed(t, err)
			all = append(all, steps, transitions)
		}
		return all
	}
	for part := range slices.Chunk(obs, 700) {
		record(t, l, part)
		before := counts()
		_, _, err := l.Prune(ctx, sqlite.Retention{})
		succeed(t, err)
		if after := counts(); fmt.Sprint(before) != fmt.Sprint(after) {
			t.Errorf("with a tally:\n%v\nin the tables:\n%v", before, after)
		}
	}
}

// Reading one page must not sort all the remaining rows of the ledger.
func TestPagesAreNotSorted(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ledger.db")
	open(t, path)
	db, err := sql.Open("sqlite3", path)
	succeed(t, err)
	defer db.Close()
	plan := func(query string, args []any) (all string) {
		steps, err := db.Query("EXPLAIN QUERY PLAN "+query, args...)
		succeed(t, err)
		defer steps.Close()
		for steps.Next() {
			var step string
			succeed(t, steps.Scan(new(int), new(int), new(int), &step))
			all += step + "\n"
		}
		succeed(t, steps.Err())
		return all
	}
	for _, f := range []entropy.LedgerFilter{{}, {Entity: "k:1"}, {Types: []string{"a", "b.", "c"}, From: at, CorrelationID: "c"}} {
		if p := plan(sqlite.PacksOf(&f)); strings.Contains(p, "TEMP B-TREE") || strings.Contains(p, "MATERIALIZE") || strings.Contains(p, "SCAN pack") {
			t.Errorf("%+v:\n%s", f, p)
		}
	}
}

// proves P-4: after the migration to packs, damaged events still fail their checksums and intact ones still pass.
func TestMigrationKeepsChecksums(t *testing.T) {
	t.Parallel()
	for body, good := range map[string]bool{`{"n":1}`: true, `{"n":3}`: false} {
		path := filepath.Join(t.TempDir(), "ledger.db")
		change(t, path, fmt.Sprintf("BEGIN; %s; INSERT INTO event VALUES (7, 'a', 1, 'k:1', 'x', 2, 'o', '%s', '', %d); COMMIT", sqlite.Format5, body, sqlite.RowChecksum([]byte(`{"n":1}`), 1, 2, "o")))
		before := sqlite.Verify(ctx, path)
		open(t, path)
		if after := sqlite.Verify(ctx, path); (before == nil) != good || (after == nil) != good {
			t.Errorf("%s: %v, then %v", body, before, after)
		}
	}
}

// SQLite's own checks cannot detect this damage. Verify detects every case, and Open those that make data unreadable.
func TestDamagedPacks(t *testing.T) {
	t.Parallel()
	for damage, opens := range map[string]bool{
		"UPDATE event_id SET id = 'b'":                      true,
		"DELETE FROM mention WHERE name = 'x'":              true,
		"INSERT INTO tally VALUES (x'7e')":                  false,
		"UPDATE pack SET heads = substr(heads, 1, 30)":      false,
		"UPDATE pack SET bodies = zeroblob(length(bodies))": false,
	} {
		path := filepath.Join(t.TempDir(), "ledger.db")
		l := open(t, path)
		record(t, l, []analysis.Observation{observation("a", "k:1", "x", at)})
		_, _, err := l.Prune(ctx, sqlite.Retention{})
		succeed(t, err)
		if change(t, path, damage); sqlite.Verify(ctx, path) == nil {
			t.Errorf("%s goes unnoticed", damage)
		}
		_, _ = l.Steps(ctx, ledger.StepFilter{}) // a query that encounters damage marks the file as bad
		if l, err = sqlite.Open(ctx, path); err == nil {
			succeed(t, l.Close())
		}
		if (entropy.ErrorCode(err) == entropy.CodeConflict) == opens {
			t.Errorf("%s: %v", damage, err)
		}
	}
}
