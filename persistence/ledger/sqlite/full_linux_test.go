package sqlite_test

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

// proves P-4: a migration that fills the disk before its commit frees the space of its write-ahead log, returns a hint,
// and loses no data.
func TestConversionOnAFullDisk(t *testing.T) {
	dir := leftovers.SmallDisk(t, "4m")
	const events, room = 300, 96 << 10
	path, filler := filepath.Join(dir, "ledger.db"), filepath.Join(dir, "filler")
	var obs []analysis.Observation
	for i := range events {
		obs = append(obs, observation(fmt.Sprint(i), fmt.Sprint("order:", i), "placed", at))
	}
	old(t, path, obs)
	succeed(t, os.WriteFile(filler, make([]byte, 4<<20-length(t, path)-room), 0o600))
	// SQLite deletes the write-ahead log when the last connection closes. Open a second connection to prevent that.
	other, err := sql.Open("sqlite3", path)
	succeed(t, err)
	defer other.Close()
	_, err = other.Exec("PRAGMA journal_mode=WAL; SELECT count(*) FROM event")
	succeed(t, err)

	_, err = sqlite.Open(ctx, path)
	if entropy.ErrorCode(err) != entropy.CodeDiskFull || !strings.Contains(entropy.AsError(err).Hint, "and restart") {
		t.Errorf("the conversion ended with %v", err)
	}
	if log, err := os.Stat(path + "-wal"); err == nil && log.Size() > 0 {
		t.Errorf("the log keeps %d bytes", log.Size())
	}

	succeed(t, os.Remove(filler))
	if n := count(t, open(t, path)); n != events {
		t.Errorf("%d of %d events are left", n, events)
	}
	whole(t, path)
}
