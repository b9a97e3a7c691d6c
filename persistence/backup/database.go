package backup

import (
	"context"
	"database/sql/driver"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/entropy-fabric/entropy/internal/host/system"
)

// database is a consistent snapshot of a SQLite database that other connections may be writing.
//
// It holds a read transaction, which stops SQLite from checkpointing newer pages from the write-ahead log (WAL) into
// the main file. It then reads both files directly, so it copies only the pages needed and never blocks writers.
// A page comes from the WAL if that has a committed version, and otherwise from the main file.
type database struct {
	conn  driver.Conn
	main  *os.File // never closed; see the function keep
	wal   *os.File // nil if there is no WAL
	head  [walHead]byte
	page  int64
	size  int64
	pages map[uint32]int64 // the WAL offset of each page's latest committed version

	after *database // if set, pages covers only the commits after this earlier snapshot
	end   int64     // the WAL offset after the last commit
	sum   checksum  // the running WAL checksum at end
}

// Sizes in a write-ahead log; see https://sqlite.org/fileformat2.html#walformat.
const (
	walHead   = 32
	frameHead = 24
)

// openDatabase opens a snapshot of a database. The caller must close it.
func openDatabase(ctx context.Context, path string) (*database, error) {
	return openAfter(ctx, path, nil, nil)
}

// openAfter opens a snapshot whose pages field lists only the changes since the given earlier snapshot, which must
// still be open. If conn is not nil, it must be an idle connection, and the snapshot takes ownership of it.
func openAfter(ctx context.Context, path string, before *database, conn driver.Conn) (_ *database, err error) {
	d := &database{after: before, conn: conn}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("read %s: %w", path, err), d.close())
		}
	}()
	if d.main, err = keep(path); err != nil {
		return nil, err
	}
	u := url.URL{Scheme: "file", OmitHost: true, Path: path, RawQuery: "mode=ro&_query_only=1&_mutex=no&_busy_timeout=5000"}
	if d.conn == nil {
		if d.conn, err = new(sqlite3.SQLiteDriver).Open(u.String()); err != nil {
			return nil, err
		}
	}
	ask := d.conn.(driver.QueryerContext)
	if _, err = d.conn.(driver.ExecerContext).ExecContext(ctx, "BEGIN", nil); err != nil {
		return nil, err
	}
	rows, err := ask.QueryContext(ctx, "SELECT count(*) FROM sqlite_schema", nil) // the transaction begins with the first read
	if err == nil {
		err = errors.Join(rows.Next(make([]driver.Value, 1)), rows.Close())
	}
	if err != nil {
		return nil, err
	}
	return d, d.readLayout(path)
}

