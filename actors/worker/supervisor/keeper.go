package supervisor

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// keeper is a watchdog process that removes the supervisor's containers if the supervisor dies.
//
// The kernel can kill an ordinary job when its parent dies, but a container's processes are not descendants of the
// supervisor. The keeper reads a pipe whose write end only the supervisor holds. A clean shutdown writes a final
// message; EOF without that message means that the supervisor died.
type keeper struct {
	command []string // the command line that runs keep; empty disables the keeper
	pid     int      // 0 until the keeper is started
	pipe    *os.File
}

const cleanExitLine = "done\n"

// keeperRetryLimit limits how long the keeper retries an unresponsive runtime. The next supervisor tries again.
const keeperRetryLimit = time.Hour

// ensure starts the keeper if it is not running. The caller holds b.mu.
func (k *keeper) ensure(b *boxes) error {
	if len(k.command) == 0 || k.pid != 0 && !b.children.ended(k.pid) {
		return nil
	}
	if k.pid != 0 {
		b.log.Warn("the container keeper has exited; starting a new one")
		k.end(b, "")
	}
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		w.Close()
		return err
	}
	defer null.Close()
	attr := &syscall.ProcAttr{Dir: b.state, Env: os.Environ(), Files: []uintptr{r.Fd(), null.Fd(), os.Stderr.Fd()}, Sys: &syscall.SysProcAttr{Setsid: true}}
	argv := append(append([]string{}, k.command...), "--state", b.state, "--keep", b.self)
	pid, err := b.children.fork(func() (int, error) { return syscall.ForkExec(ownProgram(), argv, attr) })
	if err != nil {
		w.Close()
		return fmt.Errorf("start the container keeper: %w", err)
	}
	k.pid, k.pipe = pid, w
	return nil
}

// end sends the keeper a final message and waits for it to exit.
func (k *keeper) end(b *boxes, word string) {
	if k.pid == 0 {
		return
	}
	_, _ = io.WriteString(k.pipe, word) // the process may have exited already
	k.pipe.Close()
	_, _, _ = b.children.reap(k.pid)
	k.pid = 0
}

// close stops the keeper. If runs remain, the keeper removes their containers, and close does not wait for that.
func (b *boxes) close(idle bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.keeper.pid == 0 {
		return
	}
	if idle {
		b.keeper.end(b, cleanExitLine)
		return
	}
	b.keeper.pipe.Close()
}

// keep is the main function of the keeper process. It waits for the supervisor to exit, and removes its containers
// unless it shut down cleanly.
func keep(state, supervisor string, in io.Reader, log *slog.Logger) error {
	said, err := io.ReadAll(io.LimitReader(in, int64(len(cleanExitLine))))
	if err != nil || string(said) == cleanExitLine {
		return err
	}
	log.Warn("the supervisor has died; stopping its containers")
	ctx, cancel := context.WithTimeout(context.Background(), keeperRetryLimit)
	defer cancel()
	for backoff := (retry.Backoff{First: 100 * time.Millisecond, Max: 30 * time.Second}); ; {
		runtimes, err := readRuntimes(state)
		if err == nil {
			err = removeAll(ctx, runtimes, container.Command, container.LabelSupervisor, supervisor)
		}
		if err == nil {
			return nil
		}
		log.Error("containers of a dead supervisor may still be running", slog.Any("error", err))
		if !backoff.Wait(ctx) {
			return err
		}
	}
}
