package worker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/checkpoint"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// savingSpec is the spec of a script that saves checkpoints.
func savingSpec(s string) entropy.JobSpec {
	spec := script(s)
	spec.Checkpoint, spec.Grace = &entropy.CheckpointPolicy{}, entropy.Duration(20*time.Second)
	return spec
}

// mark defines a shell function that saves a checkpoint: it writes $1 to a file and renames the file into ready/.
const mark = `mark() { printf %s "$1" > "$ENTROPY_CHECKPOINT_DIR/state"; mv "$ENTROPY_CHECKPOINT_DIR/state" "$ENTROPY_CHECKPOINT_DIR/ready/"; }
`

// show makes every attempt but the first print the state that was restored, and exit. Only the last one succeeds.
const show = `[ $ENTROPY_ATTEMPT = 1 ] || { cat "$ENTROPY_CHECKPOINT_DIR/restored/state" || echo none; [ $ENTROPY_ATTEMPT = ${last:-2} ]; exit; }
`

func (f *fabric) awaitSaved(t testing.TB, a *attempt, n int) {
	t.Helper()
	f.await(t, fmt.Sprintf("checkpoint %d of %s", n, a.job), func() bool { return len(a.saved) >= n })
}

// proves H-10, W-6: a running job's checkpoint is saved while it runs, and is in
// restored/ before the process of the next attempt starts
func TestCheckpointOfRunningJob(t *testing.T) {
	f := newFabric(t)
	f.startNode(Config{Exec: true})
	a := f.submit("a", savingSpec(mark+show+`[ ! -e "$ENTROPY_CHECKPOINT_DIR/restored" ] || exit 9
mark one; while [ "$(cat "$ENTROPY_CHECKPOINT_DIR/status" 2>/dev/null)" != "saved state as 1" ]; do sleep 0.05; done; mark two; sleep 600`))
	f.awaitSaved(t, a, 2)
	f.preempt(a)
	f.awaitDone(t, a)
	b := a.next
	f.awaitDone(t, b)
	f.do(func() {
		if out := f.output(b, "stdout"); out != "two" || b.completion.Outcome != jobs.OutcomeSucceeded {
			t.Errorf("it printed %q: %+v", out, b.completion)
		}
		if note := f.output(b, "stderr"); note != "[entropy: restored checkpoint 2 of attempt 1 (3 bytes)]\n" {
			t.Errorf("standard error is %q", note)
		}
	})
}

// proves H-10: a checkpoint that a job writes after TERM is saved before the job's result is reported.
func TestCheckpointAfterTerm(t *testing.T) {
	f := newFabric(t)
	f.startNode(Config{Exec: true})
	a := f.submit("a", savingSpec(mark+show+`trap 'mark last; exit 3' TERM; mark first; while :; do sleep 0.05; done`))
	f.awaitSaved(t, a, 1)
	f.preempt(a)
	f.awaitDone(t, a)
	c := f.submit("c", savingSpec(mark+`mark x; exit 4`)) // the same holds for a job that fails without being stopped
	f.awaitDone(t, c)
	f.do(func() {
		if len(a.saved) != 2 || a.completion.Reason != entropy.ReasonPreempt {
			t.Errorf("checkpoints %+v, %+v", a.saved, a.completion)
		}
		if len(c.saved) != 1 || *c.completion.ExitCode != 4 {
			t.Errorf("checkpoints %+v, %+v", c.saved, c.completion)
		}
	})
}

// damaging is a control plane that damages the checkpoint "two", and from a job's third attempt on also "one".
type damaging struct{ *fabric }

func (d damaging) OpenCheckpointPart(ctx context.Context, job entropy.JobID, a entropy.AssignmentID, sum string) (io.ReadCloser, error) {
	if sum == digest([]byte("two")) || sum == digest([]byte("one")) && d.job(&attempt{job: job}).Attempt >= 3 {
		return io.NopCloser(strings.NewReader("bad")), nil
	}
	return d.fabric.OpenCheckpointPart(ctx, job, a, sum)
}

