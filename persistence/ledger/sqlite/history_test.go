package sqlite_test

import (
	"database/sql"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

// recordRuns records one event for each of the given IDs.
func recordRuns(t *testing.T, l *sqlite.Ledger, received time.Time, ids ...string) {
	t.Helper()
	for _, id := range ids {
		o := observation(id, "job:a", "ran", received)
		if _, _, err := l.Record(ctx, received, []analysis.Observation{o}, nil); err != nil {
			t.Fatal(err)
		}
	}
}

func wantHistory(t *testing.T, l *sqlite.Ledger, want ...string) {
	t.Helper()
	all, err := l.History(ctx)
	var got []string
	for _, e := range all {
		got = append(got, e.ID)
	}
	if err != nil || !slices.Equal(got, want) {
		t.Fatalf("history %v, want %v: %v", got, want, err)
	}
}

// A damaged history is rebuilt with one warning, and the ledger is not marked as damaged.
func TestDamagedHistoryIsRebuilt(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ledger.db")
	l := open(t, path)
	var log strings.Builder
	l.LogTo(slog.New(slog.NewTextHandler(&log, nil)))
	recordRuns(t, l, at, "a", "b")
	wantHistory(t, l, "a", "b")
	db, err := sql.Open("sqlite3", path)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := db.ExecContext(ctx, "UPDATE history SET entries = substr(entries, 1, 30)"); err != nil {
		t.Fatal(err)
	}
	wantHistory(t, l, "a", "b")
	wantHistory(t, l, "a", "b")
	if _, err := os.Stat(path + sqlite.BadMark); err == nil || strings.Count(log.String(), "history is damaged") != 1 {
		t.Errorf("marked as damaged: %t; log: %s", err == nil, &log)
	}
	if err := sqlite.Verify(ctx, path); err != nil {
		t.Error(err)
	}
}
