//go:build unix

package entropy_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/job"
)

// Connect, run a command, follow its output and check how it ended.
func ExampleClient() {
	server, token, stop := startCluster() // such as "https://lab1:7600" and the content of admin.token
	defer stop()
	ctx := context.Background()

	lab, err := entropy.NewClient(entropy.ClientConfig{Server: server, Token: token})
	if err != nil {
		log.Panic(err)
	}
	defer lab.CloseIdle()
	h, err := lab.Spawn(ctx, entropy.JobSpec{Command: []string{"echo", "hello"}})
	if err != nil {
		log.Panic(err)
	}
	logs := h.Logs(ctx)
	defer logs.Close()
	if _, err := io.Copy(os.Stdout, logs); err != nil {
		log.Panic(err)
	}
	j, err := h.Wait(ctx)
	if err != nil {
		log.Panic(err)
	}
	fmt.Println(j.State)
	// Output:
	// hello
	// succeeded
}

// For a job that fails, Wait returns both the job and an error.
func ExampleHandle_Wait() {
	lab, stop := exampleClient() // see the example of Client
	defer stop()
	ctx := context.Background()

	h, err := lab.Spawn(ctx, entropy.JobSpec{
		Command: []string{"sh", "-c", "exit 3"},
		Retry:   entropy.RetryPolicy{MaxAttempts: 1},
	})
	if err != nil {
		log.Panic(err)
	}
	j, err := h.Wait(ctx)
	if _, failed := errors.AsType[*job.Failed](err); !failed {
		log.Panic(err)
	}
	fmt.Printf("%s: %s\n", j.State, j.Message)
	// Output: failed: exited with code 3
}

// Run an array, pass its files to a dependent job, and download that job's result.
func ExampleSpawnAll() {
	lab, stop := exampleClient() // see the example of Client
	defer stop()
	ctx := context.Background()

	handles, err := entropy.SpawnAll(ctx, lab, []entropy.Submission{
		{ID: "squares", Array: &entropy.ArraySpec{First: 1, Last: 3}, Spec: entropy.JobSpec{
			Command:   []string{"sh", "-c", "echo $(({} * {})) >square.txt"},
			Artifacts: []string{"square.txt"},
		}},
		{ID: "collect", Spec: entropy.JobSpec{
			After:     []entropy.Dependency{{Job: "squares", Into: "parts"}},
			Command:   []string{"sh", "-c", "cat parts/*/square.txt >all.txt"},
			Artifacts: []string{"all.txt"},
		}},
	})
	if err != nil {
		log.Panic(err)
	}
	if _, err := handles[1].Wait(ctx); err != nil {
		log.Panic(err)
	}
	file, _, err := lab.OpenArtifact(ctx, "collect", "all.txt")
	if err != nil {
		log.Panic(err)
	}
	defer file.Close()
	if _, err := io.Copy(os.Stdout, file); err != nil {
		log.Panic(err)
	}
	// Output:
	// 1
	// 4
	// 9
}

// List jobs page by page, newest first.
func ExampleClient_Jobs() {
	lab, stop := exampleClient() // see the example of Client
	defer stop()
	ctx := context.Background()

	for _, id := range []entropy.JobID{"a", "b", "c"} {
		held := entropy.Submission{ID: id, Hold: true, Spec: entropy.JobSpec{Command: []string{"true"}}}
		if _, err := entropy.SpawnAll(ctx, lab, []entropy.Submission{held}); err != nil {
			log.Panic(err)
		}
	}
	filter := entropy.JobFilter{Held: true, Limit: 2}
	for {
		page, err := lab.Jobs(ctx, filter)
		if err != nil {
			log.Panic(err)
		}
		for _, j := range page.Jobs {
			fmt.Println(j.ID, j.State)
		}
		if page.Next == "" {
			break
		}
		filter.Cursor = page.Next
	}
	// Output:
	// c pending
	// b pending
	// a pending
}

// Cancel a job that no worker can run, and read its events.
func ExampleHandle_Cancel() {
	lab, stop := exampleClient() // see the example of Client
	defer stop()
	ctx := context.Background()

	h, err := lab.Spawn(ctx, entropy.JobSpec{Command: []string{"true"}, Require: map[string]string{"site": "moon"}})
	if err != nil {
		log.Panic(err)
	}
	if _, err := h.Cancel(ctx); err != nil {
		log.Panic(err)
	}
	for event, err := range h.Events(ctx) {
		if err != nil {
			log.Panic(err)
		}
		fmt.Println(event.Type)
	}
	// Output:
	// job.submitted
	// job.canceled
}

// Tell errors apart by their code, not by their text.
func ExampleErrorCode() {
	lab, stop := exampleClient() // see the example of Client
	defer stop()
	ctx := context.Background()

	_, err := lab.Job(ctx, "missing")
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		fmt.Println("no such job")
	}
	// Output: no such job
}

func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

// startCluster runs a control plane and a worker for one example, and returns the URL and an administrator's token.
func startCluster() (server, token string, stop func()) {
	check := func(err error) {
		if err != nil {
			log.Panic(err)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	dir, err := os.MkdirTemp("", "example")
	check(err)
	noGossip := fabric.GossipConfig{Off: true}
	control, err := fabric.OpenControl(ctx, fabric.ControlConfig{DataDir: dir, Listen: "127.0.0.1:0",
		Bus: fabric.BusConfig{Off: true}, Gossip: noGossip, NoDiscovery: true})
	check(err)
	worker, err := fabric.OpenWorker(ctx, fabric.WorkerConfig{DataDir: filepath.Join(dir, "worker"), Control: control, Name: "w1",
		Gossip: noGossip, NoDiscovery: true})
	check(err)
	secret, err := os.ReadFile(filepath.Join(dir, fabric.AdminTokenFile))
	check(err)

	controlCtx, stopControl := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { check(control.Run(controlCtx)) })
	running.Go(func() {
		if err := worker.Run(ctx); ctx.Err() == nil { // a short example stops the worker while it still starts
			check(err)
		}
		stopControl()
	})
	return control.URL(), string(secret), func() {
		cancel()
		running.Wait()
		leftovers.Sweep(dir)
	}
}

// exampleClient returns a client of a new cluster.
func exampleClient() (lab *entropy.Client, stop func()) {
	server, token, stopCluster := startCluster()
	lab, err := entropy.NewClient(entropy.ClientConfig{Server: server, Token: token})
	if err != nil {
		log.Panic(err)
	}
	return lab, func() {
		lab.CloseIdle()
		stopCluster()
	}
}