// proves H-10: if the newest checkpoint is damaged, the previous one is restored. If all are damaged, the job starts
// from scratch. The attempt's log reports both cases.
func TestCheckpointDamaged(t *testing.T) {
	f := newFabric(t)
	f.startNode(Config{Service: damaging{f}, Exec: true})
	spec := savingSpec("last=3; " + mark + show + `mark one; until grep -q "as 1" "$ENTROPY_CHECKPOINT_DIR/status"; do sleep 0.05; done; mark two; sleep 600`)
	spec.Retry = entropy.RetryPolicy{MaxAttempts: 2, Backoff: entropy.Duration(time.Millisecond)}
	a := f.submit("a", spec)
	f.awaitSaved(t, a, 2)
	f.preempt(a)
	f.awaitDone(t, a)
	b := a.next
	f.awaitDone(t, b)
	c := b.next
	f.awaitDone(t, c)
	f.do(func() {
		for j, want := range map[*attempt][2]string{b: {"one", "checkpoint 2 of attempt 1 cannot be restored: damaged: a chunk of state does not match its hash; restored checkpoint 1"}, c: {"none\n", "nothing was restored"}} {
			if out, note := f.output(j, "stdout"), f.output(j, "stderr"); out != want[0] || !strings.Contains(note, want[1]) {
				t.Errorf("%s printed %q and %q, want %q", j.id, out, note, want)
			}
		}
	})
}

// proves H-10: if a checkpoint is temporarily unavailable, the worker returns the assignment without counting a failure.
func TestCheckpointUnreachable(t *testing.T) {
	f := newFabric(t)
	f.fault = always("openpart", refused)
	f.startNode(Config{Exec: true})
	a := f.submitEdited("a", savingSpec(`true`), func(a *jobs.Assignment) {
		a.Checkpoints = []jobs.Checkpoint{{Seq: 1, Attempt: 1, Manifest: jobs.CheckpointPart{SHA256: digest(nil), Size: 7}}}
	})
	f.awaitDone(t, a)
	f.do(func() {
		if a.refusal == nil || !a.refusal.Transient {
			t.Errorf("refusal %+v", a.refusal)
		}
	})
}

// proves H-10: a refused checkpoint is reported to the control plane, and the job keeps running.
func TestCheckpointRefused(t *testing.T) {
	f := newFabric(t)
	f.startNode(Config{Exec: true})
	spec := savingSpec(`ln -s /etc/passwd "$ENTROPY_CHECKPOINT_DIR/ready/state"; until grep -q refused "$ENTROPY_CHECKPOINT_DIR/status"; do sleep 0.05; done; echo on`)
	a := f.submit("a", spec)
	f.awaitDone(t, a)
	f.do(func() {
		if a.completion.Outcome != jobs.OutcomeSucceeded || f.output(a, "stdout") != "on\n" || len(a.unsaved) != 1 || !strings.Contains(a.unsaved[0], "symbolic link") {
			t.Errorf("%+v, refusals %q", a.completion, a.unsaved)
		}
	})
}

