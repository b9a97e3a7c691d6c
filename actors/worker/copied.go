package worker

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/guards"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
	"github.com/entropy-fabric/entropy/internal/files/filelock"
)

// locationFile is the file in a state directory that records the directory's path when an agent last used it.
const locationFile = "location"

// separateCopy detects a state directory that was copied from another on the same host, and removes its job records.
// Those records refer to the original's processes, cgroups, containers and workspaces, which a new supervisor would
// otherwise remove as its own leftovers. The caller holds the agent's lock.
func (n *Node) separateCopy() error {
	state := n.conf.DataDir
	file := filepath.Join(state, locationFile)
	b, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	original := string(b)
	if original == state {
		return nil
	}
	if original != "" && otherDirectory(state, original) && (supervised(original) || spoolEmpty(state)) {
		n.log.Warn("the data directory is a copy; its jobs and results are left to the original", slog.String("original", original))
		if err := forgetJobs(state); err != nil {
			return fmt.Errorf("separate %s from its original %s: %w", state, original, err)
		}
	}
	if err := atomicfile.Write(file, []byte(state), 0o600); err != nil {
		n.log.Warn("cannot record the location of the data directory", slog.Any("error", err)) // a full disk must not stop the worker
	}
	return nil
}

// otherDirectory reports whether the paths state and original lead to two different state directories.
func otherDirectory(state, original string) bool {
	ours, err := lockOrigin(state)
	if err != nil {
		return false
	}
	theirs, err := lockOrigin(original)
	return err == nil && ours != theirs
}

// supervised reports whether a supervisor runs in a state directory.
func supervised(state string) bool { return lockHeld(filepath.Join(state, "supervisor.lock")) }

func lockHeld(file string) bool {
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	defer filelock.File{File: f}.Close()
	return errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK)
}

// spoolEmpty reports whether a state directory holds no job and no result. If a copied directory does hold some, and no
// supervisor runs in the original, separateCopy assumes that it was moved and keeps the results for delivery.
func spoolEmpty(state string) bool {
	s, err := spool.Open(spool.Config{Path: filepath.Join(state, "spool.log")})
	if err != nil {
		return false
	}
	running, ended := s.Counts()
	return s.Close() == nil && running+ended == 0
}

// forgetJobs removes a state directory's references to jobs. The next supervisor creates a spool with a new ID,
// and therefore uses different cgroups and container labels.
func forgetJobs(state string) error {
	g, err := guards.Read(state)
	if err == nil {
		g.Jobs = ""
		err = g.Save(state)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, name := range []string{"spool.log", locationFile} {
		if err := os.Remove(filepath.Join(state, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
