// Package awake keeps a host from sleeping while it has work.
package awake

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os/exec"
	"runtime"
	"time"

	"github.com/entropy-fabric/entropy/internal/host/systemd"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	pollInterval  = 5 * time.Second // much shorter than the idle time after which a host goes to sleep
	retryInterval = time.Minute     // the delay before trying again after every lock command has failed
)

// While prevents the host from sleeping whenever busy reports true, until ctx ends.
func While(ctx context.Context, busy func() bool, log *slog.Logger) {
	commands, warned := lockCommands(), 0
	for len(commands) > 0 && retry.Sleep(ctx, pollInterval) == nil {
		if !busy() {
			continue
		}
		var err error
		for i, command := range commands {
			if err = hold(ctx, command, busy); err == nil {
				break
			}
			if i == warned {
				log.Warn("a lock against sleep was refused, so this host may suspend while jobs run", slog.Any("error", err))
				warned++
			}
		}
		if err != nil && retry.Sleep(ctx, retryInterval) != nil {
			return
		}
	}
}

// lockCommands returns commands that inhibit sleep until their standard input is closed, in the order in which to try
// them. On Linux the first takes logind's "sleep" lock as well as its "idle" lock, because some desktops ignore the
// latter. The second takes only the "idle" lock, for accounts that may not take the other.
func lockCommands() (commands [][]string) {
	if runtime.GOOS == "darwin" {
		return [][]string{{"caffeinate", "-i", "cat"}}
	}
	if systemd.Booted() {
		for _, what := range []string{"idle:sleep", "idle"} {
			commands = append(commands, []string{"systemd-inhibit", "--what=" + what, "--who=Entropy", "--why=Jobs are running", "cat"})
		}
	}
	return commands
}

// hold runs a command that inhibits sleep, for as long as busy returns true. Its input is a pipe, so the lock also
// ends if this process is killed.
func hold(ctx context.Context, command []string, busy func() bool) error {
	cmd := exec.Command(command[0], command[1:]...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	input, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	defer input.Close()
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for busy() {
		select {
		case <-ended: //nolint:errcheck // standard error has the cause
			return fmt.Errorf("%s %s: %s", command[0], command[1], bytes.TrimSpace(stderr.Bytes()))
		case <-ctx.Done():
			return nil
		case <-time.After(pollInterval):
		}
	}
	return nil
}
