package supervisor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/internal/host/system"
)

// output runs a helper program in its own process group, which is killed when ctx ends. It implements [container.Exec].
// The supervisor cannot use os/exec for this, because it would mistake that child for an orphan and reap it.
func (c *children) output(ctx context.Context, argv []string) (container.Output, error) {
	var none container.Output
	stdout, stderr, err := twoFiles()
	if err != nil {
		return none, err
	}
	defer stdout.Close()
	defer stderr.Close()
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
	return container.Output{Stdout: content(stdout), Stderr: content(stderr), Code: code}, nil
}

// twoFiles returns two anonymous files for output. Unlike pipes, they can be read without waiting for every process
// that has inherited them.
func twoFiles() (a, b *os.File, err error) {
	for _, f := range []**os.File{&a, &b} {
		made, ferr := hiddenFile()
		if ferr != nil {
			err = errors.Join(err, fmt.Errorf("create the job's output file: %w", ferr))
			continue
		}
		*f = made
	}
	if err != nil && a != nil {
		a.Close()
	}
	return a, b, err
}

// unnamedFile returns an unlinked temporary file.
func unnamedFile() (*os.File, error) {
	f, err := os.CreateTemp("", "entropy-")
	if err != nil {
		return nil, err
	}
	return f, os.Remove(f.Name())
}

func content(f *os.File) string {
	b := make([]byte, container.MaxOutput)
	n, _ := f.ReadAt(b, 0) // io.EOF is expected
	return string(b[:n])
}
