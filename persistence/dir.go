package persistence

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/files/filelock"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// LockFile is the name of a data directory's lock file. It contains the PID of the process that holds the lock.
const LockFile = "lock"

// Dir is a data directory that this process alone may use, until Close. Its
// methods are safe for concurrent use.
type Dir struct {
	path string
	mu   sync.Mutex
	lock *filelock.File // nil once closed
}

// OpenDir locks the data directory at path, creating it with mode 0700 if necessary. The kernel releases the lock
// when the process exits for any reason, so it is never stale.
//
// It returns an [entropy.Error] with CodeConflict if another process holds the lock, CodeInvalid if path is not
// usable as a data directory, or CodeDiskFull if there is no space to create it.
func OpenDir(path string) (*Dir, error) {
	if path == "" {
		return nil, entropy.Errorf(entropy.CodeInvalid, "no data directory is set").WithHint("set one with --data DIR")
	}
	abs, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("data directory %s: %w", path, err)
	}
	if err := makeDir(abs); err != nil {
		return nil, dirError(abs, err)
	}
	lock, err := lockFile(filepath.Join(abs, LockFile))
	if err != nil {
		return nil, dirError(abs, err)
	}
	return &Dir{path: abs, lock: &filelock.File{File: lock}}, nil
}

// Path returns the absolute path of the directory.
func (d *Dir) Path() string { return d.path }

// Join returns the absolute path of a file in the directory.
func (d *Dir) Join(elem ...string) string {
	return filepath.Join(append([]string{d.path}, elem...)...)
}

// Close unlocks the directory. It is idempotent. It leaves the lock file in place: if the file were removed, one
// process could lock the old file while another locked a new one.
func (d *Dir) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.lock == nil {
		return nil
	}
	err := errors.Join(d.lock.Truncate(0), d.lock.Close())
	d.lock = nil
	return err
}

// makeDir creates the directory and syncs its parent, so that a power cut cannot lose the directory and its journal.
func makeDir(path string) error {
	fi, err := os.Stat(path)
	switch {
	case err == nil && !fi.IsDir():
		return syscall.ENOTDIR
	case err == nil:
		return nil
	case !errors.Is(err, os.ErrNotExist):
		return err
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir fsyncs a directory, so that earlier creations, renames and removals in it survive a power cut.
func SyncDir(path string) error { return atomicfile.SyncDir(path) }

// heldError reports that another process holds the lock.
type heldError struct{ holder string }

func (e *heldError) Error() string { return "held by " + e.holder }

func lockFile(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := flock(f); err != nil {
		holder := readHolder(f)
		_ = f.Close() // nothing was written
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, &heldError{holder}
		}
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	pid := strconv.Itoa(os.Getpid()) + "\n"
	if err := errors.Join(f.Truncate(0), writeAt(f, pid)); err != nil {
		_ = filelock.File{File: f}.Close() // report the write error
		return nil, err
	}
	return f, nil
}

// flock takes the lock without blocking. It uses flock(2) because a fcntl(2) lock is released when the process
// closes any descriptor for the file.
func flock(f *os.File) error {
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

func writeAt(f *os.File, s string) error {
	_, err := f.WriteAt([]byte(s), 0)
	return err
}

func readHolder(f *os.File) string {
	b := make([]byte, 32)
	n, err := f.ReadAt(b, 0)
	pid, perr := strconv.Atoi(string(bytes.TrimSpace(b[:n])))
	if err != nil && !errors.Is(err, io.EOF) || perr != nil {
		return "another process"
	}
	return fmt.Sprintf("process %d", pid)
}

// dirError converts a file system error into one that explains the data directory's problem and its remedy.
func dirError(path string, err error) error {
	if held, ok := errors.AsType[*heldError](err); ok {
		return entropy.Errorf(entropy.CodeConflict, "the data directory %s is in use by %s", path, held.holder).
			WithHint("only one control plane can use a data directory: stop that process, or choose another --data")
	}
	switch {
	case errors.Is(err, syscall.ENOTDIR), errors.Is(err, os.ErrExist):
		return entropy.Errorf(entropy.CodeInvalid, "the data directory %s is not a directory", path).
			WithHint("remove the file, or choose another --data")
	case errors.Is(err, syscall.EROFS):
		return entropy.Errorf(entropy.CodeInvalid, "the file system of %s is read-only", path).
			WithHint("Linux remounts a file system read-only after a disk error: " +
				"check dmesg, run fsck and mount it again; if the disk is broken, restore a backup on another disk")
	case errors.Is(err, os.ErrPermission):
		at := path
		if e, ok := errors.AsType[*fs.PathError](err); ok {
			at = e.Path
		}
		return permissionError(path, at)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		if free, all, ierr := system.Inodes(existing(path)); ierr == nil && free == 0 && all > 0 {
			return entropy.Errorf(entropy.CodeDiskFull, "the file system of %s has no inodes left, so no file can be created even if space is free", path).
				WithHint("remove small files there; df -i shows how many inodes are free")
		}
		return entropy.Errorf(entropy.CodeDiskFull, "not enough disk space for the data directory %s", path).
			WithHint("free space on its file system, or choose another --data")
	}
	return fmt.Errorf("data directory %s: %w", path, err)
}

// existing returns path if it exists, and otherwise its nearest existing ancestor.
func existing(path string) string {
	for path != filepath.Dir(path) {
		if _, err := os.Stat(path); err == nil {
			break
		}
		path = filepath.Dir(path)
	}
	return path
}
