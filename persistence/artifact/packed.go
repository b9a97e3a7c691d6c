package artifact

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/persistence/sqlite3" // registers the driver, too
)

// Most jobs print only a few lines, yet a file costs an inode and at least 4 KiB. The small logs of finished jobs
// are therefore packed into one SQLite database.

// PackedFile is the name of the database of small logs in the store's directory.
const PackedFile = "output.db"

const (
	packBelow     = 64 << 10 // logs smaller than this many bytes are packed
	packBatchSize = 500      // logs per transaction
)

type packed struct {
	path string

	mu     sync.Mutex
	db     *sql.DB // opened on first use
	absent bool    // the database file does not exist, as in a store of an earlier release
}

// open returns the database, or nil if it does not exist and create is false.
func (p *packed) open(create bool) (*sql.DB, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.db != nil || p.absent && !create {
		return p.db, nil
	}
	if _, err := os.Stat(p.path); errors.Is(err, fs.ErrNotExist) && !create {
		p.absent = true
		return nil, nil //nolint:nilnil // there is none, and nothing is wrong
	}
	q := url.Values{"_journal_mode": {"WAL"}, "_synchronous": {"FULL"}, "_busy_timeout": {"5000"}, "_stmt_cache_size": {"8"}, sqlite3.Shrinkable: {"2"}}
	u := url.URL{Scheme: "file", OmitHost: true, Path: p.path, RawQuery: q.Encode()}
	db, err := sql.Open("sqlite3", u.String())
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(1)
	if _, err := db.Exec(`CREATE TABLE IF NOT EXISTS output(
		assignment TEXT NOT NULL, stream TEXT NOT NULL,
		size INTEGER NOT NULL, -- of the output; data is shorter when it is compressed with zstd
		data BLOB NOT NULL, PRIMARY KEY (assignment, stream)) STRICT, WITHOUT ROWID;` + checksumTable); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	_ = sqlite3.MakeShrinkable(context.Background(), db) // on failure, ShrinkLogs tries again
	p.db, p.absent = db, false
	return db, os.Chmod(p.path, 0o600)
}

func (p *packed) close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.db == nil {
		return nil
	}
	return p.db.Close()
}

// read returns a packed log and whether it exists.
func (p *packed) read(a entropy.AssignmentID, stream string) ([]byte, bool, error) {
	db, err := p.open(false)
	if err != nil || db == nil {
		return nil, false, err
	}
	var size int
	var data []byte
	var crc sql.Null[uint32]
	err = db.QueryRow("SELECT size, data, crc FROM "+outputWithChecksum+" WHERE assignment=? AND stream=?", string(a), stream).Scan(&size, &data, &crc)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	if data, err = expand(data, size, crc); err != nil {
		return nil, false, entropy.Errorf(entropy.CodeConflict, "the stored output is damaged: %v", err).WithHint("a standby or a backup may have an intact copy")
	}
	return data, true, nil
}

const outputWithChecksum = "output LEFT JOIN checksum USING (assignment, stream, size)"

// expand decompresses a row's data and verifies its size and checksum.
func expand(data []byte, size int, crc sql.Null[uint32]) (_ []byte, err error) {
	if len(data) < size {
		var d *zstd.Decoder
		if d, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1)); err == nil {
			data, err = d.DecodeAll(data, nil)
			d.Close()
		}
	}
	if err == nil && len(data) != size {
		err = fmt.Errorf("it has %d bytes of %d", len(data), size)
	}
	if err == nil && crc.Valid && crc.V != crc32.Checksum(data, castagnoli) {
		err = errors.New("it does not match its checksum")
	}
	return data, err
}

// size returns the uncompressed size of a packed log, or 0 if it does not exist.
func (p *packed) size(a entropy.AssignmentID, stream string) (size int64, err error) {
	db, err := p.open(false)
	if err != nil || db == nil {
		return 0, err
	}
	err = db.QueryRow("SELECT coalesce(max(size), 0) FROM output WHERE assignment=? AND stream=?", string(a), stream).Scan(&size)
	return size, err
}

// storedSize returns the stored size of an assignment's packed logs, and whether it has any.
func (p *packed) storedSize(a entropy.AssignmentID) (bytes int64, there bool, err error) {
	db, err := p.open(false)
	if err != nil || db == nil {
		return 0, false, err
	}
	err = db.QueryRow("SELECT coalesce(sum(length(data)), 0), count(*) > 0 FROM output WHERE assignment=?", string(a)).Scan(&bytes, &there)
	return bytes, there, err
}

// remove deletes the packed logs and checksums of the given assignments.
func (p *packed) remove(ids []entropy.AssignmentID) error {
	db, err := p.open(false)
	if err != nil || db == nil {
		return err
	}
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	for _, id := range ids {
		if _, err := tx.Exec("DELETE FROM output WHERE assignment=?; DELETE FROM checksum WHERE assignment=?", string(id), string(id)); err != nil {
			return errors.Join(err, tx.Rollback())
		}
	}
	return tx.Commit()
}

// ShrinkLogs shrinks [PackedFile], so that the file system regains the space of deleted logs.
func (s *Store) ShrinkLogs(ctx context.Context) error {
	err := sqlite3.Shrink(ctx, func(step func(*sql.DB) error) error {
		if err := s.enter(); err != nil {
			return err
		}
		defer s.leave()
		db, err := s.packed.open(false)
		if err != nil || db == nil {
			return err
		}
		return step(db)
	})
	if err != nil && ctx.Err() == nil {
		return s.fault("release disk space", err)
	}
	return err
}

