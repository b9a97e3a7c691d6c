package worker

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy"
)

// onceOnly returns a --no-retry job that appends a line to a file.
func onceOnly(file string) entropy.JobSpec {
	spec := script("echo run >> " + file)
	spec.Retry.NoRetry = true
	return spec
}

// loseAcks drops the replies to ACKs until the worker has registered again.
func (f *fabric) loseAcks(op string, _ int) fault {
	if op == "ack" && f.incarnation == 1 {
		return lostReply
	}
	return fine
}

func (f *fabric) wantRuns(t *testing.T, j *fakeJob, file, runs string, verdict entropy.Verdict) {
	t.Helper()
	f.awaitDone(t, j)
	f.do(func() {
		if got, _ := os.ReadFile(file); string(got) != runs || j.verdict != verdict {
			t.Errorf("the job wrote %q, and its verdict is %s", got, j.verdict)
		}
	})
}

// proves W-4: the control plane records a job's ACK, but the worker has to register again before it gets the reply. The
// job still runs exactly once.
func TestUnansweredAckIsRepeated(t *testing.T) {
	t.Parallel()
	for name, inputs := range map[string]bool{"plain": false, "with inputs": true} {
		t.Run(name, func(t *testing.T) {
			f, file := newFabric(t), filepath.Join(t.TempDir(), "runs")
			f.fault = func(op string, n int) fault {
				if j := f.byID["a"]; op == "heartbeat" && f.incarnation == 1 && j != nil && j.acked {
					return stale
				}
				return f.loseAcks(op, n)
			}
			spec := onceOnly(file)
			if content := []byte("x"); inputs {
				f.blobs[digest(content)] = content
				spec.Inputs = []entropy.Input{{Path: "in", SHA256: digest(content), Size: 1}}
				spec.Command = script("test -s in && echo run >> " + file).Command
			}
			startNode(t, Config{Service: f, Exec: true})
			f.wantRuns(t, f.submit("a", spec), file, "run\n", entropy.VerdictAccepted)
		})
	}
}

// proves W-4: a restarted agent starts a job that its predecessor had acknowledged but not started. After a reboot it
// does not, because it cannot be sure that the job never ran.
func TestNextAgentStartsAnAcceptedJob(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		boot, runs string
		verdict    entropy.Verdict
	}{
		"same boot":  {"first", "run\n", entropy.VerdictAccepted},
		"other boot": {"second", "", "forgotten"},
	} {
		t.Run(name, func(t *testing.T) {
			f, state, file := newFabric(t), t.TempDir(), filepath.Join(t.TempDir(), "runs")
			f.fault = f.loseAcks
			j := f.submit("a", onceOnly(file))
			first := startNode(t, Config{DataDir: state, Service: f, Exec: true, bootID: "first"})
			f.await(t, "the ACK", func() bool { return j.acked })
			if err := first.stop(); err != nil {
				t.Fatal(err)
			}
			second := startNode(t, Config{DataDir: state, Service: f, Exec: true, bootID: c.boot})
			f.wantRuns(t, j, file, c.runs, c.verdict)
			if err := second.stop(); err != nil {
				t.Fatal(err)
			}
			if left, _ := os.ReadDir(filepath.Join(state, acceptingDir)); len(left) > 0 {
				t.Errorf("files are left: %v", left)
			}
		})
	}
}
