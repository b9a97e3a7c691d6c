package worker

import (
	"context"
	"fmt"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/memjournal"
)

// BenchmarkNoop measures the overhead per job of a worker and a control plane whose journal is in memory.
func BenchmarkNoop(b *testing.B) {
	noop := func(context.Context, *Run) (any, error) { return nil, nil }
	benchmark(b, Config{Slots: 4000, Handlers: map[string]Handler{"noop": noop}}, entropy.JobSpec{Handler: "noop"})
}

// BenchmarkTrue is like BenchmarkNoop, but runs a command through the agent and the supervisor.
func BenchmarkTrue(b *testing.B) {
	benchmark(b, Config{Slots: 32, Exec: true}, entropy.JobSpec{Command: []string{"/bin/true"}})
}

func benchmark(b *testing.B, conf Config, spec entropy.JobSpec) {
	sys, err := actors.Start(b.Context(), actors.Config{Journal: memjournal.Open(memjournal.New()), Store: memjournal.NewFiles()})
	if err != nil {
		b.Fatal(err)
	}
	defer sys.Close()
	conf.DataDir, conf.Name, conf.KeyHash = b.TempDir(), "w", keyHash("w")
	conf.Service = service.AsWorker(sys, core.Principal{Role: core.RoleWorker, Name: "w"})
	n, err := New(conf)
	if err != nil {
		b.Fatal(err)
	}
	for i := range b.N {
		if results, err := sys.Submit(b.Context(), []entropy.Submission{{ID: entropy.JobID(fmt.Sprint("a", i)), Spec: spec}}); err != nil || results[0].Error != nil {
			b.Fatal(results, err)
		}
	}
	ctx, cancel := context.WithCancel(b.Context())
	done := make(chan error, 1)
	b.ResetTimer()
	go func() { done <- n.Run(ctx) }()
	await.Until(b, "all jobs", func() bool { return n.Stats().Delivered >= int64(b.N) })
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "jobs/s")
	b.StopTimer()
	cancel()
	if err := <-done; err != nil {
		b.Fatal(err)
	}
}
