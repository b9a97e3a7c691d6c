// Command testrun runs one tier of the tests, for make test and make test-integration.
// It reports what failed, the slowest tests, and what was skipped and why. It runs each
// test once, and any failure fails the run. Stopped or killed, it leaves nothing behind.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func main() {
	leftovers.Main()
	integration := flag.Bool("integration", false, "run the integration tier instead of the quick one")
	raceAll := flag.Bool("race-all", false, "with -integration, run the end-to-end tests under the race detector too")
	timeout := flag.Duration("timeout", time.Hour, "fail a package whose tests still run after this time")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	ctx, orphaned := context.WithCancelCause(ctx)
	go func() { // watch the parent process, which sends no signal if it is killed
		for parent := os.Getppid(); os.Getppid() == parent; time.Sleep(time.Second) {
		}
		orphaned(errors.New("the program that started the tests is gone"))
	}()
	if err := runTier(ctx, *integration, *raceAll, *timeout); err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
		os.Exit(1)
	}
}

// runTier builds the entropy binary and runs the tests of one tier.
func runTier(ctx context.Context, integration, raceAll bool, timeout time.Duration) error {
	began := time.Now()
	dir, err := leftovers.Guard("et")
	if err != nil {
		return err
	}
	defer leftovers.Sweep(dir)
	slowness := await.Slowness()
	fmt.Printf("test timeouts are scaled by %.1f for this machine's speed\n", slowness)
	tier := testenv.TierQuick
	if integration {
		tier = testenv.TierIntegration
	}
	batches, err := plan(ctx, integration, raceAll)
	if err != nil {
		return err
	}
	built := make(map[string]bool)
	for i, b := range batches {
		binary := filepath.Join(dir, map[bool]string{true: "race", false: "plain"}[b.race], "entropy")
		if !built[binary] {
			if err := program.Build(binary, b.race); err != nil {
				return fmt.Errorf("build entropy: %w", err)
			}
		}
		built[binary] = true
		batches[i].env = append(b.env, program.Variable+"="+binary)
	}
	r := runner{out: os.Stdout, scratch: dir, timeout: timeout, began: began, env: []string{
		testenv.TierVariable + "=" + tier,
		fmt.Sprintf("%s=%.2f", await.SlownessVariable, slowness),
	}}
	return r.run(ctx, batches)
}
