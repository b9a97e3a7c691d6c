package fabric_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/program"
)

// proves P-4 (upgrades): a worker of the release before works with today's control plane, and
// today's worker with a control plane of the release before: jobs get their input, and leave
// output and files; one is canceled while it runs.
func TestReleaseBefore(t *testing.T) {
	t.Parallel()
	today, before := program.Entropy(t), program.Previous(t)
	for name, with := range map[string]struct{ control, worker string }{"old worker": {today, before}, "old control plane": {before, today}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			data := filepath.Join(dir, "control")
			runs := startProgram(t, with.control, "control", "--data", data, "--listen", "127.0.0.1:0", "--no-gossip", "--no-bus", "--no-discovery")
			url := readSoon(t, runs, filepath.Join(data, fabric.URLFile))
			startProgram(t, with.worker, "worker", "--server", url, "--data", filepath.Join(dir, "worker"), "--token-file", filepath.Join(data, fabric.WorkerTokenFile), "--name", "w", "--slots", "4", "--no-gossip", "--no-discovery")
			c, err := entropy.NewClient(entropy.ClientConfig{Server: url, Token: readSoon(t, runs, filepath.Join(data, fabric.AdminTokenFile))})
			if err != nil {
				t.Fatal(err)
			}
			defer c.CloseIdle()
			l := &lab{t: t, dir: dir}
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
		})
	}
}

// startProgram runs a program until the end of the test, and returns who says whether it runs.
func startProgram(t *testing.T, name string, args ...string) (runs func() bool) {
	t.Helper()
	var said bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Stdout, cmd.Stderr = &said, &said
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { _ = cmd.Wait(); close(ended) }()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-ended
		if t.Failed() {
			t.Logf("%s %s:\n%s", name, strings.Join(args, " "), said.String())
		}
	})
	return func() bool {
		select {
		case <-ended:
			return false
		default:
			return true
		}
	}
}

// readSoon returns what a file has once a program has written it.
func readSoon(t *testing.T, runs func() bool, path string) (text string) {
	t.Helper()
	eventually(t, time.Minute, func() bool {
		b, err := os.ReadFile(path)
		text = strings.TrimSpace(string(b))
		return err == nil && text != "" || !runs()
	}, func() string { return path + " is not there" })
	if text == "" {
		t.Fatalf("the program ended without %s", path)
	}
	return text
}
