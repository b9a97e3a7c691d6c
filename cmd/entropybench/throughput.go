package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/internal/tools/load"
)

// inProcess measures durable no-op jobs per second with a Go handler in the
// control plane's own process: no HTTP.
func inProcess(ctx context.Context, b *bench) error {
	dir := filepath.Join(b.dir, "inprocess")
	c, err := fabric.OpenControl(ctx, fabric.ControlConfig{DataDir: dir, Listen: "127.0.0.1:0"})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() { _ = c.Run(ctx) })
	defer done.Wait()
	defer cancel()
	w, err := fabric.OpenWorker(ctx, fabric.WorkerConfig{DataDir: filepath.Join(dir, "worker"), Control: c, Name: "bench", Slots: b.slots, Handlers: handlers})
	if err != nil {
		return err
	}
	done.Go(func() { _ = w.Run(ctx) })
	expiring := func() int64 { return diskUsed(filepath.Join(dir, "nats")) }
	kept := func() int64 {
		return diskUsed(filepath.Join(dir, fabric.JournalFile)) + diskUsed(filepath.Join(dir, fabric.LedgerFile))
	}
	before, start := cpuTime(), time.Now()
	if err := throughput(ctx, "no-op jobs, Go handler in process", c.Service(), b.jobs, b.slots, noopJob); err != nil {
		return err
	}
	until := func(what string) {
		fmt.Printf("%-52s %9.1f µs per job, after %.1f s\n", "processor time until "+what,
			(cpuTime()-before).Seconds()*1e6/float64(b.jobs), time.Since(start).Seconds())
	}
	until("done")
	for behind(ctx, c) {
		if err := retry.Sleep(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
	until("bus, ledger and analyzer have it")
	cancel()
	done.Wait() // closing the databases empties their write-ahead logs, whose size is bounded
	fmt.Printf("%-52s %9d bytes per job\n", "disk, journal and ledger", kept()/int64(b.jobs))
	fmt.Printf("%-52s %9d bytes per job\n", "disk, the bus's copy, which expires", expiring()/int64(b.jobs))
	return nil
}

// behind reports whether any consumer of the journal is lagging.
func behind(ctx context.Context, c *fabric.Control) bool {
	for _, s := range c.Outbox() {
		if s.Lag > 0 {
			return true
		}
	}
	s, err := c.Entropy().Entropy(ctx, false)
	return err != nil || s.Row < s.LastRow
}

// throughput submits n jobs and times until all have succeeded.
func throughput(ctx context.Context, name string, s entropy.Service, n, slots int, spec entropy.JobSpec) error {
	before, err := s.Status(ctx)
	if err != nil {
		return err
	}
	start := time.Now()
	if err := load.Flow(ctx, s, n, 2*slots, spec); err != nil {
		return err
	}
	if err := load.Await(ctx, s, int(before.Jobs[entropy.Succeeded])+n); err != nil {
		return err
	}
	took := time.Since(start)
	after, err := s.Status(ctx)
	if err != nil {
		return err
	}
	fmt.Printf("%-52s %9.0f jobs/s  (%d jobs, %.1fs; %.2f events per job)\n", name,
		float64(n)/took.Seconds(), n, took.Seconds(), float64(after.Seq-before.Seq)/float64(n))
	return nil
}

// withProcesses calls f while a control plane process and a worker process run.
func withProcesses(ctx context.Context, dir string, slots int, f func(*entropy.Client) error) error {
	control, url, err := startControl(ctx, dir)
	if err != nil {
		return err
	}
	defer stop(control)
	return withWorker(ctx, dir, url, slots, f)
}

// withWorker calls f while a worker process runs.
func withWorker(ctx context.Context, dir, url string, slots int, f func(*entropy.Client) error) error {
	w, err := startWorker(ctx, dir, url, slots)
	if err != nil {
		return err
	}
	defer stop(w)
	c, err := client(dir, url)
	if err != nil {
		return err
	}
	return f(c)
}

func startWorker(ctx context.Context, dir, url string, slots int) (*exec.Cmd, error) {
	w := exec.CommandContext(ctx, os.Args[0], "worker", dir, url, fmt.Sprint(slots))
	w.Stderr = os.Stderr
	return w, w.Start()
}

func startControl(ctx context.Context, dir string) (*exec.Cmd, string, error) {
	cmd := exec.CommandContext(ctx, os.Args[0], "control", dir)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, "", err
	}
	if err := cmd.Start(); err != nil {
		return nil, "", err
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		stop(cmd)
		return nil, "", fmt.Errorf("the control plane did not start: %w", err)
	}
	return cmd, strings.TrimSpace(line), nil
}

func stop(cmd *exec.Cmd) {
	_ = cmd.Process.Signal(syscall.SIGTERM) // the process may have exited already
	_ = cmd.Wait()
}

func client(dir, url string) (*entropy.Client, error) {
	token, err := os.ReadFile(filepath.Join(dir, fabric.AdminTokenFile))
	if err != nil {
		return nil, err
	}
	return entropy.NewClient(entropy.ClientConfig{Server: url, Token: string(token)})
}

func micro(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
