package workspace

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/spool"
)

// A job sees cached file trees through an overlayfs mount, which copies a file only when the job writes to it. The
// workspace is both the upper layer and the mount point. Because a single mount covers the whole workspace, a job can
// rename files between all its directories. After unmounting, the workspace contains only what the job wrote. If the
// working directory is not mounted, the overlay covers only the input directory.

// CanMount reports whether this process may mount file systems.
func CanMount() bool {
	var data [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &data[0])
	return err == nil && os.Geteuid() == 0 && data[0].Effective&(1<<unix.CAP_SYS_ADMIN) != 0
}

// overlayDir returns the directory for the overlays' work directories, which must be outside the workspace.
func (d Dir) overlayDir() string {
	return filepath.Join(filepath.Dir(filepath.Dir(d.path)), "overlay", filepath.Base(d.path))
}

// Mount mounts the overlays that the plan requests, for the given user. If userns is not nil, it is a user namespace
// that maps the worker's IDs to that user's, so that the user appears to own the layers' files. After an error nothing
// is mounted.
func (d Dir) Mount(p *Plan, uid, gid int, userns *os.File) (err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, d.Unmount())
		}
	}()
	state := d.overlayDir()
	if err := os.MkdirAll(state, 0o700); err != nil {
		return err
	}
	var lowers []string
	for i, l := range p.Layers() {
		if !p.MountWorkdir && l != p.Inputs {
			continue
		}
		dirs, err := l.lowers(p.MountWorkdir, p.MountInputs && l == p.Inputs)
		if err != nil {
			return err
		}
		at := string(l)
		if userns != nil {
			at = state + "/lower" + strconv.Itoa(i)
			if err := mountMapped(string(l), at, userns); err != nil {
				return fmt.Errorf("make an ID-mapped mount: %w", err)
			}
			defer detach(at) // the overlay keeps its own reference
		}
		for _, dir := range dirs {
			lowers = append(lowers, at+dir)
		}
	}
	if p.MountWorkdir {
		return mountOverlay(d.path, d.path, state+"/work", lowers)
	}
	if !p.MountInputs {
		return nil
	}
	upper := state + "/written"
	if err := os.Mkdir(upper, 0o700); err != nil {
		return err
	}
	if uid != 0 {
		if err := unix.Lchown(upper, uid, gid); err != nil {
			return err
		}
	}
	return mountOverlay(d.Inputs(), upper, state+"/work", lowers)
}

// optionEscaper quotes a path in the options of an overlay.
var optionEscaper = strings.NewReplacer(`\`, `\\`, `,`, `\,`, `:`, `\:`)

// mountOverlay mounts an overlay at target. The `work` argument is the path at which it creates the overlayfs work
// directory. With "metacopy", chmod, rename and link leave a file's content in its layer. It must not be "volatile",
// which would ignore a job's fsync.
func mountOverlay(target, upper, work string, lowers []string) error {
	if err := os.Mkdir(work, 0o700); err != nil {
		return err
	}
	names := make([]string, len(lowers))
	for i, lower := range lowers {
		names[i] = optionEscaper.Replace(lower)
	}
	options := "lowerdir=" + strings.Join(names, ":") + ",upperdir=" + optionEscaper.Replace(upper) + ",workdir=" + optionEscaper.Replace(work) +
		",redirect_dir=on,index=off,metacopy=on"
	if err := unix.Mount("entropy", target, "overlay", unix.MS_NODEV|unix.MS_NOSUID, options); err != nil {
		return fmt.Errorf("mount an overlay: %w", err)
	}
	return nil
}

// mountMapped mounts dir read-only at a second path, with file ownership translated by the user namespace userns.
func mountMapped(dir, at string, userns *os.File) error {
	if err := os.Mkdir(at, 0o700); err != nil {
		return err
	}
	fd, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH,
		&unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP | unix.MOUNT_ATTR_RDONLY, Userns_fd: uint64(userns.Fd())}); err != nil {
		return err
	}
	return unix.MoveMount(fd, "", unix.AT_FDCWD, at, unix.MOVE_MOUNT_F_EMPTY_PATH)
}

// detach unmounts path, if it is a mount point.
func detach(path string) { _ = unix.Unmount(path, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW) }

// flushing limits the overlays that are released in the background, because each blocks a thread.
var flushing = make(chan struct{}, 64)

// detachOverlay is like detach, but holds on to the mount until release is called. Whoever drops the last reference to an
// overlay waits until the whole file system below it is flushed, including other jobs' data. release therefore does that
// in the background.
func detachOverlay(path string) (release func()) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if detach(path); err != nil {
		return func() {}
	}
	return func() {
		flushing <- struct{}{}
		go func() {
			unix.Close(fd)
			<-flushing
		}()
	}
}

// Unmount undoes [Dir.Mount], even if the supervisor that called it was killed.
func (d Dir) Unmount() error {
	state := d.overlayDir()
	list, err := os.ReadDir(state)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	defer detachOverlay(d.Inputs())()
	defer detachOverlay(d.path)()
	for _, e := range list {
		detach(state + "/" + e.Name())
	}
	return removeAll(state)
}

// Retain keeps collected files available after the overlays are unmounted. It copies those that are still in a layer,
// or in the input directory, into the workspace. The job's processes must be gone.
func (d Dir) Retain(p *Plan, files []spool.File) error {
	own, err := filepath.EvalSymlinks(d.path)
	for i := 0; i < len(files) && err == nil; i++ {
		switch f := &files[i]; {
		case p.MountInputs && !p.MountWorkdir && f.Root == own+"/inputs":
			name := "retained-" + strconv.Itoa(i)
			if err = copyOut(*f, own+"/"+name); err == nil {
				f.Root, f.Name = own, name
			}
		case p.MountWorkdir && strings.HasPrefix(f.Root, own+"/"): // a directory that the job moved leaves its files in the layer
			err = copyUp(*f)
		}
	}
	return err
}

func copyOut(file spool.File, to string) error {
	in, err := Open(file)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// copyUp makes the overlay copy a file's content to its upper layer, by opening it for writing.
func copyUp(file spool.File) error {
	root, err := os.OpenRoot(file.Root)
	if err != nil {
		return err
	}
	defer root.Close()
	f, err := root.OpenFile(file.Name, os.O_WRONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	return f.Close()
}
