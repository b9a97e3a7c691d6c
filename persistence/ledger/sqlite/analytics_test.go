package sqlite_test

import (
	"database/sql"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/persistence/ledger"
	"github.com/entropy-fabric/entropy/persistence/ledger/ledgertest"
	"github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

// record stores observations in batches of at most 997.
func record(t *testing.T, l *sqlite.Ledger, obs []analysis.Observation) {
	t.Helper()
	for chunk := range slices.Chunk(obs, 997) {
		if _, _, err := l.Record(ctx, at, chunk, nil); err != nil {
			t.Fatal(err)
		}
	}
}

// proves E-2, E-6, A-8: the embedded ledger's query results match the reference implementation.
func TestConformance(t *testing.T) {
	testenv.Integration(t)
	ledgertest.Conformance(t, 20_000, func(t *testing.T, obs []analysis.Observation) ledger.Analytics {
		l := open(t, filepath.Join(t.TempDir(), "ledger.db"))
		record(t, l, obs)
		return l
	})
}

// old creates a ledger in format 1, as written by release 0.1, and fills it with obs.
func old(t *testing.T, path string, obs []analysis.Observation) {
	t.Helper()
	db, err := sql.Open("sqlite3", path)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	schema, err := os.ReadFile("schema/0001_ledger.sql")
	if err != nil {
		t.Fatal(err)
	}
	tx, err := db.Begin()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tx.Exec(string(schema) + "; PRAGMA application_id=1164866636; PRAGMA user_version=1"); err != nil {
		t.Fatal(err)
	}
	for _, o := range obs {
		if _, err := tx.Exec("INSERT INTO event (id, ts, entity, type, received_at, origin, body) VALUES (?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO NOTHING",
			o.Event.ID, o.Event.TS.UnixMicro(), o.Event.EntityID, o.Event.Type, at.UnixMicro(), o.Origin, string(o.Body)); err != nil {
			t.Fatal(err)
		}
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
}

// proves P-4, E-6: Open counts the events of a format 1 ledger. The ledger then gives the same results as one created
// in the current format, and continues from its old position.
func TestMigration(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	ledgertest.Conformance(t, 13_000, func(t *testing.T, obs []analysis.Observation) ledger.Analytics {
		path := filepath.Join(t.TempDir(), "ledger.db")
		old(t, path, obs[:11_345])
		l := open(t, path)
		record(t, l, obs[11_000:]) // some of these are duplicates
		whole(t, path)
		return l
	})
}

// proves E-6, H-4: events that are relayed twice are counted once, and the transition from an old event to a new one is
// still counted.
func TestRelayedAgain(t *testing.T) {
	l := open(t, filepath.Join(t.TempDir(), "ledger.db"))
	var all []entropy.Event
	for i, typ := range []string{"job.submitted", "job.assigned", "job.started"} {
		all = append(all, entropy.Event{ID: typ, Seq: uint64(i + 1), Version: uint64(i + 1), TS: at, Type: typ, EntityID: "job:1", Source: entropy.Source{System: "entropy"}, Schema: 1})
	}
	for n := range all {
		if err := l.Relay(ctx, at, all[:n+1], entropy.Position{Epoch: 1, Seq: uint64(n + 1)}); err != nil {
			t.Fatal(err)
		}
	}
	got, err := l.Transitions(ctx, ledger.StepFilter{})
	want := []ledger.Transition{{Entity: "job:*", From: "job.assigned", To: "job.started", N: 1}, {Entity: "job:*", From: "job.submitted", To: "job.assigned", N: 1}}
	if d := ledgertest.Differ(got, want); err != nil || d != "" {
		t.Error(d, err)
	}
}
