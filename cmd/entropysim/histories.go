package main

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/actors/explore"
	"github.com/entropy-fabric/entropy/actors/sim"
)

const aboutHistories = usage + `
Without a command, entropysim runs histories. A history simulates clients, a control plane,
its journal, workers and a network, with faults chosen by the seed. Then all faults heal, and
the system must settle. The same seed gives the same history. The last line is for scripts:
  histories=N violations=0 seed=S events=… steps=… virtual=… hash=… took=…
The exit code is 0 only if all N histories ran without violating an invariant. For a violation
it prints the seed, the invariant, the fewest faults that reproduce it, and the last events.

  entropysim -n 20000                       run as many histories as the tests do
  entropysim -n 1 -seed 4711 -tail 100000   print one history in full
  entropysim -n 100 -mutant no-fencing      show the effect of a disabled safeguard
`

// options holds the flags for running histories. A history is one simulated run of a cluster, with faults chosen by a
// seed.
type options struct {
	n, parallel, tail int
	seed              uint64
	mutant, policy    string
	quiet             bool
}

func historiesCommand(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	var o options
	f := newFlags("entropysim", aboutHistories, stderr)
	f.IntVar(&o.n, "n", 1000, "number of `histories` to run")
	f.Uint64Var(&o.seed, "seed", 1, "seed of the first history; the others use consecutive seeds")
	f.IntVar(&o.parallel, "parallel", runtime.GOMAXPROCS(0), "number of histories to run at a time")
	f.IntVar(&o.tail, "tail", 50, "number of final events to show for a failed history, or for any history with -n 1")
	f.StringVar(&o.mutant, "mutant", "", "disable this safeguard; entropysim mutants lists the names")
	f.StringVar(&o.policy, "policy", "", "scheduling policy: fabric or reference (default: chosen by the seed)")
	f.BoolVar(&o.quiet, "q", false, "print the last line only")
	if code, ok := parse(f, args, stderr, o.check); !ok {
		return code
	}
	return o.simulate(ctx, stdout)
}

func (o *options) check() error {
	switch {
	case o.n < 1 || o.n > 1e9:
		return fmt.Errorf("-n %d: must be from 1 to 1000000000", o.n)
	case o.parallel < 1 || o.parallel > 1024:
		return fmt.Errorf("-parallel %d: must be from 1 to 1024", o.parallel)
	case o.tail < 1:
		return fmt.Errorf("-tail %d: must be at least 1", o.tail)
	case o.mutant != "" && !slices.Contains(sim.Mutants, sim.Mutant(o.mutant)):
		return fmt.Errorf("unknown mutant %q; use one of %v", o.mutant, sim.Mutants)
	case o.policy != "" && planners[o.policy] == nil:
		return fmt.Errorf("unknown policy %q for histories; use fabric or reference", o.policy)
	}
	return nil
}

var planners = map[string]func(time.Time) sim.Planner{"fabric": sim.NewFabric, "reference": sim.NewReference}

func (o *options) config() sim.Config {
	return sim.Config{Seed: o.seed, Mutant: sim.Mutant(o.mutant), Tail: o.tail, Planner: planners[o.policy]}
}

func (o *options) simulate(ctx context.Context, out io.Writer) int {
	began := time.Now()
	s := sim.Many(ctx, o.config(), o.n, o.parallel, nil)
	took := time.Since(began)
	if !o.quiet {
		o.report(out, &s)
	}
	fmt.Fprintf(out, "histories=%d violations=%d seed=%d events=%d steps=%d virtual=%s hash=%016x took=%s\n", s.Histories, s.Violations,
		o.seed, s.Events, s.Steps, s.Virtual.Round(time.Second), s.Hash, took.Round(time.Millisecond))
	if s.Violations > 0 || s.Histories < o.n {
		return exitBroken
	}
	return 0
}

func (o *options) report(out io.Writer, s *sim.Summary) {
	fmt.Fprintf(out, "hard states reached:\n%s", s.Tally)
	switch b := s.First; {
	case b != nil:
		o.broken(out, b)
	case o.n == 1 && s.Histories == 1:
		cfg := o.config()
		cfg.Trace = true
		o.describe(out, new(sim.Run(cfg)))
	}
}

func (o *options) describe(out io.Writer, r *sim.Report) {
	fmt.Fprintf(out, "\n%d workers, %d jobs; the faults:\n", r.Workers, r.Jobs)
	for _, f := range r.Faults {
		fmt.Fprintln(out, f)
	}
	fmt.Fprintf(out, "the last events:\n%s\n", strings.Join(r.Tail, "\n"))
}

