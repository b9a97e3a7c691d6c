package sqlite_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

// Verify finds a flipped bit in any byte of a pack, from its times to the end of its body.
func TestVerifyFindsFlippedBits(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ledger.db")
	l, err := sqlite.Open(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	o := analysis.Observation{Event: entropy.Event{ID: "first", TS: time.Unix(1_800_000_000, 0), EntityID: "a:1", Type: "t"}, Body: []byte(`{"price":1234}`), Origin: "shop"}
	if _, _, err := l.Record(t.Context(), o.Event.TS, []analysis.Observation{o}, nil); err != nil {
		t.Fatal(err)
	}
	l.Close()
	file, err := os.ReadFile(path)
	if verr := sqlite.Verify(t.Context(), path); err != nil || verr != nil {
		t.Fatal(err, verr)
	}
	end := bytes.Index(file, o.Body) + len(o.Body)
	for at := bytes.LastIndex(file[:end], []byte("first")) - 36; at < end; at++ {
		file[at] ^= 1
		if err := os.WriteFile(path, file, 0o600); err != nil {
			t.Fatal(err)
		}
		if file[at] ^= 1; sqlite.Verify(t.Context(), path) == nil {
			t.Errorf("a bit %d bytes before the end of the row goes unnoticed", end-at)
		}
	}
}
