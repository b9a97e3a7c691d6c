package main

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/entropy-fabric/entropy/internal/scale"
)

// scaleCommand prints an estimate for a fleet on more and more control planes.
func scaleCommand(args []string, stdout, stderr io.Writer) int {
	var f scale.Fleet
	flags := newFlags("entropysim scale", "Estimates a fleet whose queues are spread over 1 to 32 control planes. docs/development/scaling-proposal.md has the model.\n", stderr)
	flags.IntVar(&f.Workers, "workers", 100_000, "workers of the fleet")
	flags.IntVar(&f.Slots, "slots", 8, "slots of each worker")
	flags.IntVar(&f.Queues, "queues", 200, "queues, of sizes by Zipf's law")
	flags.IntVar(&f.Cores, "cores", 8, "processors of each control plane")
	flags.DurationVar(&f.Job, "job", 5*time.Minute, "mean length of a job")
	flags.DurationVar(&f.Heartbeat, "heartbeat", 5*time.Second, "time between a worker's heartbeats")
	flags.DurationVar(&f.Call, "call", 400*time.Microsecond, "processor time of a signed call")
	flags.DurationVar(&f.Event, "event", 80*time.Microsecond, "processor time of an event, its followers included")
	flags.DurationVar(&f.Write, "write", 16*time.Microsecond, "the journal's writer's time for an event")
	flags.DurationVar(&f.Flush, "flush", time.Millisecond, "a commit's wait for the disk")
	if code, ok := parse(flags, args, stderr, func() error {
		switch {
		case min(f.Workers, f.Slots, f.Queues, f.Cores) < 1 || min(f.Call, f.Event, f.Write, f.Flush) <= 0:
			return errors.New("every number and every time must be positive")
		case f.Workers > 10_000_000/f.Slots || f.Queues > 100_000 || f.Cores > 1024:
			return errors.New("the limits are 10,000,000 slots in all, 100,000 queues and 1,024 cores")
		case min(f.Job, f.Heartbeat) < time.Second:
			return errors.New("-job and -heartbeat must be at least 1s")
		}
		return nil
	}); !ok {
		return code
	}
	fmt.Fprint(stdout, "| control planes | workers of the busiest | its jobs a second | load on its processors | a free slot waits, p99 |\n|--:|--:|--:|--:|--:|\n")
	for f.Shards = 1; f.Shards <= 32; f.Shards *= 2 {
		e := f.Run(time.Minute, 1)
		fmt.Fprintf(stdout, "| %d | %d | %.0f | %.0f %% | %s |\n", f.Shards, e.Workers, e.Jobs, 100*e.Busy, e.Refill.Round(time.Millisecond))
	}
	return 0
}
