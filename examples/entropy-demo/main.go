// Command entropy-demo implements "make demo-entropy". A service slows down, the analyzer detects and explains the
// change, a rule restarts the service, and the system entropy returns to normal. With -story worker, a worker breaks,
// is quarantined, and returns once repaired. With -story bench, it measures the remedies for "make bench-healing".
//
// It prints a table of results, and exits with a nonzero status if any expected step did not happen.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy/examples/internal/harness"
)

// config holds the command-line flags.
type config struct {
	entropy string        // path of the entropy binary
	story   string        // service, worker or bench
	data    string        // directory of public data sets
	slower  float64       // slowdown factor of the faulty service
	verdict bool          // wait about a minute for Entropy to judge whether the restart helped
	keep    bool          // leave the directory for inspection
	timeout time.Duration // limit on the whole demo
}

func main() {
	var c config
	here, _ := os.Executable()
	flag.StringVar(&c.entropy, "entropy", filepath.Join(filepath.Dir(here), "entropy"), "the `BINARY` of the fabric")
	flag.StringVar(&c.story, "story", "service", "what to show: a slow `service`, a broken worker, or bench for the benchmark of the remedies")
	flag.StringVar(&c.data, "data", "", "`FOLDER` with nab/ in it, real latencies (default: generated ones)")
	flag.Float64Var(&c.slower, "slower", 3, "how many `TIMES` as long everything takes while the service is slow; with 1 nothing happens, and it fails")
	flag.BoolVar(&c.verdict, "verdict", true, "wait a minute for the verdict on the action")
	flag.BoolVar(&c.keep, "keep", false, "leave the directory with the ledger and the log")
	flag.DurationVar(&c.timeout, "timeout", 5*time.Minute, "`LIMIT` on the whole")
	harness.Main("entropy-demo", func(ctx context.Context) error { return run(ctx, c) })
}

// run runs the selected demo in a temporary directory and cleans up afterward, even on failure.
func run(ctx context.Context, c config) (err error) {
	if c.entropy, err = filepath.Abs(c.entropy); err != nil {
		return err
	}
	if _, err := os.Stat(c.entropy); err != nil {
		return fmt.Errorf("%w; build it with make build", err)
	}
	if err := harness.AdoptOrphans(); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "entropy-demo-")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, c.timeout, fmt.Errorf("not done after %s", c.timeout))
	defer cancel()
	s := &story{config: c, dir: dir}
	switch c.story {
	case "service":
		err = s.play(ctx)
	case "worker":
		err = playHealing(ctx, c, dir)
	case "bench":
		err = bench(ctx, c, dir)
	default:
		err = fmt.Errorf("-story is %q; it must be service, worker or bench", c.story)
	}
	if ctx.Err() != nil && err != nil {
		err = errors.Join(err, context.Cause(ctx))
	}
	s.lab.stop()
	left := reap()
	if len(left) > 0 {
		err = errors.Join(err, fmt.Errorf("%d processes were left running: %v", len(left), left))
	}
	if c.keep || err != nil {
		fmt.Printf("\neverything is in %s; its log is %s\n", dir, filepath.Join(dir, logName))
		return err
	}
	return os.RemoveAll(dir)
}
