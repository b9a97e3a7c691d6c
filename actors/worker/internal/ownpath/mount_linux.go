package ownpath

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/internal/userdb"
)

// maxEntries limits the entries of a covered directory. Each takes a mount.
const maxEntries = 10_000

// accountDirs are the entries of HOME that programs must write to, so the submitter's read-only ones are left out.
var accountDirs = []string{".apptainer", ".cache", ".config", ".npm", ".nv", ".triton"}

// builder fills a new namespace, on a thread that is inside it.
type builder struct {
	*View
	*layout
	inside userdb.Namespace
}

// mount creates the job's namespace.
func (v *View) mount(l *layout) (err error) {
	if err := os.Mkdir(v.store(), 0o700); err != nil {
		return err
	}
	v.namespace, err = v.Base.Derive(func(n userdb.Namespace) error { return (&builder{v, l, n}).build() })
	if errors.Is(err, unix.ENOSYS) {
		return errors.New("the mount needs Linux 5.12")
	}
	return err
}

func (b *builder) build() error {
	if b.home != "" {
		if _, err := b.standInFor(b.home); err != nil {
			return err
		}
	}
	for _, t := range b.targets {
		if err := b.addTarget(t); err != nil {
			return err
		}
	}
	if b.Alias == "" || b.targets[0].link {
		return nil
	}
	// Cover the alias with a link to the own path, so that both lead to the same mount.
	alias := b.store() + "/alias"
	if err := os.Symlink(b.dir, alias); err != nil {
		return err
	}
	return bind(place{unix.AT_FDCWD, alias}, place{unix.AT_FDCWD, b.Alias}, 0)
}

// addTarget makes a target appear.
func (b *builder) addTarget(t target) error {
	if t.link {
		parent, err := b.standInFor(filepath.Dir(t.path))
		if err != nil {
			return err
		}
		return parent.addLink(filepath.Base(t.path), t.source)
	}
	at, err := b.mountPoint(t.path)
	if err != nil {
		return err
	}
	defer unix.Close(at)
	source, _ := b.resolve(t.source)
	from, err := b.open(source)
	if err != nil {
		return err
	}
	defer unix.Close(from)
	return bind(place{dir: from}, place{dir: at}, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV)
}

// open opens a directory as the job's account. It follows no links, so a path cannot be redirected after it was checked.
func (b *builder) open(dir string) (fd int, err error) {
	err = b.As.Do(func() (err error) {
		fd, err = unix.Openat2(unix.AT_FDCWD, dir, &unix.OpenHow{Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS})
		return err
	})
	if err != nil {
		return -1, fmt.Errorf("%s cannot be opened: %w", dir, err)
	}
	return fd, nil
}

// mountPoint opens a directory. If the account has none at that path, it first creates one in a stand-in for the parent.
func (b *builder) mountPoint(dir string) (int, error) {
	fd, err := b.open(dir)
	if errno, _ := errors.AsType[unix.Errno](err); dir == "/" || !slices.Contains([]unix.Errno{unix.ENOENT, unix.EACCES, unix.ENOTDIR, unix.ELOOP}, errno) {
		return fd, err
	}
	parent, err := b.standInFor(filepath.Dir(dir))
	if err == nil {
		err = parent.add(filepath.Base(dir), true)
	}
	if err != nil {
		return -1, err
	}
	return b.open(dir)
}

// standInFor returns the stand-in at a path, and creates it if necessary.
func (b *builder) standInFor(dir string) (*standIn, error) {
	if i := slices.IndexFunc(b.standIns, func(s *standIn) bool { return s.path == dir }); i >= 0 {
		return b.standIns[i], nil
	}
	at, err := b.mountPoint(dir)
	if err != nil {
		return nil, err
	}
	defer unix.Close(at)
	s := &standIn{path: dir, store: b.store() + "/" + strconv.Itoa(len(b.standIns)), known: map[string]string{}, inHome: within(dir, b.home)}
	if err := os.Mkdir(s.store, 0o700); err != nil {
		return nil, err
	}
	if err := b.fill(s, at); err != nil {
		return nil, err
	}
	b.standIns = append(b.standIns, s)
	if err = bind(place{unix.AT_FDCWD, s.store}, place{dir: at}, unix.MOUNT_ATTR_NOSUID); err == nil && dir == "/" {
		err = unix.Setns(int(b.inside), unix.CLONE_NEWNS) // moves this thread's root to the new mount
	}
	return s, err
}

// fill gives a stand-in the entries and permissions of the open directory that it will cover. If the account cannot
// enter that directory, or it is only a mount point, the stand-in is empty and belongs to the account.
func (b *builder) fill(s *standIn, covered int) error {
	var kind unix.Statfs_t
	if unix.Fstatfs(covered, &kind) == nil && kind.Type == unix.AUTOFS_SUPER_MAGIC {
		return fmt.Errorf("the mount would hide the automounts in %s", s.path)
	}
	var st unix.Stat_t
	if err := unix.Fstat(covered, &st); err != nil {
		return err
	}
	uid, gid, mode := b.As.UID, b.As.GID, uint32(0o755)
	if st.Mode&0o777 != 0 && b.may(s.path, unix.X_OK) {
		if err := b.mirror(s, covered, ""); err != nil {
			return err
		}
		switch readable := b.may(s.path, unix.R_OK); {
		case s.path == b.home && !readable:
			uid, gid, mode = 0, 0, unix.S_ISVTX|0o733
		case s.path == b.home:
		case !readable:
			uid, gid, mode = 0, 0, 0o711
		case !b.may(s.path, unix.W_OK):
			uid, gid = 0, 0
		case st.Mode&unix.S_ISVTX != 0:
			uid, gid, mode, s.lasting = 0, 0, unix.S_ISVTX|0o777, s.path
		default:
			s.lasting = s.path
		}
	}
	if s.inHome && b.LastingHome != "" {
		if err := b.addHome(s, &st); err != nil {
			return err
		}
	}
	return cmp.Or(unix.Chown(s.store, uid, gid), unix.Chmod(s.store, mode))
}

