package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/job"
)

// sleeper is an actor that replies with the number of messages it has received, and then goes to sleep.
var sleeper = job.Define[int, int]("sleeper", job.Actor())

func handleSleeper(ctx context.Context, _ int) (int, error) {
	count, err := job.Load[int](ctx)
	if err != nil {
		return 0, err
	}
	for m, err := range job.Receive[bool](ctx, job.Idle(0)) {
		if count++; err == nil {
			err = m.Reply(ctx, count)
		}
		if err != nil {
			return 0, err
		}
	}
	return 0, job.Sleep(ctx, count)
}

// parent is an actor that starts the given number of children and waits for them.
var parent = job.Define[int, int]("parent", job.Actor())

func handleParent(ctx context.Context, children int) (int, error) {
	lab := job.Current(ctx).Lab()
	calls, err := job.Define[int, any]("noop").StartAll(ctx, lab, make([]int, children))
	for done := range job.Each(ctx, lab, calls) {
		err = errors.Join(err, done.Err)
	}
	return children, err
}

// sleepers measures the memory use of sleeping actors and how fast they answer a message. It also measures the control
// plane's CPU time while an actor starts and awaits many children.
func sleepers(ctx context.Context, b *bench) error {
	dir := filepath.Join(b.dir, "actors")
	control, url, err := startControl(ctx, dir)
	if err != nil {
		return err
	}
	defer stop(control)
	worker, err := startWorker(ctx, dir, url, 4)
	if err != nil {
		return err
	}
	defer stop(worker)
	c, err := client(dir, url)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	if err := timeSleepers(ctx, c, func() int { return rss(control.Process.Pid) + rss(worker.Process.Pid) }); err != nil {
		return err
	}
	for _, n := range []int{1000, 10_000} {
		before := runTime(control.Process.Pid)
		if _, err := parent.Run(ctx, c, n); err != nil {
			return err
		}
		fmt.Printf("%-52s %9.2f s of the control plane's CPU\n", fmt.Sprintf("an actor starts and awaits %d children", n),
			(runTime(control.Process.Pid) - before).Seconds())
	}
	return nil
}

func timeSleepers(ctx context.Context, c *entropy.Client, memory func() int) error {
	const actors, settle = 10_000, 30 * time.Second
	if _, err := parent.Run(ctx, c, 0); err != nil { // wait for the worker to join
		return err
	}
	if err := retry.Sleep(ctx, settle); err != nil {
		return err
	}
	idle := memory()
	calls, err := sleeper.StartAll(ctx, c, make([]int, actors))
	var status entropy.Status
	for err == nil && status.Jobs[entropy.Scheduled] < actors {
		if err = retry.Sleep(ctx, 200*time.Millisecond); err == nil {
			status, err = c.Status(ctx)
		}
	}
	busy := memory()
	if err := errors.Join(err, retry.Sleep(ctx, settle)); err != nil {
		return err
	}
	fmt.Printf("%-52s %9d MiB (%d just after their start, %d without them), %d slots\n", "plane and worker, 10000 actors asleep for 30 s", memory(), busy, idle,
		status.Jobs[entropy.Assigned]+status.Jobs[entropy.Running])
	return timeEach("message to a sleeping actor until its reply", func() error {
		calls = calls[1:]
		return calls[0].Ask(ctx, true, new(int))
	})
}
