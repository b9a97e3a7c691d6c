// Package system provides portable access to file, disk, memory and process facilities that the standard library lacks.
package system

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// File identifies one version of a file. Changed is its ctime, which every modification updates and no program can
// set back.
type File struct {
	Device, Inode uint64
	Changed       time.Time
}

// FileOf returns a file's identity. fi must come from package os.
func FileOf(fi fs.FileInfo) File {
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return File{}
	}
	return fileOf(st)
}

// OwnerOf returns the UID of a file's owner, or -1 if fi does not come from package os.
func OwnerOf(fi fs.FileInfo) int {
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return -1
	}
	return int(st.Uid)
}

// GiveTo gives the file at path the same owner and group as the given FileInfo, which must come from package os. It
// does nothing unless this process is root, because other users cannot give files away.
func GiveTo(path string, like fs.FileInfo) error {
	st, ok := like.Sys().(*syscall.Stat_t)
	if !ok || os.Geteuid() != 0 {
		return nil
	}
	return os.Lchown(path, int(st.Uid), int(st.Gid))
}

// Free returns the number of bytes available to unprivileged users on a directory's file system.
func Free(dir string) (int64, error) {
	free, _, err := Disk(dir)
	return free, err
}

// Disk returns the available bytes, as [Free] does, and the total size of the file system.
func Disk(dir string) (free, all int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, err
	}
	block := int64(st.Bsize) //nolint:unconvert // it has 32 bits on some systems
	return int64(st.Bavail) * block, int64(st.Blocks) * block, nil
}

// Inodes returns the free and total inodes of a directory's file system. Both are 0 if it has no limit.
func Inodes(dir string) (free, all int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, err
	}
	return int64(st.Ffree), int64(st.Files), nil
}

// SyncData makes a file's content durable, but not necessarily its timestamps, like fdatasync(2).
func SyncData(f *os.File) error {
	for {
		if err := syncData(f); err != unix.EINTR { //nolint:errorlint // the kernel's bare error
			return err
		}
	}
}

// Reserve preallocates n bytes of a file from the given offset, without changing its size.
// It returns [errors.ErrUnsupported] where that is not possible.
func Reserve(f *os.File, from, n int64) error { return reserve(f, from, n) }

// PathOf returns the current path of an open file, with symlinks resolved.
func PathOf(f *os.File) (string, error) { return pathOf(f) }

// pathByName implements PathOf without kernel support. It resolves the name by which the file was opened, and checks
// that it still refers to that file.
func pathByName(f *os.File) (string, error) {
	real, err := filepath.EvalSymlinks(f.Name())
	if err != nil {
		return "", err
	}
	is, err := f.Stat()
	there, terr := os.Stat(real)
	if err = errors.Join(err, terr); err == nil && !os.SameFile(is, there) {
		err = fmt.Errorf("%s is another file by now", f.Name())
	}
	return real, err
}

// Memory returns the machine's total and available memory in bytes. A value is 0 if it is unknown.
func Memory() (all, available int64) { return memory() }

// StartWriteback asks the system to begin writing n bytes of f to the disk. It does not wait.
func StartWriteback(f *os.File, from, n int64) { startWriteback(f, from, n) }

// SyncFileSystem is [SyncAll] for the file system of a directory.
func SyncFileSystem(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return syncAll(f)
}

// SyncAll syncs the entire file system that contains f.
func SyncAll(f *os.File) error { return syncAll(f) }

// Synchronized reports whether the kernel considers its clock synchronized with a time server.
func Synchronized() bool { return synchronized() }
