package dirwatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Watcher follows one directory tree. It is not safe for concurrent use.
type Watcher struct {
	root string
	skip func(rel string) bool
	fd   int
	dirs map[int]string // by watch descriptor
	buf  []byte
}

const events = unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVED_FROM | unix.IN_MOVED_TO | unix.IN_ATTRIB | unix.IN_ONLYDIR

// New watches root and its subdirectories, except the paths for which skip is true. It follows the symbolic links that
// exist at that time, and adds every file to the set found. Files directly in root count as changed when a writer
// closes them, and not with each write: the databases there are written all the time.
func New(root string, skip func(rel string) bool, found map[string]bool) (*Watcher, error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return nil, os.NewSyscallError("inotify_init", err)
	}
	w := &Watcher{root: root, skip: skip, fd: fd, dirs: make(map[int]string), buf: make([]byte, 64<<10)}
	if err := w.add(".", found); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

// add watches a directory before it lists it, so that no file is missed.
func (w *Watcher) add(dir string, found map[string]bool) error {
	mask := uint32(events | unix.IN_MODIFY)
	if dir == "." {
		mask = events | unix.IN_CLOSE_WRITE
	}
	wd, err := unix.InotifyAddWatch(w.fd, filepath.Join(w.root, dir), mask)
	var entries []fs.DirEntry
	if other, watched := w.dirs[wd]; watched && strings.HasPrefix(dir, strings.TrimPrefix(other+"/", "./")) && other != dir {
		return nil // a link to one of its own parents
	}
	if err == nil {
		w.dirs[wd] = dir
		entries, err = os.ReadDir(filepath.Join(w.root, dir))
	}
	if errors.Is(err, fs.ErrNotExist) && dir != "." {
		return nil
	}
	for _, e := range entries {
		switch rel := path.Join(dir, e.Name()); {
		case err != nil, w.skip(rel):
		case e.IsDir() || e.Type() == fs.ModeSymlink && w.leadsToDirectory(rel):
			err = w.add(rel, found)
		default:
			found[rel] = true
		}
	}
	return err
}

func (w *Watcher) leadsToDirectory(rel string) bool {
	info, err := os.Stat(filepath.Join(w.root, rel))
	return err == nil && info.IsDir()
}

// Changed adds to the given set the files that were created, written or removed since the last call. A directory that
// was moved away is added with a trailing slash. After an error the Watcher has missed changes, and the caller must
// replace it.
func (w *Watcher) Changed(found map[string]bool) error {
	for {
		n, err := unix.Read(w.fd, w.buf)
		if errors.Is(err, unix.EAGAIN) {
			return nil
		}
		if err != nil {
			return os.NewSyscallError("read inotify events", err)
		}
		for b := w.buf[:n]; len(b) > 0; {
			wd, mask, size := int32(binary.NativeEndian.Uint32(b)), binary.NativeEndian.Uint32(b[4:]), binary.NativeEndian.Uint32(b[12:])
			name := bytes.TrimRight(b[unix.SizeofInotifyEvent:][:size], "\x00")
			if err := w.event(int(wd), mask, string(name), found); err != nil {
				return err
			}
			b = b[unix.SizeofInotifyEvent+size:]
		}
		if n < len(w.buf)/2 { // the queue is drained; later changes belong to the next call
			return nil
		}
	}
}

func (w *Watcher) event(wd int, mask uint32, name string, found map[string]bool) error {
	dir, watched := w.dirs[wd]
	rel := path.Join(dir, name)
	switch {
	case mask&unix.IN_Q_OVERFLOW != 0:
		return errors.New("the inotify queue overflowed")
	case mask&unix.IN_IGNORED != 0:
		delete(w.dirs, wd)
	case !watched || name == "" || w.skip(rel):
	case mask&unix.IN_ISDIR == 0:
		found[rel] = true
	case mask&(unix.IN_CREATE|unix.IN_MOVED_TO) != 0:
		return w.add(rel, found)
	case mask&unix.IN_MOVED_FROM != 0:
		found[rel+"/"] = true
		maps.DeleteFunc(w.dirs, func(_ int, d string) bool { return d == rel || strings.HasPrefix(d, rel+"/") })
	}
	return nil
}

// Close stops watching.
func (w *Watcher) Close() error { return unix.Close(w.fd) }
