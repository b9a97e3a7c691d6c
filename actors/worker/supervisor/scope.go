package supervisor

import (
	"context"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// SpawnApart is [Spawn] with a control group that the new supervisor may divide between
// its runs. Where the caller has none to give, systemd is asked for a scope; without that
// the supervisor starts in the caller's group, and can hold its runs to fewer limits.
func SpawnApart(ctx context.Context, command []string, state, version string, idleExit time.Duration) (*Client, error) {
	if apart := inScope(command); apart != nil {
		ctx, cancel := context.WithTimeout(ctx, scopePatience)
		defer cancel()
		if c, err := Spawn(ctx, apart, state, version, idleExit); err == nil {
			return c, nil // why it failed is in the supervisor's log
		}
	}
	return Spawn(ctx, command, state, version, idleExit)
}

// scopePatience bounds the wait for a service manager that does not answer.
const scopePatience = 20 * time.Second

// inScope returns the command line that starts a command in a scope of its own, or nil
// where there is no need, or no way.
func inScope(command []string) []string {
	run, err := exec.LookPath("systemd-run")
	if _, serr := os.Stat("/run/systemd/system"); err != nil || serr != nil {
		return nil
	}
	base, err := cgroupBase()
	if err != nil || marked(base) && (strings.HasSuffix(base, ".scope") || len((&cgroup{path: base}).pids()) == 0) {
		return nil
	}
	program, err := exec.LookPath(command[0])
	if err != nil {
		return nil
	}
	if program, err = filepath.Abs(program); err != nil {
		return nil
	}
	// Units stop in reverse order, so at a shutdown the scope lasts until the worker is evacuated.
	argv := []string{run, "--scope", "--quiet", "--collect", "--property=Delegate=yes", "--property=Before=entropy-worker.service"}
	if os.Geteuid() != 0 {
		if !lingers() {
			return nil // its jobs would end when the user logs out
		}
		argv = append(argv, "--user")
	}
	return slices.Concat(argv, []string{"--", program}, command[1:])
}

// lingers reports whether systemd keeps what this user runs when they have logged out.
func lingers() bool {
	u, err := user.Current()
	if err != nil {
		return false
	}
	_, err = os.Stat(filepath.Join("/var/lib/systemd/linger", u.Username))
	return err == nil
}