// addHome connects a stand-in at or below HOME to the account's lasting home.
func (b *builder) addHome(s *standIn, covered *unix.Stat_t) error {
	dir, _ := b.resolve(b.LastingHome + strings.TrimPrefix(s.path, b.home))
	if s.path != b.home {
		var st unix.Stat_t
		if s.lasting == "" || unix.Stat(dir, &st) == nil && st.Dev == covered.Dev && st.Ino == covered.Ino {
			s.lasting = dir
		}
		return nil
	}
	s.lasting = dir
	_ = b.As.Do(func() error { return os.Mkdir(dir+"/.cache", 0o700) }) // so that running jobs share it; it usually exists
	fd, err := b.open(dir)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return b.mirror(s, fd, dir)
}

// mirror adds the entries of an open directory to a stand-in. If the directory stays visible at the path `visible`, its
// files become links rather than mounts, so that programs can replace them.
func (b *builder) mirror(s *standIn, dir int, visible string) error {
	var entries []fs.DirEntry
	list := func() (err error) { entries, err = readEntries(dir, cmp.Or(visible, s.path)); return err }
	if b.As.Do(list) != nil { // the account may be able to enter it, but not to list it
		if err := list(); err != nil {
			return fmt.Errorf("%s cannot be listed: %w", s.path, err)
		}
	}
	for _, e := range entries {
		name, path := e.Name(), filepath.Join(s.path, e.Name())
		var err error
		switch _, taken := s.known[name]; {
		case taken, b.isTarget(path), b.leadsToTarget(path) && !e.IsDir():
		case s.path == b.home && visible == "" && name[0] == '.' && (slices.Contains(accountDirs, name) || !b.may(path, unix.R_OK)):
		case visible != "" && !e.IsDir():
			err = s.addLink(name, visible+"/"+name)
		default:
			err = b.mirrorEntry(s, dir, e)
		}
		if err != nil && !errors.Is(err, unix.ENOENT) { // entries of /tmp come and go
			return fmt.Errorf("%s cannot be kept visible: %w", path, err)
		}
	}
	return nil
}

func readEntries(dir int, path string) ([]fs.DirEntry, error) {
	fd, err := unix.Openat(dir, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), path)
	defer f.Close()
	entries, err := f.ReadDir(maxEntries + 1)
	if len(entries) > maxEntries {
		return nil, fmt.Errorf("it has more than %d entries", maxEntries)
	} else if errors.Is(err, io.EOF) {
		return nil, nil
	}
	return entries, err
}

// mirrorEntry mounts one entry in a stand-in, or copies it if it is a symbolic link.
func (b *builder) mirrorEntry(s *standIn, dir int, e fs.DirEntry) error {
	var fd int
	err := b.As.Do(func() (err error) {
		fd, err = unix.Openat(dir, e.Name(), unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		return err
	})
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if e.Type() == fs.ModeSymlink {
		return s.copyLink(e.Name(), fd)
	}
	if err := s.add(e.Name(), e.IsDir()); err != nil {
		return err
	}
	point := s.store + "/" + e.Name()
	if err = bind(place{dir: fd}, place{unix.AT_FDCWD, point}, 0); err != nil {
		delete(s.known, e.Name())
		return cmp.Or(os.Remove(point), err)
	}
	return nil
}

// add creates a mount point. It has no permissions, so that it is not mistaken for a directory of the host.
func (s *standIn) add(name string, isDir bool) error {
	if s.known[name] = ""; isDir {
		return os.Mkdir(s.store+"/"+name, 0)
	}
	return unix.Mknod(s.store+"/"+name, unix.S_IFREG, 0)
}

func (s *standIn) addLink(name, target string) error {
	s.known[name] = target
	return os.Symlink(target, s.store+"/"+name)
}

// copyLink copies an open symbolic link. It keeps the owner, on which fs.protected_symlinks depends.
func (s *standIn) copyLink(name string, fd int) error {
	var st unix.Stat_t
	target := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(fd, "", target)
	if err := cmp.Or(err, unix.Fstat(fd, &st)); err != nil {
		return err
	}
	return cmp.Or(s.addLink(name, string(target[:n])), os.Lchown(s.store+"/"+name, int(st.Uid), int(st.Gid)))
}

// place names a file as the *at system calls do. Without a name, it is the open file itself.
type place struct {
	dir  int
	name string
}

// bind mounts a file or directory, with the mounts below it, at another place. It follows no link in the last elements,
// and triggers no automount. The attributes apply to the top mount.
func bind(from, to place, attributes uint64) error {
	fd, err := unix.OpenTree(from.dir, from.name,
		unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE|unix.AT_EMPTY_PATH|unix.AT_SYMLINK_NOFOLLOW|unix.AT_NO_AUTOMOUNT)
	if err == nil {
		defer unix.Close(fd)
		err = unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: attributes})
	}
	if err == nil {
		err = unix.MoveMount(fd, "", to.dir, to.name, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH)
	}
	switch {
	case errors.Is(err, unix.ENOSPC): // not a full disk, for which the job would wait
		return errors.New("the limit fs.mount-max was reached")
	case err != nil:
		return fmt.Errorf("a mount failed: %w", err)
	}
	return nil
}
