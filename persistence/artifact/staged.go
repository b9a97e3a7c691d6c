package artifact

import (
	"crypto/sha256"
	"errors"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/entropy-fabric/entropy"
)

// upload is one call of Stage.
type upload struct {
	assignment entropy.AssignmentID
	staging    *staging
	file       *staged
	size       int64 // as declared by the sender
}

// staged is an artifact that is being uploaded.
type staged struct {
	sum   string
	path  string // the final path, without partSuffix
	users int    // uploads under way; guarded by staging.mu

	mu    sync.Mutex
	file  *os.File  // the incomplete file; nil when closed
	hash  hash.Hash // the running hash of the first size bytes; nil if the file must be reread
	size  int64
	whole bool // the file has its final name
	gone  bool // the upload was discarded
}

// rehash recomputes the hash and size from the file, so that an upload can resume after a restart.
func (f *staged) rehash() error {
	h := sha256.New()
	n, err := io.Copy(h, f.file)
	if err != nil {
		return err
	}
	f.hash, f.size = h, n
	return nil
}

// open opens the incomplete file, recreating its directory if Publish has removed it.
func (f *staged) open() (err error) {
	for range 3 {
		f.file, err = os.OpenFile(f.path+partSuffix, os.O_CREATE|os.O_RDWR, 0o600)
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
		if err := os.MkdirAll(filepath.Dir(f.path), 0o700); err != nil {
			return err
		}
	}
	return err
}

// exists reports whether any of the artifact is on disk.
func (f *staged) exists() bool {
	for _, p := range []string{f.path, f.path + partSuffix} {
		if _, err := os.Stat(p); err == nil {
			return true
		}
	}
	return false
}

func (f *staged) close() {
	if f.file != nil {
		f.file.Close() // the error is irrelevant: the file is synced or will be checked again
		f.file = nil
	}
}

// forget closes the file and drops its hash, so that the next step rereads it.
func (f *staged) forget() {
	f.close()
	f.hash = nil
}
