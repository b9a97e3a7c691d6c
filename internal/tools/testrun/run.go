package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

var errFailed = errors.New("tests failed")

// runner runs go test commands and reports on them.
type runner struct {
	out     io.Writer
	dir     string   // where go test runs; "" is the current directory
	scratch string   // a directory for the race detector's reports
	logs    string   // a directory for the results; run empties it first
	env     []string // added to the environment
	timeout time.Duration
	began   time.Time
}

// run runs each batch once and prints the report. It returns nil only if tests ran and none failed.
func (r runner) run(ctx context.Context, batches []batch) error {
	if err := errors.Join(os.RemoveAll(r.logs), os.MkdirAll(r.logs, 0o755)); err != nil {
		return err
	}
	report := newReport(r.out, r.logs)
	var running sync.WaitGroup
	for _, b := range batches {
		running.Go(func() { report.follow(r.command(ctx, b)) })
	}
	running.Wait()
	if ctx.Err() != nil {
		return fmt.Errorf("stopped: %w", context.Cause(ctx))
	}
	if err := errors.Join(r.collectRaces(report), report.save()); err != nil {
		return err
	}
	if !report.print(time.Since(r.began)) {
		return errFailed
	}
	return nil
}

// command returns the go test command of a batch, in a process group that ends with ctx.
func (r runner) command(ctx context.Context, b batch) *exec.Cmd {
	// Skip vet, which make lint runs, and omit symbols and debug information, which take half the link time.
	args := []string{"test", "-json", "-count=1", "-vet=off", "-ldflags=-s -w", "-parallel=4",
		"-p=" + strconv.Itoa(b.at), "-timeout=" + r.timeout.String(), "-run=" + b.pattern}
	// The compiler, the simulations and short processes make much garbage and keep little.
	env := slices.Concat(os.Environ(), r.env, b.env, []string{"GOGC=400", testenv.TierVariable + "=" + string(b.tier)})
	if b.race {
		args = append(args, "-race")
		// By default, each process with the race detector sleeps for a second before it exits.
		env = append(env, "GORACE=atexit_sleep_ms=0 log_path="+r.raceLog())
	}
	c := exec.CommandContext(ctx, "go", slices.Concat(args, b.inOrder(), b.flags)...)
	c.Dir, c.Env, c.Stderr = r.dir, env, os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGTERM) }
	c.WaitDelay = 10 * time.Second
	return c
}

// raceLog is where the race detector writes. It appends the process ID.
func (r runner) raceLog() string { return filepath.Join(r.scratch, "race") }

// collectRaces fails the run for each process that had a data race. go test alone would
// miss a race in a control plane or worker that a test started and killed.
func (r runner) collectRaces(report *report) error {
	files, err := filepath.Glob(r.raceLog() + ".*")
	if err != nil {
		return err
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		report.fail("data race in process "+filepath.Ext(file)[1:], string(text))
	}
	return nil
}
