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

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/internal/userdb"
)

// maxEntries limits the entries of a covered directory. Each takes a mount.
const maxEntries = 10_000

// standIn is an open tmpfs mount that the job sees, read-only, in the place of a directory.
type standIn int

// builder fills a new namespace, on a thread that is inside it.
type builder struct {
	*View
	*layout
	inside   userdb.Namespace
	standIns map[string]standIn // by path
}

// mount creates the job's namespace.
func (v *View) mount(l *layout) (err error) {
	v.namespace, err = v.Base.Derive(func(n userdb.Namespace) error { return (&builder{v, l, n, map[string]standIn{}}).build() })
	if errors.Is(err, unix.ENOSYS) {
		return errors.New("the mount needs Linux 5.12")
	}
	return err
}

func (b *builder) build() error {
	defer func() {
		for _, s := range b.standIns {
			unix.Close(int(s))
		}
	}()
	for _, t := range b.targets {
		if err := b.addTarget(t); err != nil {
			return err
		}
	}
	for path, s := range b.standIns {
		if err := unix.MountSetattr(int(s), "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}); err != nil {
			return fmt.Errorf("%s cannot be made read-only: %w", path, err)
		}
	}
	if b.Alias == "" || b.targets[0].link {
		return nil
	}
	// Cover the alias with a link to the own path, so that both lead to the same mount.
	alias := b.Workspace.Path() + "/own-path"
	if err := os.Symlink(b.dir, alias); err != nil && !os.IsExist(err) {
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
		return unix.Symlinkat(t.source, int(parent), filepath.Base(t.path))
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
func (b *builder) standInFor(dir string) (standIn, error) {
	if s, ok := b.standIns[dir]; ok {
		return s, nil
	}
	at, err := b.mountPoint(dir)
	if err != nil {
		return 0, err
	}
	defer unix.Close(at)
	entries, err := b.visibleEntries(at, dir)
	if err != nil {
		return 0, err
	}
	s, err := newStandIn()
	if err != nil {
		return 0, mountError(err)
	}
	b.standIns[dir] = s
	if err := attach(int(s), place{dir: at}); err != nil {
		return 0, mountError(err)
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if b.isTarget(path) || b.leadsToTarget(path) && !e.IsDir() {
			continue
		}
		if err := b.mirrorEntry(s, at, e); err != nil && !errors.Is(err, unix.ENOENT) {
			return 0, fmt.Errorf("%s cannot be kept visible: %w", path, err)
		}
	}
	if dir == "/" {
		err = unix.Setns(int(b.inside), unix.CLONE_NEWNS) // moves this thread's root to the new mount
	}
	return s, err
}

func newStandIn() (standIn, error) {
	config, err := unix.Fsopen("tmpfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return 0, err
	}
	defer unix.Close(config)
	err = cmp.Or(unix.FsconfigSetString(config, "source", "entropy"), unix.FsconfigSetString(config, "mode", "755"), unix.FsconfigCreate(config))
	if err != nil {
		return 0, err
	}
	fd, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV)
	return standIn(fd), err
}

// visibleEntries returns the entries that a stand-in for an open directory must have: none if the account cannot enter it.
// Every user can read the names of mounts in /proc, so it refuses a directory that not every user can list.
func (b *builder) visibleEntries(covered int, path string) (entries []fs.DirEntry, err error) {
	var kind unix.Statfs_t
	if unix.Fstatfs(covered, &kind) == nil && kind.Type == unix.AUTOFS_SUPER_MAGIC {
		return nil, fmt.Errorf("the mount would hide the automounts in %s", path)
	}
	if !b.may(path, unix.X_OK) {
		return nil, nil
	}
	if err := b.As.Do(func() (err error) { entries, err = readEntries(covered, path); return err }); err != nil {
		return nil, fmt.Errorf("%s cannot be listed: %w", path, err)
	}
	for dir, need := path, fs.FileMode(0o005); dir != "/" && len(entries) > 0; dir, need = filepath.Dir(dir), 0o001 {
		if info, err := os.Lstat(dir); err != nil || info.Mode()&need != need {
			return nil, fmt.Errorf("the mount would show the names in %s to other users", path)
		}
	}
	return entries, nil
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
func (b *builder) mirrorEntry(s standIn, dir int, e fs.DirEntry) error {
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
	return bind(place{dir: fd}, place{int(s), e.Name()}, 0)
}

// add creates a mount point.
func (s standIn) add(name string, isDir bool) error {
	if isDir {
		return unix.Mkdirat(int(s), name, 0)
	}
	return unix.Mknodat(int(s), name, unix.S_IFREG, 0)
}

// copyLink copies an open symbolic link.
func (s standIn) copyLink(name string, fd int) error {
	target := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(fd, "", target)
	if err != nil {
		return err
	}
	return unix.Symlinkat(string(target[:n]), int(s), name)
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
		err = attach(fd, to)
	}
	return mountError(err)
}

func attach(mount int, to place) error {
	return unix.MoveMount(mount, "", to.dir, to.name, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH)
}

func mountError(err error) error {
	switch {
	case errors.Is(err, unix.ENOSPC): // not a full disk, for which the job would wait
		return errors.New("the limit fs.mount-max was reached")
	case err != nil:
		return fmt.Errorf("a mount failed: %w", err)
	}
	return nil
}
