// Package guards remembers, in a worker's directory, which guards its jobs have unless the
// worker's owner says something else. The decision is made when the directory is first
// used: a new worker is guarded by the newest rules, and one that exists goes on as it did.
package guards

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
)

// File is the name of the file in the worker's directory.
const File = "guards.json"

// Guards are the defaults of one worker. The zero value is that of a directory from before
// there were any. Whoever adds one gives it a zero value that means "as ever".
type Guards struct {
	// RunAs is by whose account jobs run; "" means the worker's.
	RunAs string `json:"run_as,omitempty"`
	// Jobs is the directory that the jobs' own directories are in; "" means the worker's.
	Jobs string `json:"jobs,omitempty"`
	// Limits holds jobs to what they asked for.
	Limits bool `json:"limits,omitempty"`
	// Now is by whose account jobs have run since the worker's last start, for those who
	// look from outside.
	Now string `json:"now,omitempty"`
}

// Open returns the guards of a worker's directory, which exists. One in which no job ever
// ran gets those of fresh, for good.
func Open(dir string, fresh Guards) (Guards, error) {
	g, err := Read(dir)
	if !errors.Is(err, fs.ErrNotExist) {
		return g, err
	}
	if !isNew(dir) {
		return Guards{}, nil
	}
	return fresh, fresh.Save(dir)
}

// isNew reports whether no job has run from the directory: the spool is made before the first.
func isNew(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, "spool.log"))
	return errors.Is(err, fs.ErrNotExist)
}

// Read returns what is remembered. It is [fs.ErrNotExist] when that is nothing.
func Read(dir string) (g Guards, err error) {
	file := filepath.Join(dir, File)
	b, err := os.ReadFile(file)
	if err != nil {
		return g, err
	}
	if err := json.Unmarshal(b, &g); err != nil {
		return Guards{}, entropy.Errorf(entropy.CodeInvalid, "%s cannot be read: %v", file, err).
			WithHint("this file stores the settings that protect this host from jobs; write {} into it to discard them, or start the worker with another --data")
	}
	return g, nil
}

// Jobs returns where the jobs' own directories are; "" means in the worker's.
func Jobs(dir string) (string, error) {
	g, err := Read(dir)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return g.Jobs, err
}

// Save replaces the file as a whole, durably: without it a worker would be taken for an old one.
func (g Guards) Save(dir string) error {
	b, err := json.MarshalIndent(g, "", "  ")
	if err != nil {
		return err
	}
	if err := atomicfile.Write(filepath.Join(dir, File), append(b, '\n'), 0o600); err != nil {
		return fmt.Errorf("remember the worker's guards: %w", err)
	}
	return nil
}
