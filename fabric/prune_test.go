package fabric_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// proves P-4 (retention): a prune removes the expired jobs with all their data, exactly as a dry run predicts. It keeps
// jobs that are pinned, awaited by others, unfinished, or covered by another rule. The remaining journal is intact,
// even after a restart.
func TestRetention(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newLab(t, 15*time.Second)
	l.worker("w1", 4)
	c := l.client()
	run := func(name, queue string) entropy.JobID {
		return l.submit(c, entropy.JobSpec{Name: name, Queue: queue, Command: []string{"sh", "-c", "echo " + name + " | tee $ENTROPY_ARTIFACT_DIR/out.txt"}, Artifacts: []string{"*"}})
	}
	old, pinned, ci := run("old", ""), run("pinned", ""), run("ci", "ci")
	upstream := run("upstream", "")
	for _, id := range []entropy.JobID{old, pinned, ci, upstream} {
		l.untilState(c, id, entropy.Succeeded)
	}
	saver := l.submit(c, entropy.JobSpec{Checkpoint: &entropy.CheckpointPolicy{}, Command: []string{"sh", "-c", `cd "$ENTROPY_CHECKPOINT_DIR"; mkdir next; echo 1 > next/n; mv next ready/1; sleep 1000`}})
	l.until(c, saver, "a checkpoint", func(j *entropy.Job) bool { return len(j.Checkpoints) > 0 })
	if _, err := c.Cancel(t.Context(), saver, entropy.Operation{}); err != nil {
		t.Fatal(err)
	}
	l.untilState(c, saver, entropy.Canceled)
	waits := l.submit(c, entropy.JobSpec{Command: []string{"true"}, After: []entropy.Dependency{{Job: upstream}}, Require: map[string]string{"no": "such"}})
	for range 80 { // add newer commits, because a prune always keeps the journal's newest ones
		l.submit(c, entropy.JobSpec{Command: []string{"true"}, Require: map[string]string{"no": "such"}})
	}
	policy, err := c.Policy(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	policy.Retention = service.Retention{Pinned: []entropy.JobID{pinned}}
	policy.Retention.Set(service.RetentionRule{Jobs: entropy.Duration(30 * 24 * time.Hour)})
	policy.Retention.Set(service.RetentionRule{Queue: "ci", Jobs: entropy.Duration(400 * 24 * time.Hour), Output: entropy.Duration(24 * time.Hour)})
	if _, err := c.SetPolicy(t.Context(), policy, entropy.Operation{}); err != nil {
		t.Fatal(err)
	}
	l.ctl.Kill()

	control, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: l.path("control"), Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- control.Run(ctx) }()
	await.Until(t, "everybody has the events", func() bool {
		for _, r := range control.Outbox() {
			if r.Lag > 0 || r.Position.Seq == 0 {
				return false
			}
		}
		return true
	})
	contents, err := filepath.Glob(l.path("control/store/blob/*/*"))
	for _, path := range contents { // backdate the blobs, because recently used ones are kept
		err = errors.Join(err, os.Chtimes(path, time.Time{}, time.Now().Add(-48*time.Hour)))
	}
	if err != nil {
		t.Fatal(err)
	}
	later := time.Now().Add(31 * 24 * time.Hour)
	var reports [3]service.PruneReport
	for i := range reports {
		if reports[i], err = fabric.PruneAt(t.Context(), control, later, i == 0); err != nil {
			t.Fatal(err)
		}
		reports[i].DryRun, reports[i].At = false, time.Time{}
	}
	would, went, again := reports[0], reports[1], reports[2]
	if would != went || went.Jobs != 2 || went.Outputs != 2 || went.Files != 1 || went.Checkpoints != 1 || went.Events == 0 ||
		went.OutputBytes != int64(len("old\n")+len("ci\n")) || went.FileBytes != int64(len("old\n")) || went.Bytes != went.OutputBytes+went.FileBytes+went.CheckpointBytes {
		t.Errorf("a dry run says that this would go:\n%+v\nThis went:\n%+v", would, went)
	}
	if again != (service.PruneReport{}) {
		t.Errorf("a second run removes %+v", again)
	}
	s := control.Service()
	for id, there := range map[entropy.JobID]bool{old: false, saver: false, pinned: true, ci: true, upstream: true, waits: true} {
		if j, err := s.Job(t.Context(), id); (err == nil) != there || err != nil && entropy.ErrorCode(err) != entropy.CodeNotFound {
			t.Errorf("job %s: %v, %v; want it there: %t", id, j, err, there)
		}
	}
	for id, want := range map[entropy.JobID]string{pinned: "pinned\n", ci: "", upstream: "upstream\n"} {
		if log, err := s.Log(t.Context(), entropy.LogQuery{JobID: id, Stream: "stdout"}); err != nil || string(log.Data) != want {
			t.Errorf("the output of %s is %q, %v; want %q", id, log.Data, err, want)
		}
	}
	if st, err := s.Status(t.Context()); err != nil || st.Jobs[entropy.Succeeded] != 3 {
		t.Errorf("the status counts %v, %v", st.Jobs, err)
	}
	stop()
	<-done
	report, err := journal.VerifyFile(t.Context(), l.path(filepath.Join("control", fabric.JournalFile)))
	if err != nil || !report.OK() || report.Removed == 0 {
		t.Errorf("%v\n%s", err, report.String())
	}
	events := 0
	if err := journal.ReadArchive(l.path(filepath.Join("control", fabric.ArchiveDir)), func(entropy.Event) error { events++; return nil }); err != nil || uint64(events) != report.Removed {
		t.Errorf("the archive has %d events of %d, %v", events, report.Removed, err)
	}
	l.startControl()
	if j, err := l.client().Job(t.Context(), pinned); err != nil || j.State != entropy.Succeeded {
		t.Errorf("after a restart: %+v, %v", j, err)
	}
}

