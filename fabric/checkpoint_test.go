package fabric_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// countForever is a script that counts, and checkpoints each number with a megabyte of padding. If it finds a number in
// restored/, it prints the number and exits.
const countForever = `cd "$ENTROPY_CHECKPOINT_DIR"
if [ -e restored/n ]; then cat restored/n; cmp restored/n restored/again && [ "$(wc -c < restored/luggage)" = 1000000 ]; exit; fi
[ "$ENTROPY_ATTEMPT" = 1 ] || { ls -lR restored >&2; exit 1; }
n=0
while :; do
  n=$((n+1)); mkdir next; echo $n > next/n; echo $n > next/again; head -c 1000000 /dev/urandom > next/luggage
  mv next ready/$n; sleep 0.1
done`

// proves H-10, H-13, J-13: a job keeps saving checkpoints through a kill -9 of the control plane. When its machine is
// lost, it resumes from its newest checkpoint on another. Its checkpoints are removed once it has succeeded.
func TestCheckpointMovesToAnotherMachine(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newLab(t, 2*time.Second)
	w1 := l.worker("w1", 1)
	c := l.client()
	id := l.submit(c, entropy.JobSpec{Command: []string{"sh", "-c", countForever}, Checkpoint: &entropy.CheckpointPolicy{Keep: 3},
		Retry: entropy.RetryPolicy{Backoff: entropy.Duration(time.Millisecond)}})
	newest := func() uint64 {
		j := l.until(c, id, "a checkpoint", func(j *entropy.Job) bool { return len(j.Checkpoints) > 0 })
		return j.Checkpoints[len(j.Checkpoints)-1].Seq
	}
	for range 3 {
		before := newest()
		l.ctl.Kill()
		l.startControl()
		l.until(c, id, "a newer checkpoint", func(j *entropy.Job) bool {
			return len(j.Checkpoints) > 0 && j.Checkpoints[len(j.Checkpoints)-1].Seq > before
		})
	}
	w1.killAll()
	saved := l.until(c, id, "its loss", func(j *entropy.Job) bool { return j.State != entropy.Running })
	l.worker("w2", 1)
	j := l.until(c, id, "its end", func(j *entropy.Job) bool { return j.State.Terminal() })
	if log, err := c.Log(t.Context(), entropy.LogQuery{JobID: id, Stream: "stderr"}); j.State != entropy.Succeeded {
		t.Fatalf("the job is %+v, with the log %q, %v", j, log.Data, err)
	}
	last := saved.Checkpoints[len(saved.Checkpoints)-1]
	if len(saved.Checkpoints) != 3 || last.Attempt != 1 || j.Attempt < 2 || j.Attempts[0].Reattached > 0 || len(j.Checkpoints) != 0 {
		t.Errorf("kept %+v, then %+v", saved.Checkpoints, j)
	}
	var out, note string
	eventually(t, 20*time.Second, func() bool {
		a, err1 := c.Log(context.Background(), entropy.LogQuery{JobID: id, Stream: "stdout"})
		b, err2 := c.Log(context.Background(), entropy.LogQuery{JobID: id, Stream: "stderr"})
		out, note = string(a.Data), string(b.Data)
		return err1 == nil && err2 == nil && out != "" && note != ""
	}, func() string { return "the second attempt printed nothing" })
	n, err := strconv.ParseUint(strings.TrimSpace(out), 10, 64)
	if err != nil || n < last.Seq || !strings.Contains(note, "restored checkpoint "+strconv.FormatUint(last.Seq, 10)+" of attempt 1") {
		t.Errorf("it went on from %q, %q; the newest checkpoint was %+v", out, note, last)
	}
	eventually(t, 10*time.Second, func() bool {
		_, err := os.Stat(l.path("control/store/checkpoint/" + string(id)))
		return os.IsNotExist(err)
	}, func() string { return "its checkpoints are still stored" })
}

// proves H-10, H-3: a checkpoint that does not fit on the control plane's disk is refused and leaves no files. The
// reason is given to the job and stored in its record, and the job still succeeds.
func TestCheckpointLargerThanTheDisk(t *testing.T) {
	t.Parallel()
	dir := leftovers.SmallDisk(t, "32m")
	c, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: filepath.Join(dir, "data"), Listen: "127.0.0.1:0", Logger: testLogger()})
	if err != nil {
		t.Fatal(err)
	}
	w, err := fabric.OpenWorker(t.Context(), fabric.WorkerConfig{DataDir: t.TempDir(), Control: c, Name: "w", Slots: 1})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = c.Run(ctx) })
	running.Go(func() { _ = w.Run(ctx) })
	defer running.Wait()
	defer cancel()
	h, err := entropy.Spawn(ctx, c.Service(), entropy.JobSpec{Checkpoint: &entropy.CheckpointPolicy{}, Command: []string{"sh", "-c",
		`cd "$ENTROPY_CHECKPOINT_DIR"; head -c 50000000 /dev/urandom > state; mv state ready/; until grep refused status; do sleep 0.1; done 2> /dev/null`}})
	if err != nil {
		t.Fatal(err)
	}
	j, err := h.Wait(ctx)
	if err != nil || j.State != entropy.Succeeded {
		t.Fatalf("%v, %+v", err, j)
	}
	out, err := io.ReadAll(h.Logs(ctx))
	if err != nil || !strings.HasPrefix(string(out), "refused state: not enough disk space on the control plane") {
		t.Errorf("its status was %q, %v", out, err)
	}
	refusals := 0
	for e, err := range h.Events(ctx) {
		if err != nil {
			t.Fatal(err)
		}
		if e.Type == jobs.JobCheckpointRefused && strings.Contains(string(e.Attrs), "not enough disk space") {
			refusals++
		}
	}
	left, err := os.ReadDir(filepath.Join(dir, "data/store/checkpoint"))
	if refusals != 1 || err != nil || len(left) != 0 {
		t.Errorf("%d refusals on record, left %v, %v", refusals, left, err)
	}
}
