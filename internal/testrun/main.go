// Command testrun runs all tests of the module, as `make test` does. It says what
// failed, which tests were the slowest, and what was not checked and why. Stopped
// or killed, it leaves nothing behind.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/internal/await"
	"github.com/entropy-fabric/entropy/internal/leftovers"
	"github.com/entropy-fabric/entropy/internal/program"
)

const module = "github.com/entropy-fabric/entropy"

// plain are the packages whose tests are one goroutine, or simulate many in
// virtual time. Without the race detector they are ten times as fast.
var plain = []string{".", "./actors/sim/...", "./actors/explore/...", "./actors/harness/...", "./cmd/entropysim/...", "./actors/analyzer/...", "./actors/scheduler/planner/...", "./deploy/..."}

// both are those of them that are also run under the race detector, for less long.
var both = []string{module, module + "/actors/harness", module + "/actors/sim", module + "/actors/analyzer/live"}

// first are the packages that wait more than they compute: the others run beside them.
var first = []string{module + "/fabric", module + "/cmd/entropy", module + "/cluster/executor"}

// late are packages under the race detector that follow the plain ones, which end long before the rest.
var late = []string{"./examples/...", "./persistence/ledger/..."}

func main() {
	leftovers.Main()
	hanging := flag.Duration("hanging", time.Hour, "end a package's tests after this time: they hang")
	slowest := flag.Int("slowest", 10, "how many of the slowest tests to name")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	ctx, orphaned := context.WithCancelCause(ctx)
	go func() { // who is not asked to stop may lose its parent
		for parent := os.Getppid(); os.Getppid() == parent; time.Sleep(time.Second) {
		}
		orphaned(errors.New("the program that started the tests is gone"))
	}()
	ok, err := run(ctx, *hanging, *slowest)
	if err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
	}
	if err != nil || !ok {
		os.Exit(1)
	}
}

// run runs everything and reports whether all tests passed.
func run(ctx context.Context, hanging time.Duration, slowest int) (ok bool, err error) {
	began := time.Now()
	dir, err := leftovers.Guard("et")
	if err != nil {
		return false, err
	}
	defer leftovers.Sweep(dir)
	slowness := await.Slowness()
	fmt.Printf("this machine is %.1f times slower than a quick one; the tests' limits fit it\n", slowness)
	raced, err := packages(ctx, slices.Concat(plain, late), both)
	if err != nil {
		return false, err
	}
	unraced, err := list(ctx, plain...)
	if err != nil {
		return false, err
	}
	binary := filepath.Join(dir, "entropy")
	if err := program.Build(binary, true); err != nil {
		return false, fmt.Errorf("build the program: %w", err)
	}
	environment := append(os.Environ(), fmt.Sprintf("%s=%.2f", await.SlownessVariable, slowness), program.Variable+"="+binary)
	// By default, each process with the race detector sleeps for a second before it ends.
	environment = append(environment, "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	r := &report{began: began}
	// The linter vets, and nobody debugs what is linked here: that takes a twelfth of the time.
	test := []string{"test", "-json", "-vet=off", "-ldflags=-w", "-timeout=" + hanging.String()}
	var work sync.WaitGroup
	work.Go(func() {
		// Simulations make much garbage and keep little.
		r.follow(command(ctx, append([]string{"GOGC=400"}, environment...), slices.Concat(test, []string{"-p=1"}, plain)...))
		r.follow(command(ctx, environment, slices.Concat(test, []string{"-race", "-p=1", "-parallel=4"}, late)...))
	})
	r.follow(command(ctx, environment, slices.Concat(test, []string{"-race", "-p=2", "-parallel=4"}, raced)...))
	work.Wait()
	if ctx.Err() != nil {
		return false, fmt.Errorf("stopped: %w", context.Cause(ctx))
	}
	r.again(func(pkg, pattern string) *exec.Cmd {
		args := slices.Concat(test, []string{"-count=1", "-run=" + pattern})
		if slices.Contains(raced, pkg) || !slices.Contains(unraced, pkg) {
			args = append(args, "-race")
		}
		return command(ctx, environment, append(args, pkg)...)
	})
	return r.print(os.Stdout, slowest), nil
}

// command is one go command in a process group of its own, which ends with ctx.
func command(ctx context.Context, environment []string, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, "go", args...)
	c.Env, c.Stderr = environment, os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGTERM) }
	c.WaitDelay = 10 * time.Second
	return c
}

// list returns the packages that patterns name.
func list(ctx context.Context, patterns ...string) ([]string, error) {
	c := exec.CommandContext(ctx, "go", append([]string{"list"}, patterns...)...)
	c.Stderr = os.Stderr
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages: %w", err)
	}
	return strings.Fields(string(out)), nil
}

// packages lists the packages of the module without some, in the order in which to start them.
func packages(ctx context.Context, without, but []string) ([]string, error) {
	all, err := list(ctx, "./...")
	if err != nil {
		return nil, err
	}
	left, err := list(ctx, without...)
	if err != nil {
		return nil, err
	}
	rest := slices.DeleteFunc(all, func(p string) bool {
		return slices.Contains(left, p) && !slices.Contains(but, p) || slices.Contains(first, p)
	})
	return append(slices.Clone(first), rest...), nil
}
