package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"database/sql/driver"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mattn/go-sqlite3"
)

// tail is a database that a standby has.
type tail struct {
	*database             // the moment that was sent; nil before the first
	spare     driver.Conn // of the moment before, for the next: opening one costs more than a round
	tried     int64       // the length of the log when resetting it was last tried
	released  version     // what was sent of a database that is not in WAL mode
}

// version identifies the content of a database that is not in WAL mode: each commit changes its header.
type version struct {
	file   *os.File
	header [100]byte
}

func versionOf(file *os.File) version {
	v := version{file: file}
	_, _ = file.ReadAt(v.header[:], 0) // an unreadable header matches none that was sent
	return v
}

// releaseUnlessWAL ends the read transaction on a database that is not in WAL mode, such as a new
// one. There a reader blocks all writers, including the one that would turn WAL mode on.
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

// database sends what the standby lacks of a database.
func (s *Ship) database(ctx context.Context, rel string) error {
	path := filepath.Join(s.Dir, rel)
	t := s.tails[rel]
	if t == nil {
		t = new(tail)
		s.tails[rel] = t
	}
	file, err := keep(path)
	if errors.Is(err, fs.ErrNotExist) && rel != s.Journal {
		return nil
	}
	if err != nil {
		return err
	}
	if t.database == nil && t.released == versionOf(file) {
		return nil
	}
	if t.database == nil || t.main != file { // or it was replaced
		if is, err := isDatabase(path); err != nil || !is && rel != s.Journal {
			return errors.Join(err, t.close()) // it is being created
		}
		if err := errors.Join(t.close(), s.compare(ctx, t, path, rel)); err != nil {
			return err
		}
		return t.releaseUnlessWAL()
	}
	if !t.moved(path) {
		return nil
	}
	if err := s.changes(ctx, t, path, rel); err != nil {
		return err
	}
	if t.end < s.LogLimit {
		t.tried = 0
	} else if t.end > t.tried+s.LogLimit/32 {
		// A reader keeps the log from being reset, unless all of the log was in the main file
		// when the reader began. So copy it there, and begin again.
		t.tried = t.end
		return errors.Join(checkpoint(ctx, path, "PASSIVE"), s.changes(ctx, t, path, rel))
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

const pageSum = 8 // bytes of a page's SHA-256 that identify it

func sumOf(page []byte) []byte {
	sum := sha256.Sum256(page)
	return sum[:pageSum]
}

// compare sends the pages that differ from the standby's, or all if it has none.
func (s *Ship) compare(ctx context.Context, t *tail, path, rel string) (err error) {
	if t.database, err = openDatabase(ctx, path); err != nil {
		t.database = nil
		return err
	}
	theirs := s.Pages[rel]
	delete(s.Pages, rel)
	buf := make([]byte, databasePiece)
	for off := int64(0); off < t.size; off += int64(len(buf)) {
		n, err := t.ReadAt(buf, off)
		if err = errors.Join(err, ctx.Err()); err == nil && theirs == nil {
			err = s.write(record{File: rel, Mode: 0o600, Anew: true, Size: t.size, Off: off, Len: int64(n)}, buf[:n])
		}
		for at := int64(0); at < int64(n) && err == nil && theirs != nil; at += t.page {
			page, their := buf[at:at+t.page], theirs[min(len(theirs), int((off+at)/t.page)*pageSum):]
			if off+at == 0 || !bytes.HasPrefix(their, sumOf(page)) { // the first also sets the size
				err = s.write(record{File: rel, Pages: true, Size: t.size, Off: off + at, Len: t.page}, page)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// changes sends the pages that were committed since the last time.
func (s *Ship) changes(ctx context.Context, t *tail, path, name string) error {
	before, spare := t.database, t.spare
	t.spare = nil
	d, err := openAfter(ctx, path, before, spare)
	if err != nil {
		return err
	}
	t.database, d.after = d, nil
	page := make([]byte, d.page)
	for _, no := range slices.Sorted(maps.Keys(d.pages)) {
		if _, err = d.wal.ReadAt(page, d.pages[no]); err != nil {
			break
		}
		if err = s.write(record{File: name, Off: int64(no-1) * d.page, Len: d.page, Size: d.size, Pages: true}, page); err != nil {
			break
		}
	}
	if err == nil && len(d.pages) > 0 {
		var anew bool
		if anew, err = d.begunAnew(); anew {
			err = errors.New("the write-ahead log was reset while it was being read")
		}
	}
	if _, failed := before.conn.(driver.ExecerContext).ExecContext(context.WithoutCancel(ctx), "ROLLBACK", nil); failed == nil {
		t.spare, before.conn = before.conn, nil
	}
	return errors.Join(err, before.close())
}

// eachDatabase calls f with the databases of a data directory.
func eachDatabase(dir string, f func(rel string) error) error {
	for _, sub := range []string{".", "store"} {
		entries, err := os.ReadDir(filepath.Join(dir, sub))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for _, e := range entries {
			if e.Type().IsRegular() && strings.HasSuffix(e.Name(), ".db") {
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
	return sums, eachDatabase(dir, func(rel string) error {
		f, err := os.Open(filepath.Join(dir, rel))
		if err != nil {
			return err
		}
		defer f.Close() //nolint:errcheck // it was only read
		var head [18]byte
		_, _ = f.ReadAt(head[:], 0) // with a wrong page size no sum matches
		page := make([]byte, max(512, binary.BigEndian.Uint16(head[16:])))
		for {
			if _, err := io.ReadFull(f, page); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
				return nil
			} else if err != nil {
				return err
			}
			sums[rel] = append(sums[rel], sumOf(page)...)
		}
	})
}