// proves H-10, W-8: if the agent is killed while it uploads a checkpoint, the next agent saves that checkpoint and the
// later ones.
func TestCheckpointOutlivesAgent(t *testing.T) {
	f := newFabric(t)
	state := t.TempDir()
	f.fault = always("commit", refused)
	n := f.startNode(Config{Exec: true, DataDir: state})
	a := f.submit("a", savingSpec(mark+`mark one; while [ ! -e `+state+`/go ]; do sleep 0.05; done; mark two; sleep 600`))
	f.await(t, "a commit that fails", func() bool { return f.calls["commit"] > 0 })
	if err := n.stop(); err != nil {
		t.Fatal(err)
	}
	f.do(func() { f.fault = nil })
	f.startNode(Config{Exec: true, DataDir: state})
	f.awaitSaved(t, a, 1)
	if err := os.WriteFile(filepath.Join(state, "go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	f.awaitSaved(t, a, 2)
	f.cancel(a)
	f.awaitDone(t, a)
}

// proves H-10: a job without a checkpoint policy has neither a checkpoint directory nor ENTROPY_CHECKPOINT_DIR.
func TestNoCheckpointDir(t *testing.T) {
	f := newFabric(t)
	f.startNode(Config{Exec: true})
	if _, err := exec.LookPath("env"); err != nil {
		t.Fatal(err)
	}
	a := f.submit("a", entropy.JobSpec{Command: []string{"env"}, Env: map[string]string{"ENTROPY_CHECKPOINT_DIR": "/mine"}})
	f.awaitDone(t, a)
	f.do(func() {
		if out := f.output(a, "stdout"); strings.Contains(out, "CHECKPOINT") || !strings.Contains(out, "ENTROPY_ARTIFACT_DIR") {
			t.Errorf("its environment is %s", out)
		}
	})
}

// proves H-10, W-8: after a power cut, a synced checkpoint is uploaded, even if the disk is now mounted at another
// path. A checkpoint that may be truncated is not uploaded.
func TestCheckpointOutlivesPowerCut(t *testing.T) {
	f := newFabric(t)
	state := t.TempDir()
	a := f.submit("j", savingSpec("sleep 600"))
	f.fault = f.loseAcks // so the first agent starts nothing
	first := f.startNode(Config{Exec: true, DataDir: state, bootID: "earlier"})
	f.await(t, "the ACK", func() bool { return a.acked })
	pid := supervisorPID(t, state)
	f.must(first.stop())
	eventually(t, "the supervisor's exit", func() bool { return syscall.Kill(pid, 0) != nil })
	work, err := workspace.OpenRoot(state)
	if err != nil {
		t.Fatal(err)
	}
	dir := work.Dir(a.id)
	s, err := spool.Open(spool.Config{Path: state + "/spool.log"})
	if err != nil {
		t.Fatal(err)
	}
	_, err = s.Start([]spool.Start{{JobID: "j", AssignmentID: a.id, BootID: "earlier", Salvage: true}})
	err = errors.Join(err, dir.Make(), checkpoint.At(dir.Path()).Make(new(entropy.CheckpointPolicy)), os.Mkdir(dir.Path()+"/saving/entry", 0o700),
		os.WriteFile(dir.Path()+"/saving/entry/synced", []byte("step 13"), 0o600), os.WriteFile(dir.Path()+"/checkpoint/ready/truncated", nil, 0o600),
		s.Sync(t.Context()), s.Close())
	if err != nil {
		t.Fatal(err)
	}
	f.startNode(Config{Exec: true, DataDir: state})
	f.awaitDone(t, a)
	if len(a.saved) != 1 || a.completion.Reason != entropy.ReasonContract {
		t.Fatalf("checkpoints %+v, %+v", a.saved, a.completion)
	}
	r, _, err := f.files.OpenCheckpoint(a.job, a.saved[0].SHA256)
	f.must(err)
	if manifest, _ := io.ReadAll(r); !bytes.Contains(manifest, []byte(`"synced"`)) {
		t.Errorf("the manifest is %s", manifest)
	}
}

// proves W-8: a result is delivered with its files after the worker's directory was moved
func TestMovedDirectoryDelivers(t *testing.T) {
	f := newFabric(t)
	f.noAttachments, f.fault = true, always("stage", refused)
	parent := t.TempDir()
	n := f.startNode(Config{Exec: true, DataDir: parent + "/old"})
	spec := script("echo 42 >r.txt")
	spec.Artifacts = []string{"r.txt"}
	a := f.submit("a", spec)
	f.await(t, "an upload that fails", func() bool { return f.calls["stage"] > 0 })
	err := n.stop()
	endSupervisor(t, parent+"/old")
	if err := errors.Join(err, os.Rename(parent+"/old", parent+"/new")); err != nil {
		t.Fatal(err)
	}
	f.do(func() { f.fault = nil })
	f.startNode(Config{Exec: true, DataDir: parent + "/new"})
	f.awaitDone(t, a)
	f.do(func() {
		if a.completion.Outcome != jobs.OutcomeSucceeded || len(a.completion.Artifacts) != 1 {
			t.Errorf("%+v", a.completion)
		}
	})
}
