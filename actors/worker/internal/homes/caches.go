package homes

import (
	"cmp"
	"context"
	"crypto/rand"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/internal/files/jobfs"
)

// The functions in this file must run with the permissions of the home's account.

// trashPrefix begins the name of a cache that is being deleted. Renaming it first ensures that no job finds half of it.
const trashPrefix = ".entropy-trash-"

// maxCaches limits the caches that one measurement lists.
const maxCaches = 10_000

// maxDirSize is the size in bytes of the largest directory that is read into memory. It holds about a million names.
const maxDirSize = 64 << 20

// otherCaches are the caches of common programs that do not use ~/.cache.
var otherCaches = []string{".apptainer/cache", ".singularity/cache", ".npm/_cacache", ".nv/ComputeCache", ".triton/cache"}

// cache is one program's cache, which is removed as a whole.
type cache struct {
	path string // relative to the home
	size int64
	used int64 // when one of its files was last read or written, in Unix seconds
	keep bool  // it contains a mount or an unreadable directory, so it cannot be removed completely
}

// measure returns the disk space that a home uses, and its removable caches, least recently used first. It follows no
// symbolic links, and enters no other file system.
func measure(ctx context.Context, home string) (total int64, caches []cache, err error) {
	var top unix.Stat_t
	_ = unix.Lstat(home, &top) // a missing home is empty
	err = jobfs.WalkDir(home, func(path string, e fs.DirEntry, err error) error {
		rel := strings.TrimPrefix(path, home+"/")
		if err == nil && len(caches) < maxCaches && (filepath.Dir(rel) == ".cache" || slices.Contains(otherCaches, rel)) && e.Type()&fs.ModeSymlink == 0 {
			caches = append(caches, cache{path: rel})
		}
		in := new(cache)
		if n := len(caches); n > 0 && strings.HasPrefix(rel+"/", caches[n-1].path+"/") {
			in = &caches[n-1]
		}
		var st unix.Stat_t
		if err != nil || unix.Lstat(path, &st) != nil {
			in.keep = true
			return ctx.Err()
		}
		size := st.Blocks * 512
		switch {
		case e.IsDir() && (st.Dev != top.Dev || st.Size > maxDirSize):
			in.keep = true
			return filepath.SkipDir
		case e.Type().IsRegular(): // the access times of directories would show this walk
			size /= max(1, int64(st.Nlink))
			read, _ := st.Atim.Unix()
			written, _ := st.Mtim.Unix()
			in.used = max(in.used, read, written)
		}
		total, in.size = total+size, in.size+size
		return ctx.Err()
	})
	caches = slices.DeleteFunc(caches, func(c cache) bool { return c.keep })
	slices.SortStableFunc(caches, func(a, b cache) int { return cmp.Compare(a.used, b.used) })
	return total, caches, err
}

// moveToTrash renames a cache. It creates no directory, so it also works on a full disk.
func moveToTrash(home, path string) error {
	root, err := os.OpenRoot(home)
	if err != nil {
		return err
	}
	defer root.Close()
	if fi, err := root.Lstat(path); err == nil && fi.IsDir() {
		_ = root.Chmod(path, 0o700) // only a writable directory can move to another parent
	}
	return root.Rename(path, trashPrefix+rand.Text())
}

func emptyTrash(home string) error {
	root, err := os.OpenRoot(home)
	if err != nil {
		return nil //nolint:nilerr // a missing home has no trash
	}
	defer root.Close()
	list, failed := jobfs.ReadDir(root, ".")
	for _, e := range list {
		if strings.HasPrefix(e.Name(), trashPrefix) {
			failed = cmp.Or(failed, jobfs.RemoveAll(root, e.Name()))
		}
	}
	return failed
}
