package worker

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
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

// proves W-4: the control plane records a job's ACK, but the worker has to register again before it gets the reply. The
// job still runs exactly once.
func TestUnansweredAckIsRepeated(t *testing.T) {
	t.Parallel()
	for name, inputs := range map[string]bool{"plain": false, "with inputs": true} {
		t.Run(name, func(t *testing.T) {
			virtually(t, func(t *testing.T, f *fabric) {
				spec := entropy.JobSpec{Handler: "read", Retry: entropy.RetryPolicy{NoRetry: true}}
				if inputs {
					spec.Inputs = []entropy.Input{{Path: "in", SHA256: f.putBlob([]byte("x")), Size: 1}}
				}
				a := f.submit("a", spec)
				f.fault = func(op string, n int) fault {
					if op == "heartbeat" && a.acked {
						return f.endFirstSession(op, n)
					}
					return f.loseAcks(op, n)
				}
				f.startNode(Config{Handlers: map[string]Handler{"read": func(_ context.Context, r *Run) (any, error) {
					if b, err := os.ReadFile(r.InputDir() + "/in"); inputs && string(b) != "x" {
						t.Errorf("the input is %q, %v", b, err)
					}
					return nil, nil
				}}})
				f.wantRanOnce(t, a)
			})
		})
	}
}

// proves W-4: a restarted agent starts a job that its predecessor had acknowledged but not started. After a reboot it
// does not, because it cannot be sure that the job never ran.
func TestNextAgentStartsAnAcceptedJob(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		boot, runs string
		verdict    jobs.Verdict
	}{
		"same boot":  {"first", "run\n", jobs.VerdictAccepted},
		"other boot": {"second", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			f, state, file := newFabric(t), t.TempDir(), filepath.Join(t.TempDir(), "runs")
			f.fault = f.loseAcks
			j := f.submit("a", onceOnly(file))
			first := f.startNode(Config{DataDir: state, Exec: true, bootID: "first"})
			f.await(t, "the ACK", func() bool { return j.acked })
			if err := first.stop(); err != nil {
				t.Fatal(err)
			}
			beats := f.beats
			second := f.startNode(Config{DataDir: state, Exec: true, bootID: c.boot})
			f.await(t, "a heartbeat without the job", func() bool { return f.beats > beats && len(f.lastHeld) == 0 })
			if err := second.stop(); err != nil {
				t.Fatal(err)
			}
			if got, _ := os.ReadFile(file); string(got) != c.runs || j.verdict != c.verdict {
				t.Errorf("the job wrote %q, and its verdict is %q", got, j.verdict)
			}
			if listed := len(f.registered.Inventory) > 0; listed != (c.runs != "") {
				t.Errorf("the second agent registered with %+v", f.registered.Inventory)
			}
			if left, _ := os.ReadDir(filepath.Join(state, acceptingDir)); len(left) > 0 {
				t.Errorf("files are left: %v", left)
			}
		})
	}
}
