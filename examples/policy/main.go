// Command policy compares a custom scheduling policy with the built-in ones. The policy runs jobs roughly in arrival
// order, but favors short jobs and jobs that request many CPUs.
//
// Copy this file into your own module (go get github.com/entropy-fabric/entropy), change score, and run it:
// go run . -jobs 20000
package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/sim/study"
)

// score gives each job its place in the queue when it arrives: the smallest goes first.
func score(_ *entropy.Policy, j *entropy.Job) float64 {
	arrived := float64(j.CreatedAt.Unix())
	wide := float64(j.Spec.Resources[entropy.ResourceCPU]) / float64(entropy.Unit)
	short := 300.0
	if limit := j.Spec.RunTimeout.D().Seconds(); limit > 0 {
		short = limit
	}
	return arrived + short/wide // a short job with many CPUs moves ahead by minutes, never by hours
}

func main() {
	jobs := flag.Int("jobs", 20_000, "how many jobs to draw")
	flag.Parse()
	work := study.Synthetic{Jobs: *jobs, Seed: 1, Rate: 2.4, Spread: 1, CPUs: 8, Tenants: 5}.Draw()
	lab := study.Config{Workers: 60, Slots: 8}
	var all []study.Summary
	for _, name := range []string{"own", "fabric", "easy", "sjf"} {
		lab.Policy, lab.Planner = name, nil
		if name == "own" {
			lab.Planner = study.Ordered(false, score)
		}
		_, sum, err := study.Run(work, lab)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		fmt.Printf("%-8s wait %8.1f s   slowdown %6.2f   utilization %5.1f %%\n", name, sum.MeanWait.Seconds(), sum.MeanSlowdown, 100*sum.Utilization)
		all = append(all, sum)
	}
	file, err := os.Create("policy.svg")
	if err == nil {
		err = study.Plot(file, all)
		file.Close()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
