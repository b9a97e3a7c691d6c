package artifact

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/persistence/sqlite3" // registers the driver, too
)

// Most jobs print a few lines, and a file takes 4 KiB at least and an inode. So the small
// output of jobs that ended a while ago lies in one database.

// PackedFile is its name in the store's directory.
const PackedFile = "output.db"

const (
	packBelow = 64 << 10 // bytes of output that is packed
	packAtOne = 500      // logs of one transaction
)

type packed struct {
	path string

	mu     sync.Mutex
	db     *sql.DB // nil until there is something to do with it
	absent bool    // there is no file: most stores have none on their first day
}

// open returns the database, or nil when there is none and none is to be made.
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
	q := url.Values{"_journal_mode": {"WAL"}, "_synchronous": {"FULL"}, "_busy_timeout": {"5000"}, sqlite3.Shrinkable: {"2"}}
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
	_ = sqlite3.MakeShrinkable(context.Background(), db) // when it cannot now, it can when output goes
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

// read returns the output of a stream, and whether it is here.
func (p *packed) read(a entropy.AssignmentID, stream string) ([]byte, bool, error) {
	db, err := p.open(false)
	if err != nil || db == nil {
		return nil, false, err
	}
	var size int
	var data []byte
	err = db.QueryRow("SELECT size, data FROM output WHERE assignment=? AND stream=?", string(a), stream).Scan(&size, &data)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, false, nil
	}
	if err == nil && len(data) < size {
		var d *zstd.Decoder
		if d, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1)); err == nil {
			data, err = d.DecodeAll(data, make([]byte, 0, size))
			d.Close()
		}
	}
	if err == nil && len(data) != size {
		err = fmt.Errorf("it has %d bytes of %d", len(data), size)
	}
	return data, err == nil, err
}

// size returns how many bytes the output of a stream has; 0 when it is not here.
func (p *packed) size(a entropy.AssignmentID, stream string) (size int64, err error) {
	db, err := p.open(false)
	if err != nil || db == nil {
		return 0, err
	}
	err = db.QueryRow("SELECT coalesce(max(size), 0) FROM output WHERE assignment=? AND stream=?", string(a), stream).Scan(&size)
	return size, err
}

// weigh returns how many bytes the output of an attempt takes here, and whether it is here.
func (p *packed) weigh(a entropy.AssignmentID) (bytes int64, there bool, err error) {
	db, err := p.open(false)
	if err != nil || db == nil {
		return 0, false, err
	}
	err = db.QueryRow("SELECT coalesce(sum(length(data)), 0), count(*) > 0 FROM output WHERE assignment=?", string(a)).Scan(&bytes, &there)
	return bytes, there, err
}

// remove removes the output of attempts.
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

// ShrinkLogs gives room back to the disk that packed output had before it was removed.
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
		return s.fault("give room back", err)
	}
	return err
}

// PackLogs moves small output that nobody has added to since a time into one database, and gives
// such output of any size a checksum. It returns how many files are gone.
func (s *Store) PackLogs(ctx context.Context, before time.Time) (n int, err error) {
	z, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return 0, err
	}
	defer z.Close() //nolint:errcheck // it holds nothing
	for i := range digits {
		dir := s.path(logDir, digits[i:i+1])
		files, err := os.ReadDir(dir)
		if err != nil {
			return n, s.fault("pack output", err)
		}
		var some, small []string
		for at, e := range files {
			info, err := e.Info()
			if err == nil && info.Mode().IsRegular() && info.ModTime().Before(before) {
				if some = append(some, e.Name()); info.Size() < packBelow {
					small = append(small, e.Name())
				}
			}
			if len(some) < packAtOne && at < len(files)-1 || len(some) == 0 {
				continue
			}
			if err := ctx.Err(); err != nil {
				return n, err
			}
			if err := s.packSome(ctx, z, some, small); err != nil {
				return n, s.fault("pack output", err)
			}
			n, some, small = n+len(small), some[:0], small[:0]
		}
	}
	return n, nil
}

// packSome sums some logs, and moves the small ones. Each is in the database, on disk, before its file goes.
func (s *Store) packSome(ctx context.Context, z *zstd.Encoder, all, small []string) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	db, err := s.packed.open(true)
	if err == nil {
		err = s.sumSome(ctx, db, all)
	}
	if err != nil {
		return err
	}
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // it was committed, or is not wanted
	type log struct {
		assignment entropy.AssignmentID
		stream     string
		size       int
	}
	var there []log
	for _, name := range small {
		a, stream := splitLogName(name)
		if checkLog(a, stream) != nil || exists(s.logPath(a, stream)+".end") {
			continue
		}
		data, err := os.ReadFile(s.logPath(a, stream))
		if err != nil {
			return err
		}
		size := len(data)
		if shorter := z.EncodeAll(data, nil); len(shorter) < size {
			data = shorter
		}
		if data == nil {
			data = []byte{}
		}
		if _, err := tx.Exec("INSERT OR REPLACE INTO output(assignment, stream, size, data) VALUES (?,?,?,?)", a, stream, size, data); err != nil {
			return err
		}
		there = append(there, log{a, stream, size})
	}
	if err := tx.Commit(); err != nil {
		return err
	}
	for _, l := range there {
		if err := s.dropPacked(l.assignment, l.stream, l.size); err != nil {
			return err
		}
	}
	return nil
}

// dropPacked removes the file of a log that is in the database with so many bytes, unless
// somebody has added to it since.
func (s *Store) dropPacked(a entropy.AssignmentID, stream string, size int) error {
	lock := s.logs.of(a, stream)
	lock.Lock()
	defer lock.Unlock()
	path := s.logPath(a, stream)
	if info, err := os.Stat(path); err != nil || info.Size() != int64(size) || exists(path+".end") {
		return nil //nolint:nilerr // it has gone already
	}
	return removeIfThere(path)
}

// unpack writes a packed log back into a file: more is to be added to it.
func (s *Store) unpack(a entropy.AssignmentID, stream string) error {
	if exists(s.logPath(a, stream)) {
		return nil
	}
	data, ok, err := s.packed.read(a, stream)
	if err != nil || !ok {
		return err
	}
	return os.WriteFile(s.logPath(a, stream), data, 0o600)
}
