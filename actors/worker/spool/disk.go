package spool

import (
	"io"
	"os"

	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// disk abstracts the spool's file system, so that tests can simulate power loss.
type disk interface {
	read(name string) ([]byte, error)
	open(name string) (file, error)   // opens an existing file for writing
	create(name string) (file, error) // creates or truncates a file
	rename(from, to string) error
	remove(name string) error
	syncDir(name string) error // makes the names in a directory durable
}

type file interface {
	io.WriterAt
	io.Closer
	Truncate(size int64) error
	Sync() error                 // fsync
	syncData() error             // fdatasync
	reserve(from, n int64) error // see system.Reserve
	isAt(name string) bool       // reports whether a path still leads to this file
}

// files implements disk with the real file system.
type files struct{}

func (files) read(name string) ([]byte, error) { return os.ReadFile(name) }
func (files) rename(from, to string) error     { return os.Rename(from, to) }
func (files) remove(name string) error         { return os.Remove(name) }

func (files) open(name string) (file, error) {
	f, err := os.OpenFile(name, os.O_RDWR, 0o600)
	return diskFile{f}, err
}

func (files) create(name string) (file, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	return diskFile{f}, err
}

func (files) syncDir(name string) error { return atomicfile.SyncDir(name) }

type diskFile struct{ *os.File }

func (f diskFile) syncData() error             { return system.SyncData(f.File) }
func (f diskFile) reserve(from, n int64) error { return system.Reserve(f.File, from, n) }

func (f diskFile) isAt(name string) bool {
	own, err := f.Stat()
	if err != nil {
		return false
	}
	named, err := os.Stat(name)
	return err == nil && os.SameFile(own, named)
}
