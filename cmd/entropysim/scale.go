package main

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/entropy-fabric/entropy/cmd/entropysim/internal/scale"
)

// scaleCommand prints load estimates for a fleet on 1 to 32 control planes.
func scaleCommand(args []string, stdout, stderr io.Writer) int {
	var f scale.Fleet
	flags := newFlags("entropysim scale",
		"entropysim scale estimates the load when a fleet's queues are spread over 1 to 32 control "+
			"planes.\nThe model is described in cmd/entropysim/internal/scale/README.md.\n", stderr)
	flags.IntVar(&f.Workers, "workers", 100_000, "number of workers")
	flags.IntVar(&f.Slots, "slots", 8, "slots per worker")
	flags.IntVar(&f.Queues, "queues", 200, "number of queues; their sizes follow Zipf's law")
	flags.IntVar(&f.Cores, "cores", 8, "CPU cores per control plane")
	flags.DurationVar(&f.Job, "job", 5*time.Minute, "mean run time of a job")
	flags.DurationVar(&f.Heartbeat, "heartbeat", 5*time.Second, "time between a worker's heartbeats")
	flags.DurationVar(&f.Call, "call", 400*time.Microsecond, "CPU time per signed request")
	flags.DurationVar(&f.Event, "event", 80*time.Microsecond, "CPU time per event, including its consumers")
	flags.DurationVar(&f.Write, "write", 16*time.Microsecond, "journal write time per event")
	flags.DurationVar(&f.Flush, "flush", time.Millisecond, "disk flush time per commit")
	if code, ok := parse(flags, args, stderr, func() error {
		switch {
		case min(f.Workers, f.Slots, f.Queues, f.Cores) < 1 || min(f.Call, f.Event, f.Write, f.Flush) <= 0:
			return errors.New("all counts and durations must be positive")
		case f.Workers > 10_000_000/f.Slots || f.Queues > 100_000 || f.Cores > 1024:
			return errors.New("the limits are 10,000,000 slots in total, 100,000 queues and 1,024 cores")
		case min(f.Job, f.Heartbeat) < time.Second:
			return errors.New("-job and -heartbeat must be at least 1s")
		}
		return nil
	}); !ok {
		return code
	}
	fmt.Fprint(stdout, "| control planes | workers on the busiest | its jobs per second | its CPU load | idle time of a free slot, p99 |\n|--:|--:|--:|--:|--:|\n")
	for f.Shards = 1; f.Shards <= 32; f.Shards *= 2 {
		e := f.Run(time.Minute, 1)
		fmt.Fprintf(stdout, "| %d | %d | %.0f | %.0f %% | %s |\n", f.Shards, e.Workers, e.Jobs, 100*e.Busy, e.Refill.Round(time.Millisecond))
	}
	return 0
}
