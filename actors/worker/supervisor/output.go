package supervisor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// output runs a helper program in its own process group, which is killed when ctx ends. It implements [container.Exec].
// The supervisor cannot use os/exec for this, because it would mistake that child for an orphan and reap it.
func (c *children) output(ctx context.Context, argv []string) (container.Output, error) {
	var none container.Output
	stdout, finishStdout, err := captureStream()
	if err != nil {
		return none, err
	}
	defer finishStdout()
	stderr, finishStderr, err := captureStream()
	if err != nil {
		return none, err
	}
	defer finishStderr()
	null, err := os.Open(os.DevNull)
	if err != nil {
		return none, err
	}
	defer null.Close()
	attr := &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{null.Fd(), stdout.Fd(), stderr.Fd()}, Sys: &syscall.SysProcAttr{Setpgid: true}}
	pid, err := c.fork(func() (int, error) { return syscall.ForkExec(argv[0], argv, attr) })
	if err != nil {
		return none, fmt.Errorf("execute %s: %w", argv[0], err)
	}
	var mu sync.Mutex
	ended := false
	stop := context.AfterFunc(ctx, func() {
		mu.Lock()
		defer mu.Unlock()
		if !ended {
			_ = unix.Kill(-pid, unix.SIGKILL)
		}
	})
	defer stop()
	system.AwaitExit(pid)
	mu.Lock()
	ended = true // once reaped, the PID may be reused
	mu.Unlock()
	status, _, err := c.reap(pid)
	if err != nil {
		return none, err
	}
	if ctx.Err() != nil {
		return none, fmt.Errorf("%s did not answer: %w", argv[0], ctx.Err())
	}
	code := -1
	if status.Exited() {
		code = status.ExitStatus()
	}
	return container.Output{Stdout: finishStdout(), Stderr: finishStderr(), Code: code}, nil
}

// maxHelperOutput is how many bytes a helper program can write to a stream before it gets SIGPIPE.
const maxHelperOutput = 1 << 20

// captureStream returns a pipe for a helper's output. finish closes it and returns the first [container.MaxOutput]
// bytes, without waiting for other processes that have inherited the pipe.
func captureStream() (w *os.File, finish func() string, err error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, nil, fmt.Errorf("create a pipe for a program's output: %w", err)
	}
	var text bytes.Buffer
	var reader sync.WaitGroup
	reader.Go(func() {
		defer r.Close()
		if _, err := io.CopyN(&text, r, maxHelperOutput); !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
		if raw, err := r.SyscallConn(); err == nil { // read the rest, until EOF or EAGAIN
			_ = raw.Control(func(fd uintptr) { _, _ = io.CopyN(&text, socket(fd), container.MaxOutput) })
		}
	})
	return w, sync.OnceValue(func() string {
		w.Close()
		_ = r.SetReadDeadline(time.Now()) // fails if the reader has finished
		reader.Wait()
		return string(text.Next(container.MaxOutput))
	}), nil
}
