package fabric

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy/cluster/identity"
)

// Notes are small files in the data directory: what became of the last backup, of the last
// run of the retention, how the disk fills. Without one, things are done again.

// readNote returns a note; nil when there is none.
func readNote[T any](dir, name string) (*T, error) {
	b, err := os.ReadFile(filepath.Join(dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // there is none, and nothing is wrong
	}
	n := new(T)
	if err == nil {
		err = json.Unmarshal(b, n)
	}
	return n, err
}

// writeNote replaces a note.
func writeNote(dir, name string, note any) error {
	b, err := json.Marshal(note)
	if err != nil {
		return err
	}
	return identity.WriteSecretFile(filepath.Join(dir, name), string(b))
}

// removeNote removes a note, if it is there.
func removeNote(dir, name string) error {
	if err := os.Remove(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// awaitNote waits until another process has written a note.
func awaitNote(ctx context.Context, dir, name string) error {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
