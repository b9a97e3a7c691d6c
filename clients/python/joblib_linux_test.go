package python

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// The backend works with the oldest joblib that it supports, and with a current one.
func TestJoblib(t *testing.T) {
	testenv.Release(t, "projects")
	for _, name := range []string{"joblib-1.3", "sklearn"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tests := exec.CommandContext(await.Context(t, 3*time.Minute), tool(t, name)+"/bin/python", "-B", "tests/with_joblib.py")
			tests.Env = append(os.Environ(), program.Variable+"="+program.Entropy(t))
			run(t, tests)
		})
	}
}

// A GridSearchCV gives the local result, although a worker's host and the control plane are killed during its fits. The
// project and this package are only in the laptop's own /tmp.
func TestGridSearchSurvivesKills(t *testing.T) {
	testenv.Release(t, "projects")
	env, bed := tool(t, "sklearn"), testbed.New(t)
	head, laptop, doomed, survivor := bed.AddHost("head"), bed.AddHost("laptop"), bed.AddHost("doomed"), bed.AddHost("survivor")
	source, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	bed.Sh("cp -r %q source && cp -aH %q env", source, env) // a host does not see a checkout in /tmp
	laptop.Sh("mv source /tmp")
	control := head.Control("")
	gates := map[*testbed.Host]*testbed.Process{}
	for _, h := range []*testbed.Host{doomed, survivor} {
		gates[h] = h.Start(h.Name+"-gate", "flock --no-fork /tmp/gate sh -c 'echo locked; exec sleep infinity'")
		gates[h].Await("locked")
		h.Worker(h.Name, "--slots 1 --run-as worker")
	}
	search := laptop.Start("search", `env -C /tmp/source/tests/search PYTHONPATH=/tmp/source "$HOME/env/bin/python" search.py`)
	doomed.Until("test -e /tmp/reached")
	survivor.Until("test -e /tmp/reached")
	laptop.Until("test $(entropy jobs --state running -o jsonl | wc -l) -ge 2") // a worker may report a start later

	doomed.Reboot()
	control.Kill()
	gates[survivor].Kill()
	search.Await("no response")
	control.Restart()
	if search.Wait() != 0 {
		t.Fatal(search.Log())
	}
}
