package jobcopy

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/internal/files/collect"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// A snapshot is a directory with the files that a running job has changed, and their [shipped.State] in stateFile.
const stateFile = ".slurm-checkpoint"

var errRewritten = errors.New("it was rewritten while it was being copied")

// WriteSnapshot copies the listed changes of a directory into an empty one. The function admit sees each opened file, and
// can return an error to end the snapshot.
func WriteSnapshot(dir string, changed []tree.Entry, to *os.Root, admit func(fs.FileInfo) error) error {
	from, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer from.Close()
	var s shipped.State
	for _, e := range changed {
		var err error
		for try := 0; e.Kind == tree.File && (try == 0 || try < 3 && errors.Is(err, errRewritten)); try++ {
			e.SHA256, err = copyLive(from, to, e.Path, admit)
		}
		if err == nil {
			s.Entries = append(s.Entries, shipped.Entry{Kind: e.Kind, Path: e.Path, SHA256: e.SHA256, Target: e.Target, Modified: e.Modified})
		} else if !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s: %w", e.Path, err)
		}
	}
	slices.SortFunc(s.Entries, func(a, b shipped.Entry) int { return strings.Compare(a.Path, b.Path) })
	text, err := json.Marshal(s)
	return cmp.Or(err, to.WriteFile(stateFile, text, 0o600))
}

// copyLive copies a file and returns its hash. A growing file, such as a log, is copied up to its initial size.
func copyLive(from, to *os.Root, name string, admit func(fs.FileInfo) error) (sum string, err error) {
	in, err := from.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return "", err
	}
	defer in.Close()
	was, err := in.Stat()
	if err != nil {
		return "", err
	}
	if err := cmp.Or(admit(was), to.MkdirAll(path.Dir(name), 0o700)); err != nil {
		return "", err
	}
	out, err := to.Create(name)
	if err != nil {
		return "", err
	}
	hash := sha256.New()
	n, err := io.Copy(io.MultiWriter(out, hash), io.LimitReader(in, was.Size()))
	if err := errors.Join(err, out.Chmod(was.Mode().Perm()|0o600), out.Close()); err != nil {
		return "", err
	}
	if is, err := in.Stat(); err != nil || n < was.Size() || is.Size() <= n && !is.ModTime().Equal(was.ModTime()) {
		return "", cmp.Or(err, errRewritten)
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

// ReadSnapshot returns the state in a directory that [WriteSnapshot] filled.
func ReadSnapshot(dir string) (shipped.State, error) {
	f, err := collect.Open(collect.File{Root: dir, Name: stateFile})
	if err != nil {
		return shipped.State{}, err
	}
	defer f.Close()
	return shipped.ReadState(f)
}

// RestoreSnapshot moves a snapshot's files into dir, which must be on the same file system, and applies its other changes.
func RestoreSnapshot(s *shipped.State, snapshot, dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := os.Rename(snapshot, filepath.Join(dir, shipped.InCheckpoint)); err != nil { // one os.Root must cover both
		return err
	}
	for _, e := range slices.Backward(s.Entries) {
		if info, err := root.Lstat(e.Path); err == nil && (!info.IsDir() || e.Kind != tree.Dir) {
			_ = root.Remove(e.Path) // a directory stays if another job has added to it
		}
	}
	for _, e := range s.Entries {
		switch parent := path.Dir(e.Path); e.Kind {
		case tree.Dir:
			err = root.MkdirAll(e.Path, 0o777)
		case tree.Link:
			err = cmp.Or(root.MkdirAll(parent, 0o777), root.Symlink(e.Target, e.Path))
		case tree.File:
			err = cmp.Or(root.MkdirAll(parent, 0o777), root.Rename(shipped.InCheckpoint+"/"+e.Path, e.Path))
		}
		if err != nil {
			return err
		}
	}
	for _, e := range s.Entries { // last, because adding to a directory changes its time
		if e.Modified != 0 && e.Kind != tree.Link && err == nil {
			err = root.Chtimes(e.Path, time.Time{}, time.Unix(0, e.Modified))
		}
	}
	return errors.Join(err, root.RemoveAll(shipped.InCheckpoint))
}
