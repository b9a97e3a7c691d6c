package fabric_test

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves P-4 (upgrades): a worker of the previous release works with the current control plane. Its jobs deliver their output and
// artifacts, and a running job can be canceled.
func TestWorkerOfThePreviousRelease(t *testing.T) {
	testenv.Release(t, "upgrades")
	t.Parallel()
	dir := t.TempDir()
	data := filepath.Join(dir, "control")
	control := testbed.Start(t, exec.Command(program.Entropy(t), "control", "--data", data, "--listen", "127.0.0.1:0",
		"--no-gossip", "--no-bus", "--no-discovery"))
	url := control.URL()
	testbed.Start(t, exec.Command(program.Previous(t), "worker", "--server", url, "--data", filepath.Join(dir, "worker"),
		"--token-file", filepath.Join(data, fabric.WorkerTokenFile), "--name", "w", "--slots", "4", "--no-gossip", "--no-discovery"))
	l := &lab{t: t, dir: dir, url: url}
	c := l.client()
	sleeper := l.submit(c, entropy.JobSpec{Command: []string{"sleep", "1000"}})
	var jobs []entropy.JobID
	for range 6 {
		jobs = append(jobs, l.submit(c, entropy.JobSpec{Command: []string{"sh", "-c", "echo hello | tee $ENTROPY_ARTIFACT_DIR/out"}, Artifacts: []string{"*"}}))
	}
	for _, id := range jobs {
		j := l.untilState(c, id, entropy.Succeeded)
		log, err := c.Log(t.Context(), entropy.LogQuery{JobID: id, Stream: "stdout"})
		if err != nil || string(log.Data) != "hello\n" || len(j.Artifacts) != 1 || j.Artifacts[0].Size != 6 {
			t.Errorf("job %s wrote %q, %v, and left %+v", id, log.Data, err, j.Artifacts)
		}
	}
	l.untilState(c, sleeper, entropy.Running)
	if _, err := c.Cancel(t.Context(), sleeper, entropy.Operation{}); err != nil {
		t.Error(err)
	}
	l.untilState(c, sleeper, entropy.Canceled)
}
