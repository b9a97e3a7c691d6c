package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// idleFor is how long an idle process is measured: one full long poll.
const idleFor = 30 * time.Second

// idle measures the CPU and memory use of an idle control plane, first alone and then with idle workers.
func idle(ctx context.Context, b *bench) error {
	dir := filepath.Join(b.dir, "idle")
	control, url, err := startControl(ctx, dir)
	if err != nil {
		return err
	}
	defer stop(control)
	if err := measureIdle(ctx, "an idle control plane", control.Process.Pid); err != nil {
		return err
	}
	w := exec.CommandContext(ctx, os.Args[0], "workers", dir, url, fmt.Sprint(b.workers))
	w.Stderr = os.Stderr
	if err := w.Start(); err != nil {
		return err
	}
	defer stop(w)
	c, err := client(dir, url)
	if err != nil {
		return err
	}
	for n := 0; n < b.workers; {
		if err := retry.Sleep(ctx, time.Second); err != nil {
			return err
		}
		st, err := c.Status(ctx)
		if err != nil {
			return err
		}
		n = 0
		for _, of := range st.Workers {
			n += of
		}
	}
	return measureIdle(ctx, fmt.Sprintf("the same with %d idle workers", b.workers), control.Process.Pid)
}

// measureIdle prints the CPU and memory use of an idle process.
func measureIdle(ctx context.Context, name string, pid int) error {
	var began time.Time
	var before time.Duration
	for _, wait := range []time.Duration{idleFor / 2, idleFor} { // the first round lets startup work finish
		began, before = time.Now(), runTime(pid)
		if err := retry.Sleep(ctx, wait); err != nil {
			return err
		}
	}
	fmt.Printf("%-52s %9.2f %% of a core, %d MiB\n", name, 100*(runTime(pid)-before).Seconds()/time.Since(began).Seconds(), rss(pid))
	return nil
}

// runTime returns how long the threads of a process have run. The ticks of /proc/PID/stat are
// too coarse for an idle one.
func runTime(pid int) (sum time.Duration) {
	names, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	for _, name := range names {
		var ran time.Duration
		b, _ := os.ReadFile(name) // the thread may have exited
		fmt.Sscan(string(b), &ran)
		sum += ran
	}
	return sum
}

// workersMain runs many workers in this process.
func workersMain(dir, server, count string) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	var n int
	fmt.Sscan(count, &n)
	var running sync.WaitGroup
	defer running.Wait()
	for i := range n {
		name := fmt.Sprint("w", i)
		w, err := fabric.OpenWorker(ctx, fabric.WorkerConfig{DataDir: filepath.Join(dir, name), Server: server,
			TokenFile: filepath.Join(dir, fabric.WorkerTokenFile), Name: entropy.WorkerID(name), Slots: 1, Handlers: handlers, Gossip: fabric.GossipConfig{Off: true}})
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		running.Go(func() { _ = w.Run(ctx) }) // the worker runs until the program exits
	}
	<-ctx.Done()
	return 0
}
