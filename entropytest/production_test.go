//go:build unix && cgo

package entropytest_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/job"
)

// proves I-2: what TestBehavior expects of entropytest is true of a real control plane and worker.
func TestBehaviorInProduction(t *testing.T) {
	testenv.Integration(t)
	testBehavior(t, serveInProduction)
}

func serveInProduction(t testing.TB, handlers ...job.Handler) job.Lab {
	dir := t.TempDir()
	control := must(fabric.OpenControl(t.Context(), fabric.ControlConfig{
		DataDir: dir, Listen: "127.0.0.1:0", Bus: fabric.BusConfig{Off: true}, Heartbeat: 500 * time.Millisecond,
	}))
	worker := fabric.WorkerConfig{Name: "handlers", DataDir: t.TempDir(), Control: control, Slots: slots}
	background(t, control.Run)
	background(t, func(ctx context.Context) error { return fabric.Serve(ctx, worker, handlers...) })
	token := must(os.ReadFile(filepath.Join(dir, fabric.AdminTokenFile)))
	return must(entropy.NewClient(entropy.ClientConfig{Server: control.URL(), Token: strings.TrimSpace(string(token))}))
}

// background runs f in a goroutine, and stops it during the test's cleanup.
func background(t testing.TB, f func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := f(ctx); err != nil && ctx.Err() == nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
}
