package sqlite

import (
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"

	"github.com/entropy-fabric/entropy/persistence/sqlite3"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum returns the CRC-32C of an event's row. The ID, the entity and the type are left out:
// SQLite compares them with their indexes.
func checksum(body []byte, ts, received int64, origin string) int64 {
	rest := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, 16+len(origin)), uint64(ts)), uint64(received))
	return int64(crc32.Update(crc32.Checksum(body, castagnoli), castagnoli, append(rest, origin...)))
}

// checksumsFrom is the first format that has checksums.
const checksumsFrom = 5

// Verify reads a whole ledger of any format, changes nothing, and returns the first damage that
// it finds. A file that does not exist is whole.
func Verify(ctx context.Context, path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	db, err := sql.Open("sqlite3", dsn(path, url.Values{"mode": {"ro"}}))
	if err != nil {
		return err
	}
	defer db.Close() //nolint:errcheck // it was only read
	if err := sqlite3.CheckIntegrity(ctx, db); err != nil {
		return err
	}
	var format int
	if err := db.QueryRowContext(ctx, "PRAGMA user_version").Scan(&format); err != nil || format < checksumsFrom {
		return err
	}
	rows, err := db.QueryContext(ctx, "SELECT id, body, ts, received_at, origin, crc FROM event WHERE crc IS NOT NULL")
	if err != nil {
		return err
	}
	defer rows.Close() //nolint:errcheck // rows.Err says what matters
	for rows.Next() {
		var id, origin string
		var body sql.RawBytes
		var ts, received, crc int64
		if err := rows.Scan(&id, &body, &ts, &received, &origin, &crc); err != nil {
			return err
		}
		if checksum(body, ts, received, origin) != crc {
			return fmt.Errorf("event %s does not match its checksum", id)
		}
	}
	return rows.Err()
}
