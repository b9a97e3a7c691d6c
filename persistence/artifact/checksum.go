package artifact

import (
	"context"
	"database/sql"
	"errors"
	"hash/crc32"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/persistence/sqlite3"
)

// A log grows while its job runs, so its checksum is computed once it has stopped changing. One table holds the
// checksums of all logs, whether they are stored in the database or in files of their own.

const checksumTable = `CREATE TABLE IF NOT EXISTS checksum(
	assignment TEXT NOT NULL, stream TEXT NOT NULL,
	size INTEGER NOT NULL, -- of the output then
	crc INTEGER NOT NULL,  -- CRC-32C of the output as it is read
	PRIMARY KEY (assignment, stream)) STRICT, WITHOUT ROWID`

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// logSum is a row of the checksum table.
type logSum struct {
	assignment entropy.AssignmentID
	stream     string
	size       int64
	crc        uint32
}

// sumLog reads a whole log and returns its size and checksum.
func (s *Store) sumLog(ctx context.Context, a entropy.AssignmentID, stream string) (logSum, error) {
	sum := logSum{assignment: a, stream: stream}
	for ctx.Err() == nil {
		data, next, err := s.ReadLog(a, stream, sum.size, 0)
		if err != nil || next == sum.size {
			return sum, err
		}
		sum.size, sum.crc = next, crc32.Update(sum.crc, castagnoli, data)
	}
	return sum, ctx.Err()
}

// VerifyLogs checks every log that has a checksum. It returns the number of logs checked, and the damaged ones as
// ASSIGNMENT.STREAM. An error means that [PackedFile] is damaged or that ctx is done.
func (s *Store) VerifyLogs(ctx context.Context) (checked int, bad []string, err error) {
	db, err := s.packed.open(false)
	if err != nil || db == nil {
		return 0, nil, err
	}
	if err := sqlite3.CheckIntegrity(ctx, db); err != nil {
		return 0, nil, err
	}
	for want := (logSum{}); ; checked++ { // one query per row, because reading a log needs the only connection
		err := db.QueryRowContext(ctx, "SELECT assignment, stream, size, crc FROM checksum WHERE (assignment, stream) > (?, ?) ORDER BY assignment, stream LIMIT 1",
			want.assignment, want.stream).Scan(&want.assignment, &want.stream, &want.size, &want.crc)
		if errors.Is(err, sql.ErrNoRows) {
			return checked, bad, nil
		}
		if err != nil {
			return checked, bad, err
		}
		if got, err := s.sumLog(ctx, want.assignment, want.stream); err != nil || got != want && got.size <= want.size {
			bad = append(bad, string(want.assignment)+"."+want.stream)
		}
	}
}
