package fabric_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/entropytest"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// openControl runs a control plane in this process for the test's duration. It has no bus, so no executor runs the
// actions that the suite requests.
func openControl(t *testing.T) *fabric.Control {
	t.Helper()
	c, err := fabric.OpenControl(context.Background(), fabric.ControlConfig{DataDir: t.TempDir(), Listen: "127.0.0.1:0", Bus: fabric.BusConfig{Off: true}, Logger: testLogger()})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("run: %v", err)
		}
	})
	return c
}

// The in-process implementations of Service and WorkerService pass the conformance suite, with the real journal and
// store.
func TestConformanceInProcess(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t) // TestConformanceOverHTTP runs the same calls under the race detector
	t.Parallel()
	entropytest.Service(t, func(t *testing.T) entropytest.Fabric {
		c := openControl(t)
		return entropytest.Fabric{Service: c.Service(), Worker: func(name entropy.WorkerID) service.WorkerService {
			return service.AsWorker(c.Service().(service.WorkerService), entropytest.Principal(name))
		}}
	})
}

// The HTTP client passes the conformance suite too, with a separate key for each worker.
// proves I-3, S-2
func TestConformanceOverHTTP(t *testing.T) {
	testenv.Integration(t) // this test is slow
	t.Parallel()
	entropytest.Service(t, func(t *testing.T) entropytest.Fabric {
		c := openControl(t)
		admin := secret(t, c, fabric.AdminTokenFile)
		join := secret(t, c, fabric.WorkerTokenFile)
		var mu sync.Mutex
		keys := make(map[entropy.WorkerID]string)
		key := func(name entropy.WorkerID) string {
			mu.Lock()
			defer mu.Unlock()
			if keys[name] == "" {
				k, err := identity.NewWorkerKey(name)
				if err != nil {
					t.Fatal(err)
				}
				keys[name] = k
			}
			return keys[name]
		}
		return entropytest.Fabric{Service: dialTo(t, c.URL(), entropy.ClientConfig{Token: admin}),
			Worker: func(name entropy.WorkerID) service.WorkerService {
				return dialWorker(t, c.URL(), join, key(name))
			},
			KeyHash: func(name entropy.WorkerID) string { return identity.Hash(key(name)) }}
	})
}

func secret(t testing.TB, c *fabric.Control, file string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(c.DataDir(), file))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(b))
}
