// Package longlog stores output of any length in bounded space, by keeping only its head and its tail.
//
//	NAME               the head: all that the size limit allows, except the tail
//	NAME.end/OFFSET    the tail: the newest parts of the rest, each named by its offset; at most 8 MiB
//
// Offsets always refer to the complete output, so a reader can follow a growing log across dropped ranges.
//
// One goroutine at a time may write to a log. Any process may read it meanwhile, because parts are only appended to
// and then removed whole.
package longlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
)

// Log identifies the files of one output stream.
type Log struct {
	Name  string // path of the head file
	Limit int64  // maximum total size of the files, in bytes; at least 8
}

const (
	// DefaultLimit is the size limit of a job's output stream. It is meant only to keep a program that prints in an endless
	// loop from filling a disk.
	DefaultLimit = 4 << 30
	// ShortLimit is the size limit at which the head is as long as the longest tail.
	ShortLimit = 16 << 20
)

// parts is the maximum number of files in a log's tail. Starting a new file removes the oldest, so a log that has
// reached its limit still keeps at least three quarters of a full tail.
const parts = 4

func (l Log) part() int64 { return min(l.Limit, ShortLimit) / (2 * parts) }
func (l Log) head() int64 { return l.Limit - parts*l.part() }
func (l Log) end() string { return l.Name + ".end" }

// slot returns the number of the part that the byte at an offset belongs to. It is negative if a gap has ended the head early.
func (l Log) slot(offset int64) int64 {
	if offset < l.head() {
		offset -= l.part() - 1 // round down
	}
	return (offset - l.head()) / l.part()
}

// Kept returns the offset at which the retained tail begins, for output of the given size. The bytes between the head
// and that offset are dropped.
func (l Log) Kept(size int64) int64 {
	if size <= l.Limit {
		return l.head()
	}
	return l.head() + (l.slot(size-1)-parts+1)*l.part()
}

// Writer opens the file for appending to a log of the given size. It returns the position to write at, and how many
// more bytes fit in that file. It removes parts that are no longer retained.
func (l Log) Writer(size int64) (f *os.File, at, room int64, err error) {
	if size < l.head() {
		if f, err = os.OpenFile(l.Name, os.O_CREATE|os.O_RDWR, 0o600); err != nil {
			return nil, 0, 0, err
		}
		if fi, err := f.Stat(); err != nil || fi.Size() == size {
			return f, size, l.head() - size, err
		}
		f.Close() // the head has ended early, at a gap or at a lower size limit
	}
	if err := os.Mkdir(l.end(), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, 0, 0, err
	}
	list, err := l.list()
	if err != nil {
		return nil, 0, 0, err
	}
	from, slot := size, l.slot(size)
	for _, offset := range list {
		if l.slot(offset) <= slot-parts {
			if err := os.Remove(l.path(offset)); err != nil {
				return nil, 0, 0, err
			}
		}
		if fi, err := os.Stat(l.path(offset)); err == nil && l.slot(offset) == slot && offset+fi.Size() == size {
			from = offset
		}
	}
	f, err = os.OpenFile(l.path(from), os.O_CREATE|os.O_RDWR, 0o600)
	return f, size - from, l.head() + (slot+1)*l.part() - size, err
}

// Skip advances the end of a log from size to a later offset, leaving a gap, and returns the new size. That ends the head. It does
// nothing while the head is shorter than a full tail, because every log keeps that much of its beginning.
func (l Log) Skip(size, to int64) (int64, error) {
	if size < parts*l.part() || to <= size {
		return size, nil
	}
	f, _, _, err := l.Writer(to)
	if err != nil {
		return size, err
	}
	return to, f.Close()
}

func (l Log) path(offset int64) string { return filepath.Join(l.end(), fmt.Sprintf("%020d", offset)) }

// list returns the offsets of the tail's parts, in order.
func (l Log) list() ([]int64, error) {
	entries, err := os.ReadDir(l.end())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	list := make([]int64, 0, len(entries))
	for _, e := range entries {
		if offset, perr := strconv.ParseInt(e.Name(), 10, 64); perr == nil {
			list = append(list, offset)
		}
	}
	return list, err
}

// Size returns the offset after the last byte, or 0 if the log does not exist.
func (l Log) Size() (int64, error) {
	for {
		list, err := l.list()
		if err != nil {
			return 0, err
		}
		name, from := l.Name, int64(0)
		if n := len(list); n > 0 {
			name, from = l.path(list[n-1]), list[n-1]
		}
		fi, err := os.Stat(name)
		switch {
		case err == nil:
			return from + fi.Size(), nil
		case !errors.Is(err, fs.ErrNotExist):
			return 0, err
		case from == 0:
			return 0, nil
		} // otherwise the part was just removed, so retry with the newer one
	}
}

// Room returns the total size of a log's files, and whether any exist.
func (l Log) Room() (bytes int64, there bool, err error) {
	list, err := l.list()
	if err != nil {
		return 0, false, err
	}
	names := []string{l.Name}
	for _, offset := range list {
		names = append(names, l.path(offset))
	}
	for _, name := range names {
		fi, err := os.Stat(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return 0, false, err
		}
		bytes, there = bytes+fi.Size(), true
	}
	return bytes, there, nil
}

// ReadAt reads from offset, at most to the end of one file. It returns the offset of the first byte read, which is
// greater than requested if that range was dropped. At the end of the log it returns no bytes and no error.
func (l Log) ReadAt(p []byte, offset int64) (n int, from int64, err error) {
	n, err = readAt(l.Name, p, offset)
	if n > 0 || err != nil {
		return n, offset, err
	}
	for {
		list, err := l.list()
		if err != nil {
			return 0, offset, err
		}
		gone, from := false, offset
		for i, start := range list {
			if i+1 < len(list) && list[i+1] <= offset {
				continue // try a later part
			}
			from = max(offset, start)
			n, err := readAt(l.path(start), p, from-start)
			if gone = errors.Is(err, fs.ErrNotExist); gone {
				break
			}
			if n > 0 || err != nil {
				return n, from, err
			}
		}
		if !gone {
			return 0, from, nil
		}
	}
}

// Tail returns up to n bytes from the end of the log.
func (l Log) Tail(n int) ([]byte, error) {
	size, err := l.Size()
	tail := make([]byte, 0, n)
	for offset := max(0, size-int64(n)); err == nil && len(tail) < n; {
		var k int
		var from int64
		k, from, err = l.ReadAt(tail[len(tail):n], offset)
		if k == 0 {
			break
		}
		tail, offset = tail[:len(tail)+k], from+int64(k)
	}
	return tail, err
}

func readAt(name string, p []byte, at int64) (int, error) {
	f, err := os.Open(name)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	n, err := f.ReadAt(p, at)
	if err == io.EOF {
		err = nil
	}
	return n, err
}

// Sync calls sync for the tail's directory and files. The caller must sync the head file.
func (l Log) Sync(sync func(*os.File) error) error {
	list, err := l.list()
	if err != nil || len(list) == 0 {
		return err
	}
	names := []string{l.end()}
	for _, offset := range list {
		names = append(names, l.path(offset))
	}
	for _, name := range names {
		f, err := os.Open(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		err = errors.Join(sync(f), f.Close())
		if err != nil {
			return err
		}
	}
	return nil
}

// Marker returns the line that is shown in place of dropped bytes.
func Marker(bytes int64) string {
	return fmt.Sprintf("\n[entropy: %d bytes of output are left out here]\n", bytes)
}
