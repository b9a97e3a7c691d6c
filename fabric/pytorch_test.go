package fabric_test

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

var torchPython = flag.String("torch", "", "Python interpreter that has PyTorch; without it TestPyTorchThroughCuts is skipped")

// slowTraining runs examples/pytorch/train.py at ten steps a second while the file $SLOW exists, so that a fast machine
// does not finish before the last injected failure.
const slowTraining = `import os, time, train
batch_of = train.batch_of
def slowly(step):
    if os.path.exists(os.environ["SLOW"]):
        time.sleep(0.1)
    return batch_of(step)
train.batch_of = slowly
train.main()`

const trainingSteps = "3000"

var weightsLine = regexp.MustCompile(`(?m)^weights \w+$`)

// trainingCut is one kind of injected failure. It breaks the worker that runs the job, and then repairs the worker.
type trainingCut struct {
	name   string
	strike func(w *labWorker, moved func())
}

func trainingCuts(l *lab) []trainingCut {
	return []trainingCut{
		{"worker off until the job has moved", func(w *labWorker, moved func()) { w.killAll(); moved(); w.startAgent() }},
		{"control plane off", func(*labWorker, func()) { l.ctl.Kill(); l.startControl() }},
		{"worker off and on", func(w *labWorker, _ func()) { w.killAll(); w.startAgent() }},
		{"agent killed", func(w *labWorker, _ func()) { w.agent.Kill(); w.startAgent() }},
		{"worker frozen until the job has moved", func(w *labWorker, moved func()) { w.freeze(); moved(); w.thaw() }},
		{"control plane and worker off", func(w *labWorker, _ func()) { l.ctl.Kill(); w.killAll(); l.startControl(); w.startAgent() }},
		{"supervisor terminated", func(w *labWorker, moved func()) { w.signal(syscall.SIGTERM, "supervisor"); moved() }},
	}
}

// proves J-13: the manual's training loop survives 20 injected failures, and ends with the weights of an uninterrupted run.
func TestPyTorchThroughCuts(t *testing.T) {
	if *torchPython == "" {
		testenv.Soak(t)
		t.Skip("it needs -torch")
	}
	l := newLab(t, 3*time.Second, "NO_DISCOVERY=1")
	workers := map[entropy.WorkerID]*labWorker{"w1": l.worker("w1", 1), "w2": l.worker("w2", 1)}
	c, slow := l.client(), l.path("slow")
	source, err := os.ReadFile("../examples/pytorch/train.py")
	if err != nil {
		t.Fatal(err)
	}
	for path, content := range map[string][]byte{slow: nil, l.path("train.py"): source} {
		if err := os.WriteFile(path, content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	id := l.submit(c, entropy.JobSpec{Command: []string{*torchPython, "-c", slowTraining, "--steps", trainingSteps},
		Env:        map[string]string{"PYTHONPATH": l.dir, "SLOW": slow},
		Checkpoint: &entropy.CheckpointPolicy{Signal: "USR1", Interval: entropy.Duration(time.Second)},
		Retry:      entropy.RetryPolicy{Backoff: entropy.Duration(time.Millisecond), BackoffCap: entropy.Duration(time.Millisecond)}})
	await := func(what string, ok func(*entropy.Job) bool) (j *entropy.Job) {
		eventually(t, 5*time.Minute, func() bool {
			j, err = c.Job(context.Background(), id)
			return err == nil && (ok(j) || j.State.Terminal())
		}, func() string { return "waiting for " + what })
		if !ok(j) {
			t.Fatalf("the job ended before %s: %+v", what, j)
		}
		return j
	}

	cuts := trainingCuts(l)
	for i := range 20 {
		// Wait for three checkpoints. The first may be old, and the second may have been saved before the last failure
		// but uploaded after it. Only the third shows that the job is running.
		var last jobs.Checkpoint
		var j *entropy.Job
		for seen := 0; seen < 3; seen++ {
			j = await("a new checkpoint", func(j *entropy.Job) bool { return latestCheckpoint(j).At.After(last.At) })
			if latestCheckpoint(j).Attempt != last.Attempt {
				seen = 0
			}
			last = latestCheckpoint(j)
		}
		at := slices.IndexFunc(j.Attempts, func(a entropy.Attempt) bool { return a.AssignmentID == last.AssignmentID })
		cut, on := cuts[i%len(cuts)], j.Attempts[at].WorkerID
		t.Logf("cut %d, attempt %d on %s: %s", i+1, last.Attempt, on, cut.name)
		cut.strike(workers[on], func() {
			await("a checkpoint of the next attempt", func(j *entropy.Job) bool { return latestCheckpoint(j).Attempt > last.Attempt })
		})
	}
	if err := os.Remove(slow); err != nil {
		t.Fatal(err)
	}
	want := uninterruptedWeights(t, l.path("train.py"))
	j := await("its success", func(j *entropy.Job) bool { return j.State == entropy.Succeeded })
	log, err := c.Log(context.Background(), entropy.LogQuery{JobID: id, Stream: "stdout"})
	if err != nil {
		t.Fatal(err)
	}
	start := regexp.MustCompile(`starting at step ([1-9]\d*)`).FindSubmatch(log.Data)
	if got := string(weightsLine.Find(log.Data)); got != want || start == nil {
		t.Fatalf("want %q from a resumed run, got:\n%s", want, log.Data)
	}
	t.Logf("%d attempts, %d failures; the last resumed at step %s of %s; both runs end with %s", j.Attempt, j.Failures, start[1], trainingSteps, want)
}

// uninterruptedWeights runs the script without Entropy, and returns the hash of its weights.
func uninterruptedWeights(t *testing.T, script string) string {
	t.Helper()
	cmd := exec.Command(*torchPython, script, "--steps", trainingSteps)
	cmd.Dir = t.TempDir()
	cmd.Env = []string{"ENTROPY_CHECKPOINT_DIR=" + cmd.Dir}
	out, err := cmd.CombinedOutput()
	if err != nil || !weightsLine.Match(out) {
		t.Fatalf("the uninterrupted run failed: %v\n%s", err, out)
	}
	return string(weightsLine.Find(out))
}

func latestCheckpoint(j *entropy.Job) (c jobs.Checkpoint) {
	if from := j.ResumeFrom(); len(from) > 0 {
		c = from[0]
	}
	return c
}