// readLayout reads the page size and database size, and scans the WAL.
func (d *database) readLayout(path string) error {
	var head [100]byte
	if _, err := d.main.ReadAt(head[:], 0); err != nil {
		return err
	}
	if d.page = int64(binary.BigEndian.Uint16(head[16:])); d.page == 1 {
		d.page = 1 << 16
	}
	if d.page < 512 || d.page&(d.page-1) != 0 {
		return errors.New("it is not a database")
	}
	info, err := d.main.Stat()
	if err != nil {
		return err
	}
	size := info.Size()
	if d.after != nil {
		size = d.after.size
	}
	d.size = size
	d.wal, err = os.Open(sidecar(path, "-wal"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for again := true; again && err == nil; { // the WAL may be reset during the scan
		d.size, d.pages = size, nil
		if err = d.scan(); err == nil {
			again, err = d.walWasReset()
		}
	}
	return err
}

// sidecar returns the path of a database's -wal or -shm file. SQLite keeps them beside the target of a symbolic link.
func sidecar(path, suffix string) string {
	if _, err := os.Readlink(path); err == nil {
		path = resolve(path)
	}
	return path + suffix
}

// walWasReset reports whether SQLite has reset the WAL since it was scanned.
func (d *database) walWasReset() (bool, error) {
	var head [walHead]byte
	if _, err := d.wal.ReadAt(head[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	return head != d.head, nil
}

// scan finds the WAL's committed frames: those with a valid checksum chain, up to the last commit frame.
func (d *database) scan() error {
	clear(d.head[:])
	switch _, err := io.ReadFull(io.NewSectionReader(d.wal, 0, walHead), d.head[:]); {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return nil
	case err != nil:
		return err
	}
	magic := binary.BigEndian.Uint32(d.head[:])
	if magic&^1 != 0x377f0682 || int64(binary.BigEndian.Uint32(d.head[8:])) != d.page {
		return nil // the WAL was never written
	}
	sum := checksum{order: binary.LittleEndian}
	if magic&1 == 1 {
		sum.order = binary.BigEndian
	}
	if sum.add(d.head[:24]); !sum.is(d.head[24:]) {
		return nil
	}
	start := int64(walHead)
	if b := d.after; b != nil && b.head == d.head && b.end > 0 {
		start, sum = b.end, b.sum
	}
	d.end, d.sum = start, sum
	r := io.NewSectionReader(d.wal, start, 1<<62)
	frame := make([]byte, frameHead+d.page)
	d.pages = make(map[uint32]int64)
	open := make(map[uint32]int64) // the pages of the current transaction
	for at := start; ; at += int64(len(frame)) {
		if _, err := io.ReadFull(r, frame); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		} else if err != nil {
			return err
		}
		sum.add(frame[:8])
		sum.add(frame[frameHead:])
		if string(frame[8:16]) != string(d.head[16:24]) || !sum.is(frame[16:]) {
			return nil // the rest predates a WAL reset or is still being written
		}
		open[binary.BigEndian.Uint32(frame)] = at + frameHead
		if pages := binary.BigEndian.Uint32(frame[4:]); pages > 0 {
			for no, place := range open {
				d.pages[no] = place
			}
			clear(open)
			d.size = int64(pages) * d.page
			d.end, d.sum = at+int64(len(frame)), sum
		}
	}
}

// ReadAt implements [io.ReaderAt] for whole pages.
func (d *database) ReadAt(p []byte, off int64) (int, error) {
	if off >= d.size {
		return 0, io.EOF
	}
	p = p[:min(int64(len(p)), d.size-off)]
	if err := d.read(p, off); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (d *database) read(p []byte, off int64) error {
	n, err := d.main.ReadAt(p, off)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	clear(p[n:]) // these pages exist only in the WAL
	if len(d.pages) == 0 {
		return nil
	}
	took := false
	for at := int64(0); at < int64(len(p)); at += d.page {
		place, ok := d.pages[uint32((off+at)/d.page)+1]
		if !ok {
			continue
		}
		if _, err := d.wal.ReadAt(p[at:at+d.page], place); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		took = true
	}
	if !took {
		return nil
	}
	// If the WAL was reset, reread from the main file. SQLite resets the WAL only after a full checkpoint, and
	// checkpoints no newer page while this transaction is open.
	if anew, err := d.walWasReset(); err != nil || !anew {
		return err
	}
	d.pages = nil
	return d.read(p, off)
}

// hasNewCommits reports whether anything may have been committed since the snapshot.
func (d *database) hasNewCommits(path string) bool {
	if d.wal == nil {
		_, err := os.Stat(sidecar(path, "-wal"))
		return err == nil
	}
	if anew, err := d.walWasReset(); err != nil || anew {
		return true
	}
	var frame [frameHead]byte
	_, err := d.wal.ReadAt(frame[:], max(d.end, walHead))
	return err == nil && string(frame[8:16]) == string(d.head[16:24])
}

func (d *database) close() error {
	var errs []error
	if d.conn != nil {
		errs = append(errs, d.conn.Close())
	}
	if d.wal != nil {
		errs = append(errs, d.wal.Close())
	}
	return errors.Join(errs...)
}

// checksum is SQLite's running WAL checksum.
type checksum struct {
	order  binary.ByteOrder
	s0, s1 uint32
}

func (c *checksum) add(p []byte) {
	for ; len(p) >= 8; p = p[8:] {
		c.s0 += c.order.Uint32(p) + c.s1
		c.s1 += c.order.Uint32(p[4:]) + c.s0
	}
}

func (c *checksum) is(p []byte) bool {
	return c.s0 == binary.BigEndian.Uint32(p) && c.s1 == binary.BigEndian.Uint32(p[4:])
}

// rollbackSuffix names a database's rollback journal, which SQLite uses until a new database is in WAL mode.
const rollbackSuffix = "-journal"

// isSidecar reports whether name is a SQLite WAL, shared-memory or rollback journal file. Such a file would corrupt
// a copy of the database taken at a different time.
func isSidecar(name string) bool {
	return strings.HasSuffix(name, "-wal") || strings.HasSuffix(name, "-shm") || strings.HasSuffix(name, ".db"+rollbackSuffix)
}

// rollBack undoes a transaction that a crash left in a rollback journal. Until then, SQLite refuses read-only
// connections. Calling it during a live transaction is safe, because SQLite's locks prevent the rollback.
func rollBack(path string) error {
	if _, err := os.Stat(path + rollbackSuffix); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return checkpoint(context.Background(), path, "PASSIVE") // any read on a writable connection triggers the rollback
}

// isDatabase reports whether path is a SQLite database. It examines only files named *.db, and first runs crash
// recovery on the file, which may leave it empty.
func isDatabase(path string) (bool, error) {
	if !strings.HasSuffix(path, ".db") {
		return false, nil
	}
	f, err := keep(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if err := rollBack(path); err != nil {
		return false, fmt.Errorf("recover %s: %w", path, err)
	}
	const magic = "SQLite format 3\x00"
	head := make([]byte, len(magic))
	_, err = f.ReadAt(head, 0)
	return err == nil && string(head) == magic, nil
}

// kept caches the database files that this process has opened, by device and inode.
var kept = struct {
	sync.Mutex
	files map[system.File]*os.File
}{files: make(map[system.File]*os.File)}

// keep opens a database file once and never closes it. Closing any descriptor for the file would release the POSIX
// locks that SQLite holds on it in this process.
func keep(path string) (*os.File, error) {
	kept.Lock()
	defer kept.Unlock()
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	id := system.FileOf(info)
	id.Changed = time.Time{} // a modified file is still the same file
	if f := kept.files[id]; f != nil {
		return f, nil
	}
	f, err := os.Open(path)
	if err == nil {
		kept.files[id] = f
	}
	return f, err
}
