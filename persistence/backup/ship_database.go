package backup

import (
	"context"
	"database/sql/driver"
	"errors"
	"io"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/mattn/go-sqlite3"
)

// tail is the replication state of one database.
type tail struct {
	*database             // the snapshot last sent; nil before the first
	spare     driver.Conn // the previous snapshot's connection, reused because opening one costs more than a round
	tried     int64       // the WAL's length at the last attempt to reset it
	released  version     // for a database that is not in WAL mode, the version last sent
	sums      *pageSums   // page checksums of the snapshot last sent
	shm       *os.File    // the -shm file, or nil; like the main file, it is never closed
	index     walIndex    // the WAL index header at the last check
}

// version identifies the content of a database that is not in WAL mode: each commit changes its header.
type version struct {
	file   *os.File
	header [100]byte
}

func versionOf(file *os.File) version {
	v := version{file: file}
	_, _ = file.ReadAt(v.header[:], 0) // an unreadable header simply counts as changed
	return v
}

// releaseUnlessWAL ends the read transaction on a database that is not in WAL mode, such as a new one. In such a
// database, a reader blocks all writers, including the one that would turn WAL mode on.
func (t *tail) releaseUnlessWAL() error {
	const readVersion, wal = 19, 2 // see https://sqlite.org/fileformat2.html#file_format_version_numbers
	sent := versionOf(t.main)
	if sent.header[readVersion] == wal {
		return nil
	}
	err := t.close()
	t.released = sent
	return err
}

func (t *tail) close() (err error) {
	if t.database != nil {
		err = t.database.close()
	}
	if t.spare != nil {
		err = errors.Join(err, t.spare.Close())
	}
	*t = tail{}
	return err
}

// database sends the pages of a database that the standby lacks.
func (s *Ship) database(ctx context.Context, rel string) error {
	path := filepath.Join(s.Dir, rel)
	t := s.tails[rel]
	if t == nil {
		t = new(tail)
		s.tails[rel] = t
	}
	file, err := keep(path)
	if errors.Is(err, fs.ErrNotExist) && rel != s.Journal && (t.database == nil || !s.Checks.needs(rel)) || s.ignores(rel, err) {
		return nil
	}
	if err == nil && t.database != nil && t.main != file && s.Checks.needs(rel) {
		err = errors.New("it was replaced")
	}
	if err != nil {
		return s.Checks.report(rel, err)
	}
	if t.database == nil && t.released == versionOf(file) {
		return nil
	}
	if t.database == nil || t.main != file { // the database is new or was replaced
		if is, err := isDatabase(path); err != nil || !is && rel != s.Journal && (len(s.Pages[rel]) <= pageSum || !s.Checks.needs(rel)) {
			return errors.Join(err, t.close()) // the database is still being created
		}
		if err := errors.Join(t.close(), s.compare(ctx, t, path, rel)); err != nil {
			return err
		}
		return t.releaseUnlessWAL()
	}
	index := readIndex(t.shm)
	if t.hasNewCommits(path) {
		if err := s.sendChanges(ctx, t, path, rel); err != nil {
			return err
		}
	}
	if err := t.checkLog(index); err != nil {
		return s.Checks.report(rel, err)
	}
	if t.end < s.LogLimit {
		t.tried = 0
	} else if t.end > t.tried+s.LogLimit/32 {
		// A reader prevents a WAL reset unless the WAL was fully checkpointed when the reader began. So checkpoint it
		// and take a new snapshot.
		t.tried = t.end
		return errors.Join(checkpoint(ctx, path, "PASSIVE"), s.sendChanges(ctx, t, path, rel))
	}
	return nil
}

// checkpoint copies a database's write-ahead log into its main file.
func checkpoint(ctx context.Context, path, mode string) error {
	u := url.URL{Scheme: "file", OmitHost: true, Path: path, RawQuery: "mode=rw&_synchronous=FULL&_busy_timeout=5000"}
	conn, err := new(sqlite3.SQLiteDriver).Open(u.String())
	if err != nil {
		return err
	}
	_, err = conn.(driver.ExecerContext).ExecContext(ctx, "PRAGMA wal_checkpoint("+mode+")", nil)
	return errors.Join(err, conn.Close())
}

// advance moves the snapshot to the newest commit, and returns the numbers of the pages that have changed. It verifies
// the previous version of each, because SQLite builds the new version from the old one and would carry any damage over.
func (t *tail) advance(ctx context.Context, path string) (changed []uint32, err error) {
	before, spare := t.database, t.spare
	t.spare = nil
	d, err := openAfter(ctx, path, before, spare)
	if err != nil {
		return nil, err
	}
	t.database, d.after = d, nil
	changed = slices.Sorted(maps.Keys(d.pages))
	page := make([]byte, d.page)
	for i := 0; t.sums != nil && err == nil && i < len(changed); i++ {
		err = t.sums.check(before, page, int64(changed[i]-1)*d.page)
	}
	if before.head == d.head && before.pages != nil {
		maps.Copy(before.pages, d.pages)
		d.pages = before.pages
	}
	if _, failed := before.conn.(driver.ExecerContext).ExecContext(context.WithoutCancel(ctx), "ROLLBACK", nil); failed == nil {
		t.spare, before.conn = before.conn, nil
	}
	return changed, errors.Join(err, before.close())
}

// sendChanges sends the pages committed since the previous snapshot.
func (s *Ship) sendChanges(ctx context.Context, t *tail, path, rel string) error {
	changed, err := t.advance(ctx, path)
	page := make([]byte, t.page)
	for i := 0; err == nil && i < len(changed); i++ {
		off := int64(changed[i]-1) * t.page
		if err = t.read(page, off); err != nil {
			break
		}
		t.sums.set(page, off, t.size)
		if err := s.write(record{File: rel, Off: off, Len: t.page, Size: t.size, Pages: true}, page); err != nil {
			return err
		}
	}
	if err != nil && ctx.Err() == nil {
		return s.Checks.report(rel, err)
	}
	return err
}

// eachFile calls f for each file with the given suffix in the directories that hold databases.
func eachFile(dir, suffix string, f func(rel string) error) error {
	for _, sub := range []string{".", "store"} {
		entries, err := os.ReadDir(filepath.Join(dir, sub))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for _, e := range entries {
			if e.Type().IsRegular() && strings.HasSuffix(e.Name(), suffix) {
				if err := f(filepath.Join(sub, e.Name())); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// PageSums brings the databases of a standby up to its last commit, and returns [Ship.Pages].
func PageSums(dir string) (map[string][]byte, error) {
	if _, err := Recover(dir); err != nil {
		return nil, err
	}
	sums := make(map[string][]byte)
	return sums, eachFile(dir, ".db", func(rel string) error {
		f, err := os.Open(filepath.Join(dir, rel))
		if errors.Is(err, fs.ErrPermission) { // the database is then sent in full, if the control plane has it
			return nil
		} else if err != nil {
			return err
		}
		defer f.Close() //nolint:errcheck // it was only read
		var head [18]byte
		_, _ = f.ReadAt(head[:], 0) // on error the page size may be wrong, so no checksum matches and all pages are sent
		page := make([]byte, pageSize(head[:]))
		for {
			if _, err := io.ReadFull(f, page); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
				return nil
			} else if errors.Is(err, syscall.EIO) { // a bad sector: the database is sent whole
				delete(sums, rel)
				return nil
			} else if err != nil {
				return err
			}
			sums[rel] = append(sums[rel], sumOf(page)...)
		}
	})
}
