package supervisor

import (
	"context"
	"crypto/rand"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// SpawnApart is like [Spawn], but tries to give the supervisor a delegated cgroup to divide among its runs. If the
// caller has none, it asks systemd for a scope. Failing that, the supervisor starts in the caller's cgroup, and can
// enforce fewer limits.
func SpawnApart(ctx context.Context, command []string, state, version string, idleExit time.Duration) (*Client, error) {
	if apart := inScope(command); apart != nil {
		ctx, cancel := context.WithTimeout(ctx, scopeTimeout)
		defer cancel()
		if c, err := Spawn(ctx, apart, state, version, idleExit); err == nil {
			return c, nil // on failure, the error is in the supervisor's log
		}
	}
	return Spawn(ctx, command, state, version, idleExit)
}

// scopePrefix is the name prefix of a systemd scope that was delegated to a supervisor.
const scopePrefix = "entropy-jobs-"

// scopeTimeout bounds the wait for a service manager that does not answer.
const scopeTimeout = 20 * time.Second

// inScope returns the command line that runs command in a new systemd scope, or nil if that is unnecessary or
// impossible.
func inScope(command []string) []string {
	run, err := exec.LookPath("systemd-run")
	if _, serr := os.Stat("/run/systemd/system"); err != nil || serr != nil {
		return nil
	}
	base, err := cgroupBase()
	if err != nil || isDelegated(base) && (strings.HasSuffix(base, ".scope") || len((&cgroup{path: base}).pids()) == 0) {
		return nil
	}
	program, err := exec.LookPath(command[0])
	if err != nil {
		return nil
	}
	if program, err = filepath.Abs(program); err != nil {
		return nil
	}
	// At shutdown, systemd stops units in the reverse of their start order. So Before= keeps the scope alive until the
	// worker has evacuated its jobs and /run/nologin exists, and After= ends it before network file systems are
	// unmounted.
	argv := []string{run, "--scope", "--quiet", "--collect", "--property=Delegate=yes", "--unit=" + scopePrefix + rand.Text(),
		"--property=Before=entropy-worker.service", "--property=Before=systemd-user-sessions.service",
		"--property=After=remote-fs.target", "--property=TasksMax=infinity"}
	if os.Geteuid() != 0 {
		if !lingers() {
			return nil // in a scope, jobs would be killed when the user logs out
		}
		argv = append(argv, "--user")
	}
	return slices.Concat(argv, []string{"--", program}, command[1:])
}

// lingers reports whether systemd keeps this user's processes running after logout.
func lingers() bool {
	u, err := user.Current()
	if err != nil {
		return false
	}
	_, err = os.Stat(filepath.Join("/var/lib/systemd/linger", u.Username))
	return err == nil
}
