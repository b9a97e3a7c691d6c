//go:build unix

package entropy_test

import (
	"context"
	"log"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
)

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