// proves H-12: after the clock jumps by more than a day, even between two starts, nothing is removed by age until the
// clock is confirmed.
func TestLeapRemovesNothing(t *testing.T) {
	t.Parallel()
	c, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: t.TempDir(), Listen: "127.0.0.1:0", Bus: fabric.BusConfig{Off: true}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if why := fabric.LeapOf(c, time.Hour); why != "" {
		t.Errorf("after an hour: %s", why)
	}
	for _, leap := range []time.Duration{365 * 24 * time.Hour, -48 * time.Hour} {
		if why := fabric.LeapOf(c, leap); why == "" {
			t.Skip("this machine's clock follows a time server: it is known to be right")
		}
		if _, err := c.Prune(t.Context(), service.PruneRequest{}); entropy.ErrorCode(err) != entropy.CodeConflict {
			t.Errorf("it prunes after a leap of %s: %v", leap, err)
		}
	}
	if _, err := c.Prune(t.Context(), service.PruneRequest{ClockIsRight: true, DryRun: true}); err != nil {
		t.Error(err)
	}
	if why := fabric.Held(c); why != "" {
		t.Errorf("after a person has confirmed it: %s", why)
	}
	if why := fabric.LeapOf(c, 365*24*time.Hour); why == "" {
		t.Error("that it was confirmed counts for the next leap, too")
	}
}

// proves H-12: a clock jump is remembered across a restart. Workers on other machines confirm the new time if their
// clocks agree with it and did not jump too.
func TestWorkersConfirmTheClock(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start := func() *fabric.Control {
		t.Helper()
		c, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: dir, Listen: "127.0.0.1:0", Bus: fabric.BusConfig{Off: true}})
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	c := start()
	if why := fabric.LeapOf(c, 365*24*time.Hour); why == "" {
		c.Close()
		t.Skip("this machine's clock follows a time server: it is known to be right")
	}
	c.Close()
	c = start()
	defer c.Close()
	if why := fabric.Held(c); !strings.Contains(why, "8760h") {
		t.Errorf("after a restart: %q", why)
	}
	beat := func(name string, unset time.Duration) {
		t.Helper()
		ctx := core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleWorker, Name: name})
		s := fabric.WorkerService(c)
		reg, err := s.Register(ctx, jobs.Registration{Nonce: entropy.NewID(), BootID: "boot of " + name, SpoolID: "s", Slots: 1, KeyHash: "key of " + name})
		if err == nil {
			_, err = s.Heartbeat(ctx, jobs.Heartbeat{Incarnation: reg.Incarnation, Seq: 1, Clock: &jobs.ClockReading{At: time.Now(), Unset: entropy.Duration(unset)}})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	const long = 1000 * 24 * time.Hour
	beat("a", long)
	beat("b", time.Second)
	if why := fabric.Held(c); why == "" {
		t.Error("it believes one worker, and one that may have followed the leap")
	}
	beat("c", long)
	if why := fabric.Held(c); why != "" {
		t.Errorf("two of three workers confirm it: %s", why)
	}
}
