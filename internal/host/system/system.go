// Package system is what files and disks need of the operating system beyond what Go has,
// each in the way of this one.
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

// File tells a file from every other one, and from itself after a change: nobody can set
// the time back at which the kernel last noted one.
type File struct {
	Device, Inode uint64
	Changed       time.Time
}

// FileOf returns what tells a file, looked at by package os, from others.
func FileOf(fi fs.FileInfo) File {
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return File{}
	}
	return fileOf(st)
}

// OwnerOf returns the number of the user that a file, looked at by package os, belongs to.
func OwnerOf(fi fs.FileInfo) int {
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return -1
	}
	return int(st.Uid)
}

// GiveTo makes a file that root has written belong to the owner of another one, looked at by
// package os. Who is not root can only have written what is their own.
func GiveTo(path string, like fs.FileInfo) error {
	st, ok := like.Sys().(*syscall.Stat_t)
	if !ok || os.Geteuid() != 0 {
		return nil
	}
	return os.Lchown(path, int(st.Uid), int(st.Gid))
}

// Free returns how many bytes a program that is not root may still write below a directory.
func Free(dir string) (int64, error) {
	free, _, err := Disk(dir)
	return free, err
}

// Disk returns how many bytes are free, as [Free] does, and how many the file system has.
func Disk(dir string) (free, all int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, err
	}
	block := int64(st.Bsize) //nolint:unconvert // it has 32 bits on some systems
	return int64(st.Bavail) * block, int64(st.Blocks) * block, nil
}

// Inodes returns how many files can still be made below a directory, and how many the file
// system can have; 0 of 0 where it has no limit.
func Inodes(dir string) (free, all int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, err
	}
	return int64(st.Ffree), int64(st.Files), nil
}

// SyncData makes what was written to a file durable. The times of the file need not be.
func SyncData(f *os.File) error {
	for {
		if err := syncData(f); err != unix.EINTR { //nolint:errorlint // the kernel's bare error
			return err
		}
	}
}

// Reserve keeps n bytes of the disk for a file, from an offset on, without making the file
// longer. The error is [errors.ErrUnsupported] where that cannot be had.
func Reserve(f *os.File, from, n int64) error { return reserve(f, from, n) }

// PathOf returns where an open file is now, without links.
func PathOf(f *os.File) (string, error) { return pathOf(f) }

// pathByName is PathOf for a kernel that cannot be asked: it follows the name by which the
// file was opened, and makes sure that it leads to that file.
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

// Memory returns how many bytes of memory the machine has, and how many of them programs
// could still get; 0 for what is not known.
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

// SyncAll makes everything durable that was written to the file system of an open file.
func SyncAll(f *os.File) error { return syncAll(f) }

// Synchronized reports whether the kernel says that its clock follows a time server.
func Synchronized() bool { return synchronized() }
