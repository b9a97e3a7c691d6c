package main

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/entropy-fabric/entropy/actors/sim/study"
)

// savesCommand prints the share of useful work under learned and fixed checkpoint intervals.
func savesCommand(args []string, stdout, stderr io.Writer) int {
	flags := newFlags("entropysim saves",
		"entropysim saves compares checkpoint intervals over a month of power cuts on unequal hosts.\nThe model is described in cmd/entropysim/saves.md.\n", stderr)
	seed := flags.Uint64("seed", 1, "seed of the power cuts")
	shape := flags.Float64("shape", 1, "Weibull shape of the time between cuts; below 1 they come in bursts, and above 1 more regularly")
	if code, ok := parse(flags, args, stderr, func() error {
		if *shape >= 0.3 && *shape <= 10 {
			return nil
		}
		return errors.New("-shape must be between 0.3 and 10")
	}); !ok {
		return code
	}
	fmt.Fprint(stdout, "| A save takes | Learned | Best fixed interval | Hourly | Best fixed for each kind of host |\n|---|--:|--:|--:|--:|\n")
	for _, cost := range []time.Duration{5 * time.Second, 30 * time.Second, 5 * time.Minute} {
		r := study.MonthOfCuts(cost, *shape, *seed).Run()
		fmt.Fprintf(stdout, "| %.0f s | %.1f%% | %.1f%% (%.0f min) | %.1f%% | %.1f%% |\n",
			cost.Seconds(), 100*r.Learned, 100*r.BestFixed, r.BestInterval.Minutes(), 100*r.Hourly, 100*r.BestPerHost)
	}
	return 0
}
