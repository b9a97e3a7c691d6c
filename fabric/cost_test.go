package fabric_test

import (
	"context"
	"errors"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// These constants limit the cost of one no-op job, in units that do not depend on machine load. The number of events
// must match exactly. The number of allocations is a maximum for the control plane, worker, bus, ledger and analyzer
// together; lower it after an optimization.
const (
	eventsOfAJob = 4
	allocsOfAJob = 550 // the race detector adds about 100
)

func TestCostOfAJob(t *testing.T) {
	t.Parallel()
	if events, _ := startNoops(t)(300); events != eventsOfAJob {
		t.Errorf("a job costs %.3f events, want %d", events, eventsOfAJob)
	}
}

// BenchmarkCostOfAJob runs 1,000 jobs per iteration, and fails if they allocate too much.
func BenchmarkCostOfAJob(b *testing.B) {
	work := startNoops(b)
	work(300) // warm up
	var sum float64
	for b.Loop() {
		_, allocs := work(1000)
		sum += allocs
	}
	allocs := sum / float64(b.N)
	if b.ReportMetric(allocs, "allocs/job"); allocs > allocsOfAJob {
		b.Errorf("a job costs %.0f allocations, at most %d are allowed", allocs, allocsOfAJob)
	}
}

// startNoops starts a control plane and a worker. It returns a function that runs n no-op jobs and returns the cost of
// one. The allocations are those of the whole process.
func startNoops(t testing.TB) func(n int) (events, allocs float64) {
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir()})
	w, err := fabric.OpenWorker(t.Context(), fabric.WorkerConfig{DataDir: filepath.Join(t.TempDir(), "w"), Control: c, Name: "w", Slots: 500, Logger: testLogger(),
		Handlers: map[string]worker.Handler{"noop": func(context.Context, *worker.Run) (any, error) { return nil, nil }}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- w.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil && !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	})
	done := int64(0)
	status := func() entropy.Status {
		s, err := c.Service().Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	return func(n int) (events, allocs float64) {
		before := status()
		var a, b runtime.MemStats
		runtime.ReadMemStats(&a)
		for left := n; left > 0; left -= 500 {
			batch := make([]entropy.Submission, min(left, 500))
			for i := range batch {
				batch[i] = entropy.Submission{ID: entropy.JobID(entropy.NewID()), Spec: entropy.JobSpec{Handler: "noop"}}
			}
			if _, err := c.Service().Submit(byTest(t), batch); err != nil {
				t.Fatal(err)
			}
		}
		done += int64(n)
		interval := 50 * time.Millisecond
		poll := time.NewTicker(interval)
		defer poll.Stop()
		await.Until(t, "everybody has seen all jobs", func() bool {
			<-poll.C
			interval += interval / 2 // polling allocates, so back off to keep a slow machine from polling much more often
			poll.Reset(interval)
			for _, s := range c.Outbox() {
				if s.Lag > 0 {
					return false
				}
			}
			s, err := c.Entropy().Entropy(t.Context(), false)
			return err == nil && s.Row >= s.LastRow && status().Jobs[entropy.Succeeded] == done
		})
		runtime.ReadMemStats(&b)
		// Jobs given back unstarted (more on a slow machine) each add two events and at most one job's allocations.
		all, returned := countJobEvents(t, c, before.Seq)
		t.Logf("%.0f of %d grants came back", returned, n)
		return (all - 2*returned) / float64(n), float64(b.Mallocs-a.Mallocs) / (float64(n) + returned)
	}
}

// countJobEvents counts the job events after the given sequence number, and those in which a worker gave back a job
// without starting it. It skips other events, such as an executor's announcement, which may come at any time.
func countJobEvents(t testing.TB, c *fabric.Control, after uint64) (all, returned float64) {
	t.Helper()
	for f := (entropy.EventFilter{}); ; {
		page, err := c.Service().Events(t.Context(), f)
		if err != nil {
			t.Fatal(err)
		}
		if len(page.Events) == 0 {
			return all, returned
		}
		for _, raw := range page.Events {
			if raw.Seq <= after || !strings.HasPrefix(raw.Type, "job.") {
				continue
			}
			all++
			if e, err := jobs.DecodeJobEvent(raw); err == nil && e.Attrs.Cause == entropy.CauseReturned {
				returned++
			}
		}
		f.After = page.Next
	}
}
