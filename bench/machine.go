package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// processorTime returns the CPU time that the whole machine has used since boot. Measuring this process alone would miss most
// of the work, because the benchmarked systems run in several processes. The machine should otherwise be idle.
func processorTime() time.Duration {
	b, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0
	}
	line, _, _ := strings.Cut(string(b), "\n")
	var ticks int64
	for i, f := range strings.Fields(line)[1:] {
		if n, err := strconv.ParseInt(f, 10, 64); err == nil && i < 7 && i != 3 && i != 4 { // skip the idle and iowait columns
			ticks += n
		}
	}
	return time.Duration(ticks) * 10 * time.Millisecond
}

// server is a background process, such as a database, that a benchmarked system needs.
type server struct{ cmd *exec.Cmd }

// serve starts a process and waits until it is ready.
func serve(ctx context.Context, log string, ready func() error, name string, args ...string) (*server, error) {
	file, err := os.Create(log)
	if err != nil {
		return nil, err
	}
	defer file.Close() //nolint:errcheck // the process has its own
	s := &server{exec.Command(name, args...)}
	s.cmd.Stdout, s.cmd.Stderr = file, file
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := s.cmd.Start(); err != nil {
		return nil, err
	}
	if err := poll(ctx, 30*time.Second, ready); err != nil {
		s.stop()
		said, _ := os.ReadFile(log)
		return nil, fmt.Errorf("%s is not ready: %w: %s", filepath.Base(name), err, said[max(0, len(said)-1000):])
	}
	return s, nil
}

func (s *server) stop() {
	if s == nil {
		return
	}
	syscall.Kill(-s.cmd.Process.Pid, syscall.SIGTERM) //nolint:errcheck // it may have ended
	ended := make(chan struct{})
	go func() { s.cmd.Wait(); close(ended) }() //nolint:errcheck // how it ends does not matter
	select {
	case <-ended:
	case <-time.After(10 * time.Second):
		syscall.Kill(-s.cmd.Process.Pid, syscall.SIGKILL) //nolint:errcheck // likewise
		<-ended
	}
}

// poll calls f until it returns nil or the time limit passes.
func poll(ctx context.Context, limit time.Duration, f func() error) error {
	ctx, done := context.WithTimeout(ctx, limit)
	defer done()
	for {
		err := f()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		}
	}
}

// found returns the last path, in lexical order, that matches a glob. That is normally the newest version of a program.
func found(pattern string) (string, error) {
	all, err := filepath.Glob(pattern)
	if err != nil || len(all) == 0 {
		return "", fmt.Errorf("there is no %s: scripts/bench-peers installs it", pattern)
	}
	return all[len(all)-1], nil
}
