// Package note reads and writes small JSON files in a data directory, such as the results of the last backup and the
// last prune. A missing file is not an error.
package note

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Read returns a note, or nil if there is none.
func Read[T any](dir, name string) (*T, error) {
	n := new(T)
	found, err := atomicfile.ReadJSON(filepath.Join(dir, name), n)
	if !found {
		return nil, nil //nolint:nilnil // there is none, and nothing is wrong
	}
	return n, err
}

// Write replaces a note.
func Write(dir, name string, note any) error {
	b, err := json.Marshal(note)
	if err != nil {
		return err
	}
	return identity.WriteSecretFile(filepath.Join(dir, name), string(b))
}

// Remove removes a note, if it exists.
func Remove(dir, name string) error {
	if err := os.Remove(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Await waits until another process has written a note.
func Await(ctx context.Context, dir, name string) error {
	for {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return nil
		}
		if retry.Sleep(ctx, 100*time.Millisecond) != nil {
			return ctx.Err()
		}
	}
}
