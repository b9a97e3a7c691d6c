// Package guards stores a worker's default job isolation settings in its data directory. The defaults are fixed
// when the directory is first used, so a new worker gets the latest protections and an upgraded worker keeps its
// behavior. Explicit configuration overrides them.
package guards

import (
	"cmp"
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

// Guards holds the defaults of one worker. The zero value applies to a directory without the file, so the zero
// value of any new field must preserve existing behavior.
type Guards struct {
	// RunAs is the account that jobs run as; "" means the worker's.
	RunAs string `json:"run_as,omitempty"`
	// Jobs is the parent directory of the jobs' workspaces; "" means the worker's directory.
	Jobs string `json:"jobs,omitempty"`
	// OldHomes is where the users' homes stayed when Jobs moved to another disk; "" means beside Jobs.
	OldHomes string `json:"old_homes,omitempty"`
	// Limits enforces each job's resource requests.
	Limits bool `json:"limits,omitempty"`
	// Now is the run-as setting in effect since the worker's last start, for other programs to read.
	Now string `json:"now,omitempty"`
}

// Open returns the settings of an existing worker directory. If the directory has none and has never run a job, Open
// saves the given settings as its permanent defaults and returns them.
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

// isNew reports whether no job has run from the directory. The spool is created before the first job.
func isNew(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, "spool.log"))
	return errors.Is(err, fs.ErrNotExist)
}

// Read returns the stored settings, or [fs.ErrNotExist] if there are none.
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

// Homes returns the parent directory of the users' homes. Unlike Jobs, which must be set, it has the same name on every worker.
func (g Guards) Homes() string {
	return cmp.Or(g.OldHomes, filepath.Join(filepath.Dir(g.Jobs), "entropy-homes"))
}

// Save replaces the file atomically and durably, because a worker that lost it would lose its default protections.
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