// broken prints a history that violated an invariant, and a minimal set of faults that reproduces it.
func (o *options) broken(out io.Writer, b *sim.Report) {
	fmt.Fprintf(out, "\nseed %d violated %v\n", b.Seed, b.Violation)
	o.describe(out, b)
	cfg := o.config()
	cfg.Seed = b.Seed
	small := sim.Shrink(cfg, 500)
	fmt.Fprintf(out, "these faults are enough to reproduce it (calm network: %t):\n", small.Calm)
	for _, f := range sim.Run(small).Faults {
		fmt.Fprintln(out, f)
	}
	fmt.Fprintf(out, "reproduce it with: go run ./cmd/entropysim -n 1 -seed %d -tail 100000", b.Seed)
	if o.mutant != "" {
		fmt.Fprintf(out, " -mutant %s", o.mutant)
	}
	fmt.Fprintln(out)
}

const aboutMutants = `entropysim mutants disables one safeguard at a time, and prints which invariant is violated
first and after how many histories. The exit code is 0 only if every mutant is caught within
-n histories.
`

func mutantsCommand(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	n := uint64(1000)
	f := newFlags("entropysim mutants", aboutMutants, stderr)
	f.Uint64Var(&n, "n", n, "maximum number of `histories` for each mutant")
	check := func() error {
		if n < 1 {
			return fmt.Errorf("-n 0: must be at least 1")
		}
		return nil
	}
	if code, ok := parse(f, args, stderr, check); !ok {
		return code
	}
	missed := 0
	fmt.Fprintf(stdout, "%-22s %-9s %9s  %s\n", "mutant", "invariant", "histories", "violation")
	for _, m := range sim.Mutants {
		r, tried := caught(ctx, m, n)
		if r.Violation == nil {
			missed++
			fmt.Fprintf(stdout, "%-22s %-9s %9d\n", m, "-", tried)
			continue
		}
		how, _, _ := strings.Cut(r.Violation.Message, "\n")
		fmt.Fprintf(stdout, "%-22s %-9s %9d  %.110s\n", m, r.Violation.Invariant, tried, how)
	}
	fmt.Fprintf(stdout, "mutants=%d missed=%d\n", len(sim.Mutants), missed)
	return min(missed, exitBroken)
}

// caught runs up to n simulations with the safeguard m disabled, and stops at the first that violates an invariant. It
// returns the last report and the number of simulations run.
func caught(ctx context.Context, m sim.Mutant, n uint64) (r sim.Report, tried uint64) {
	for tried < n && r.Violation == nil && ctx.Err() == nil {
		tried++
		r = sim.Run(sim.Config{Seed: tried, Mutant: m})
	}
	return r, tried
}

const aboutExplore = `entropysim explore visits every state that one job can reach on two workers. It uses the real
Decide and Apply, with messages that are delayed, duplicated or lost. With two assignments the
search is exhaustive; with more, -depth limits it.
`

func exploreCommand(args []string, stdout, stderr io.Writer) int {
	cfg := explore.Config{}
	f := newFlags("entropysim explore", aboutExplore, stderr)
	f.IntVar(&cfg.Assignments, "assignments", 2, "maximum number of assignments of the job, 1 to 4")
	f.IntVar(&cfg.Depth, "depth", 64, "maximum number of commands from the initial state")
	f.IntVar(&cfg.MaxStates, "states", 5_000_000, "stop after this many states; a million need about 2 GB of memory")
	check := func() error {
		if cfg.Assignments < 1 || cfg.Assignments > 4 || cfg.Depth < 1 || cfg.MaxStates < 1 {
			return fmt.Errorf("-assignments must be from 1 to 4, and -depth and -states at least 1")
		}
		return nil
	}
	if code, ok := parse(f, args, stderr, check); !ok {
		return code
	}
	code := 0
	for _, s := range explore.Scenarios() {
		s.Assignments, s.Depth, s.MaxStates = cfg.Assignments, cfg.Depth, cfg.MaxStates
		began := time.Now()
		r := explore.Run(s)
		fmt.Fprintf(stdout, "%-26s %s took=%s\n", s.Name, r, time.Since(began).Round(time.Millisecond))
		if r.Violation != nil {
			code = exitBroken
			fmt.Fprintf(stdout, "%v\n\t%s\n", r.Violation, strings.Join(r.Violation.Path, "\n\t"))
		}
	}
	return code
}
