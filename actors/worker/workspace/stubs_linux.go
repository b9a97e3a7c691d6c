package workspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// Cached files with equal content are hard links, and an overlay would show that: gunzip would refuse them, and cp -a
// would link their copies. Each file is therefore covered by a stub, a sparse file with overlayfs's "metacopy" attribute.
// The overlay takes the inode from the stub, and the content from the same path in the directory below.
//
// The first job that mounts a layer creates these directories in it. They are not synced, so they count for one boot.
// Nor do they count in a copy of the layer, where a stub that has lost its attribute would read as zeros.
//
//	mounts/<key>/scratch/stubs/scratch   stubs for the layer's files
//	mounts/<key>/inputs/files/inputs     hard links to those files, under the name of the input directory
//	mounts/<key>/inputs/stubs/inputs     stubs for those links

// maxMountedPath is the length of the longest path that an overlay can rename, with the kernel's default redirect_max.
const maxMountedPath = 256 - len("/"+scratchDir+"/")

// lowers returns a layer's lower directories, relative to the layer and topmost first, for an overlay that shows it as
// the working directory, the input directory, or both.
func (l Layer) lowers(workdir, inputs bool) (dirs []string, err error) {
	boot, err := boottime.BootID()
	if err != nil {
		return nil, err
	}
	lock, err := os.Open(string(l))
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return nil, fmt.Errorf("lock %s: %w", l, err)
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(lock.Fd()), &st); err != nil {
		return nil, err
	}
	at := fmt.Sprintf("/mounts/%s-%x-%x/", boot, st.Dev, st.Ino)
	if errors.Is(unix.Access(string(l)+at, unix.F_OK), unix.ENOENT) {
		if err := removeAll(string(l) + "/mounts"); err != nil {
			return nil, err
		}
	}
	if err := l.makeStubs(at, scratchDir); err != nil {
		return nil, err
	}
	stubs := at + scratchDir + "/stubs"
	switch {
	case !workdir:
		return []string{stubs + "/" + scratchDir, lowerDir + "/" + scratchDir}, nil
	case !inputs:
		return []string{stubs, lowerDir}, nil
	}
	return []string{stubs, lowerDir, at + "inputs/stubs", at + "inputs/files"}, l.makeStubs(at, "inputs")
}

// makeStubs creates the stubs for the named directory of a workspace, unless they exist.
func (l Layer) makeStubs(at, name string) error {
	dir := string(l) + at + name
	if unix.Access(dir, unix.F_OK) == nil {
		return nil
	}
	m, err := l.Manifest()
	if err != nil {
		return err
	}
	for i := range m.Entries {
		if path := m.Entries[i].Path; len(path) > maxMountedPath {
			return fmt.Errorf("an overlay cannot rename %.100q, whose path exceeds %d bytes", path, maxMountedPath)
		}
	}
	temp := dir + ".new"
	if err := removeAll(temp); err != nil {
		return err
	}
	err = writeStubs(m.Entries, l.Files(), temp+"/stubs/"+name)
	if files := temp + "/files/" + name; err == nil && name != scratchDir {
		err = cmp.Or(os.MkdirAll(files, 0o700), tree.HardLink(m.Entries, l.Files(), files))
	}
	if err != nil {
		return errors.Join(err, removeAll(temp))
	}
	return os.Rename(temp, dir)
}

// writeStubs fills a new directory with stubs for the entries in another. Symlinks need none.
func writeStubs(entries []tree.Entry, from, to string) error {
	err := os.MkdirAll(to, 0o700)
	for i := 0; i < len(entries) && err == nil; i++ {
		if entries[i].Kind == tree.Dir {
			err = os.Mkdir(to+"/"+entries[i].Path, 0o755)
		}
	}
	if err != nil {
		return err
	}
	const batch = 256 // entries; goroutines that work in the same directory wait for each other
	err = tree.Parallel(context.Background(), len(entries)/batch+1, 4, func(_ context.Context, n int) (err error) {
		for i := n * batch; i < min(len(entries), (n+1)*batch) && err == nil; i++ {
			if e := &entries[i]; e.Kind == tree.File {
				err = writeStub(from+"/"+e.Path, to+"/"+e.Path)
			}
		}
		return err
	})
	for i := 0; i < len(entries) && err == nil; i++ { // last, because creating an entry changes its directory's mtime
		if e := &entries[i]; e.Kind == tree.Dir {
			var st unix.Stat_t
			err = cmp.Or(unix.Lstat(from+"/"+e.Path, &st), setTimes(to+"/"+e.Path, &st))
		}
	}
	if err != nil {
		return fmt.Errorf("prepare %s for mounting: %w", from, err)
	}
	return nil
}

func writeStub(from, to string) error {
	var st unix.Stat_t
	if err := unix.Lstat(from, &st); err != nil {
		return err
	}
	fd, err := unix.Open(to, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	return cmp.Or(unix.Ftruncate(fd, st.Size), unix.Fsetxattr(fd, "trusted.overlay.metacopy", nil, 0), unix.Fchmod(fd, st.Mode&0o777),
		unix.Close(fd), setTimes(to, &st))
}

func setTimes(name string, st *unix.Stat_t) error {
	return unix.UtimesNano(name, []unix.Timespec{st.Atim, st.Mtim})
}
