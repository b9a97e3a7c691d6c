// Command entropysim runs the scheduler's pure core in virtual time. It checks invariants under seeded faults, runs
// workloads through scheduling policies, and exhaustively searches one job's states.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// Exit codes, matching those of the entropy command.
const (
	exitBroken = 1
	exitUsage  = 2
)

const usage = `entropysim simulates Entropy's scheduler in virtual time.

  entropysim [-n N] [-seed S]      run histories with random faults and check the invariants
  entropysim mutants               check that the invariants catch each disabled safeguard
  entropysim explore               visit every state of one job on two workers
  entropysim study                 run a workload through a scheduling policy
  entropysim saves                 compare learned and fixed checkpoint intervals
  entropysim heal                  compare remedies for faulty workers and stuck jobs with none
  entropysim expected              check the 80 % range of expected times on a workload log
  entropysim scale                 estimate the load on several control planes

Add -h for the flags of a command. See cmd/entropysim/README.md.
`

// run runs a subcommand and returns the exit code, which is 0 if all invariants held.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	if len(args) > 0 {
		switch args[0] {
		case "study":
			return studyCommand(args[1:], stdout, stderr)
		case "saves":
			return savesCommand(args[1:], stdout, stderr)
		case "heal":
			return healCommand(args[1:], stdout, stderr)
		case "expected":
			return expectedCommand(args[1:], stdout, stderr)
		case "scale":
			return scaleCommand(args[1:], stdout, stderr)
		case "explore":
			return exploreCommand(args[1:], stdout, stderr)
		case "mutants":
			return mutantsCommand(ctx, args[1:], stdout, stderr)
		case "help":
			fmt.Fprint(stdout, usage)
			return 0
		}
	}
	return historiesCommand(ctx, args, stdout, stderr)
}

// newFlags returns a flag set whose usage message starts with the given description.
func newFlags(name, about string, stderr io.Writer) *flag.FlagSet {
	f := flag.NewFlagSet(name, flag.ContinueOnError)
	f.SetOutput(stderr)
	f.Usage = func() {
		fmt.Fprintf(stderr, "%s\nFlags:\n", about)
		f.PrintDefaults()
	}
	return f
}

// parse parses and checks the flags. If the command should stop, it returns the exit code and false.
func parse(f *flag.FlagSet, args []string, stderr io.Writer, check func() error) (int, bool) {
	switch err := f.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		return 0, false
	case err != nil:
		return exitUsage, false
	}
	err := check()
	if err == nil && f.NArg() > 0 {
		err = fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	if err != nil {
		fmt.Fprintf(stderr, "%s: %v\nRun %s -h for usage.\n", f.Name(), err, f.Name())
		return exitUsage, false
	}
	return 0, true
}
