package worker

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/internal/host/systemd"
)

// checkMoved returns an error if the state directory was moved to another file system while jobs were running. Such a
// move copies the files, so the jobs' supervisor no longer holds the directory's lock or socket. A second supervisor
// would kill the jobs, and the first would delete the second's directories when it exits.
func checkMoved(state string) error {
	holder, _ := os.ReadFile(filepath.Join(state, "supervisor.lock")) // a new directory has no lock file
	pid := strings.TrimSpace(string(holder))
	process := systemd.CommandOf(pid)
	if process.Flag("idle-exit") == "" || supervised(state) || supervised(process.Path("state")) { // the PID may have been reused
		return nil
	}
	s, err := spool.Open(spool.Config{Path: filepath.Join(state, "spool.log")})
	if err != nil {
		return err
	}
	running, _ := s.Counts()
	if err := s.Close(); err != nil || running == 0 {
		return err
	}
	return entropy.Errorf(entropy.CodeConflict, "%s was moved while jobs were running; they continue, but will count as interrupted", process.Path("state")).
		WithHint("the worker can start when they have ended; to stop them now, run as the worker's user: kill %s", pid)
}