// PackLogs computes checksums for the logs last written before the given time, and moves the small ones into
// [PackedFile]. It returns the number of files removed. It skips any log that it cannot read or remove, and returns
// the first such error after packing the others.
func (s *Store) PackLogs(ctx context.Context, before time.Time) (n int, err error) {
	z, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return 0, err
	}
	defer z.Close() //nolint:errcheck // it holds nothing
	p := packing{s: s, z: z}
	for i := range digits {
		for some := range slices.Chunk(p.list(s.path(logDir, digits[i:i+1]), before), packBatchSize) {
			if err := p.packBatch(ctx, some); err != nil {
				return p.removed, cmp.Or(ctx.Err(), s.fault("pack output", err))
			}
		}
	}
	if p.skipped != nil {
		return p.removed, s.fault("pack output", p.skipped)
	}
	return p.removed, nil
}

// packing is one run of PackLogs.
type packing struct {
	s       *Store
	z       *zstd.Encoder
	removed int   // files removed
	skipped error // the first error that caused a file or directory to be skipped
}

// idleLog is a log that has stopped growing.
type idleLog struct {
	logSum
	small bool   // small enough to pack
	data  []byte // a small log's content, possibly compressed
}

// list returns the logs in dir that were last written before the given time.
func (p *packing) list(dir string, before time.Time) (logs []idleLog) {
	files, err := os.ReadDir(dir)
	p.skipped = cmp.Or(p.skipped, err)
	for _, e := range files {
		a, stream := splitLogName(e.Name())
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() && info.ModTime().Before(before) && checkLog(a, stream) == nil {
			logs = append(logs, idleLog{assignment: a, stream: stream, small: info.Size() < packBelow && !exists(p.s.logPath(a, stream)+".end")})
		}
	}
	return logs
}

// packBatch checksums a batch of logs and packs the small ones. It removes a file only after the commit is durable.
func (p *packing) packBatch(ctx context.Context, logs []idleLog) error {
	if err := p.s.enter(); err != nil {
		return err
	}
	defer p.s.leave()
	db, err := p.s.packed.open(true)
	if err != nil {
		return err
	}
	var read []idleLog
	for _, l := range logs {
		if !l.small {
			var summed int64
			if err := db.QueryRowContext(ctx, "SELECT coalesce(max(size), 0) FROM checksum WHERE assignment=? AND stream=?",
				l.assignment, l.stream).Scan(&summed); err != nil {
				return err
			}
			if p.s.LogSize(l.assignment, l.stream) <= summed {
				continue
			}
		}
		if err := p.readLog(ctx, &l); err == nil {
			read = append(read, l)
		} else if !errors.Is(err, fs.ErrNotExist) { // else it was pruned meanwhile
			p.skipped = cmp.Or(p.skipped, err)
		}
	}
	if err := storeLogs(db, read); err != nil {
		return err
	}
	for _, l := range read {
		if l.small {
			p.dropFile(l.logSum)
		}
	}
	return ctx.Err()
}

// readLog fills in the checksum of a log, and the data of a small one.
func (p *packing) readLog(ctx context.Context, l *idleLog) (err error) {
	if !l.small {
		l.logSum, err = p.s.sumLog(ctx, l.assignment, l.stream)
		return err
	}
	if l.data, err = os.ReadFile(p.s.logPath(l.assignment, l.stream)); err != nil {
		return err
	}
	l.size, l.crc = int64(len(l.data)), crc32.Checksum(l.data, castagnoli)
	if shorter := p.z.EncodeAll(l.data, nil); len(shorter) < len(l.data) {
		l.data = shorter
	}
	return nil
}

// storeLogs commits checksums and small logs. It replaces an existing checksum or row only if the log has grown. A
// damaged log therefore keeps failing its original checksum, and a truncated file cannot overwrite a complete row.
func storeLogs(db *sql.DB, logs []idleLog) error {
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // it was committed, or is not wanted
	for _, l := range logs {
		if l.size > 0 {
			_, err = tx.Exec(`INSERT INTO checksum VALUES (?,?,?,?) ON CONFLICT (assignment, stream)
				DO UPDATE SET size=excluded.size, crc=excluded.crc WHERE excluded.size > size`, l.assignment, l.stream, l.size, l.crc)
		}
		if err == nil && l.small {
			_, err = tx.Exec(`INSERT INTO output(assignment, stream, size, data) VALUES (?,?,?,?) ON CONFLICT (assignment, stream)
				DO UPDATE SET size=excluded.size, data=excluded.data WHERE excluded.size > size`, l.assignment, l.stream, l.size, l.data)
		}
		if err != nil {
			return err
		}
	}
	return tx.Commit()
}

// dropFile removes the file of a packed log, unless the file has grown since it was packed.
func (p *packing) dropFile(l logSum) {
	lock := p.s.logs.of(l.assignment, l.stream)
	lock.Lock()
	defer lock.Unlock()
	path := p.s.logPath(l.assignment, l.stream)
	if info, err := os.Stat(path); err != nil || info.Size() != l.size || exists(path+".end") {
		return
	}
	if err := removeIfThere(path); err != nil {
		p.skipped = cmp.Or(p.skipped, err)
		return
	}
	p.removed++
}

// unpack copies a log from the database back to a file, so that it can be appended to. Readers prefer the file to the
// database row, so an incomplete file would hide data. The file is therefore synced, and removed after any failure.
func (s *Store) unpack(a entropy.AssignmentID, stream string) error {
	data, ok, err := s.packed.read(a, stream)
	if err != nil || !ok {
		return err
	}
	f, err := os.OpenFile(s.logPath(a, stream), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err = s.disk.write(f, data, 0); err == nil {
		err = s.disk.sync(f)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}
