package shipped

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
	"syscall"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/collect"
)

// InCheckpoint is the subdirectory of a checkpoint that holds the job's changed files and their [State].
const InCheckpoint = ".slurm-directory"

const checkpointState = ".slurm-checkpoint"

var errRewritten = errors.New("it was rewritten while it was being copied")

// Snapshot copies the files that a running job has changed into an empty directory, for its checkpoint. The `written`
// callback reports whether a file was modified after the project's files were put in place. The `admit` callback sees
// each opened file, and can return an error to keep it from being copied.
func (c *Copy) Snapshot(to *os.Root, written func(fs.FileInfo) bool, admit func(fs.FileInfo) error) error {
	var files []entropy.Artifact
	err := c.walk(func(root *os.Root, name string, info fs.FileInfo) error {
		if !info.Mode().IsRegular() || c.Given[name] != nil && !written(info) {
			return nil
		}
		sum, err := "", errRewritten
		for try := 0; try < 3 && errors.Is(err, errRewritten); try++ {
			sum, err = copyLive(root, to, name, admit)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		files = append(files, entropy.Artifact{Name: name, SHA256: sum})
		return nil
	})
	if err != nil {
		return err
	}
	s, err := c.State(files, false)
	if err != nil {
		return err
	}
	text, err := json.Marshal(s)
	return cmp.Or(err, to.WriteFile(checkpointState, text, 0o600))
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

// ReadSnapshot returns the state in a directory that [Copy.Snapshot] filled.
func ReadSnapshot(dir string) (State, error) {
	f, err := collect.Open(collect.File{Root: dir, Name: checkpointState})
	if err != nil {
		return State{}, err
	}
	defer f.Close()
	return readState(f)
}
