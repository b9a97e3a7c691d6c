// Package jobfs reads and removes files that a job controls. A job can put a FIFO in the place of any file, and make
// directories of any size and depth. Package os would then block, or run out of memory or file descriptors.
package jobfs

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
)

const (
	maxEntries = 1_000_000 // in one directory
	maxPath    = 4096      // bytes
	maxListed  = 256 << 20 // bytes of paths in one walk, counting entrySize more for each
	entrySize  = 128
)

// ErrTooMany means that a directory or tree has too many entries to list.
var ErrTooMany = errors.New("too many files")

// TooMany returns the error for a search that reached its memory limit, in bytes, at the given path.
func TooMany(name string, limit int) error {
	return fmt.Errorf("%w: listing them needs more than %d MiB of memory (stopped at %.200q)", ErrTooMany, limit>>20, name)
}

// Open opens a regular file for reading, and rejects any other kind without blocking.
func Open(name string) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		f.Close()
		return nil, cmp.Or(err, fmt.Errorf("%s is not a regular file", name))
	}
	return f, nil
}

// ReadDir returns a directory's entries, sorted by name.
func ReadDir(root *os.Root, name string) ([]fs.DirEntry, error) { return readDir(root.OpenFile, name) }

// opener is [os.OpenFile], or that method of a root.
type opener func(name string, flag int, perm fs.FileMode) (*os.File, error)

func readDir(open opener, name string) ([]fs.DirEntry, error) {
	if len(name) > maxPath {
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.ENAMETOOLONG}
	}
	list, err := readSome(open, name, maxEntries+1)
	if len(list) > maxEntries {
		return nil, fmt.Errorf("%w in %.200q: the limit is %d", ErrTooMany, name, maxEntries)
	}
	slices.SortFunc(list, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return list, err
}

// readSome returns up to n entries of a directory.
func readSome(open opener, name string, n int) ([]fs.DirEntry, error) {
	f, err := open(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	list, err := f.ReadDir(n)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return list, err
}

// Walk is like [fs.WalkDir]. It passes an error to visit for a directory that is too deep, or makes the tree too large.
func Walk(root *os.Root, name string, visit fs.WalkDirFunc) error {
	return fs.WalkDir(&walk{FS: root.FS(), root: root}, name, visit)
}

// walk is the file system of one [Walk].
type walk struct {
	fs.FS
	root   *os.Root
	listed int
}

func (w *walk) Stat(name string) (fs.FileInfo, error) { return w.root.Stat(name) }

func (w *walk) ReadDir(name string) ([]fs.DirEntry, error) {
	list, err := ReadDir(w.root, name)
	if w.listed += listSize(name, list); w.listed > maxListed {
		return nil, TooMany(name, maxListed)
	}
	return list, err
}

// listSize estimates the memory for the paths of a directory's entries.
func listSize(dir string, list []fs.DirEntry) (size int) {
	for _, e := range list {
		size += entrySize + len(dir) + len(e.Name())
	}
	return size
}

// IsEnvironment reports whether a directory is an installed Python or conda environment.
func IsEnvironment(root *os.Root, dir string) bool {
	return slices.ContainsFunc([]string{"/pyvenv.cfg", "/conda-meta"}, func(marker string) bool {
		_, err := root.Lstat(dir + marker)
		return err == nil
	})
}
