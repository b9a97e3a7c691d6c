package fabric_test

import (
	"maps"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/persistence/backup"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// openQuiet opens a control plane that does not serve. The test may close it early.
func openQuiet(t *testing.T, dir string) *fabric.Control {
	t.Helper()
	c, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: dir, Listen: "127.0.0.1:0", Bus: fabric.BusConfig{Off: true}, Gossip: fabric.GossipConfig{Off: true}, NoDiscovery: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func backUp(t *testing.T, dir string) backup.Location {
	t.Helper()
	place := t.TempDir()
	if _, err := fabric.Backup(t.Context(), fabric.BackupRequest{Dir: dir, Place: place}); err != nil {
		t.Fatal(err)
	}
	return backup.Location{Place: place}
}

func restoreInto(t *testing.T, from backup.Location, dir string) fabric.Restoration {
	t.Helper()
	r, err := fabric.Restore(t.Context(), fabric.RestoreConfig{Location: from, Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// proves J-7, P-4: after a restore or a promotion, a queued --no-retry job is put on hold, because it may already have
// run. Once a person has released it, a restart does not put it on hold again.
func TestTakeoverHoldsNoRetryJobs(t *testing.T) {
	t.Parallel()
	ctx, promoted, restored := t.Context(), t.TempDir(), t.TempDir()
	c := openQuiet(t, promoted)
	once := entropy.JobSpec{Command: []string{"true"}, Retry: entropy.RetryPolicy{NoRetry: true}}
	results, err := c.Service().Submit(ctx, []entropy.Submission{{ID: "once", Spec: once}, {ID: "plain", Spec: entropy.JobSpec{Command: []string{"true"}}}})
	if err != nil || results[0].Error != nil || results[1].Error != nil {
		t.Fatal(results, err)
	}
	c.Close()
	if r := restoreInto(t, backUp(t, promoted), restored); !slices.Equal(r.Held, []entropy.JobID{"once"}) || len(r.Tokens) == 0 {
		t.Errorf("the restore lists the jobs %v and %d tokens", r.Held, len(r.Tokens))
	}
	if _, err := fabric.Promote(ctx, promoted); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{restored, promoted} {
		for _, first := range []bool{true, false} {
			c := openQuiet(t, dir)
			for id, want := range map[entropy.JobID]bool{"once": first, "plain": false} {
				if j, err := c.Service().Job(ctx, id); err != nil || j.Held != want || want && !strings.Contains(j.Message, "may already have run") {
					t.Errorf("job %s, first start %v: %+v, %v", id, first, j, err)
				}
			}
			if _, err := c.Service().Release(ctx, "once", entropy.Operation{}); err != nil {
				t.Fatal(err)
			}
			c.Close()
		}
	}
}

// proves H-8: each promotion starts a new generation. A control plane that stopped because it saw a higher generation
// advises the operator to promote it. One promotion must then be enough to exceed that generation, however far ahead it
// is.
func TestPromoteOvertakesWhatWasSeen(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	openQuiet(t, dir).Close()
	seen := entropy.Position{Epoch: core.NextGeneration(core.NextGeneration(1))}
	if err := os.WriteFile(filepath.Join(dir, fabric.SupersededFile), []byte(seen.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	if pos, err := fabric.Promote(t.Context(), dir); err != nil || core.Generation(pos.Epoch) != 3 {
		t.Errorf("promoted to %s, %v", pos, err)
	}
}

// proves P-4, H-8: a worker that joined after a backup was made can rejoin when that backup is restored, and again when
// the same backup is restored a second time.
func TestRestoreTwice(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newLab(t, 15*time.Second, "HEARTBEAT=200ms")
	from := backUp(t, l.path("control"))
	l.worker("newcomer", 1)
	for _, aside := range []string{"first", "second", ""} {
		c := l.client()
		l.untilState(c, l.submit(c, entropy.JobSpec{Command: []string{"true"}}), entropy.Succeeded)
		if aside == "" {
			break
		}
		l.ctl.Kill()
		if err := os.Rename(l.path("control"), l.path(aside)); err != nil {
			t.Fatal(err)
		}
		restoreInto(t, from, l.path("control"))
		l.startControl()
	}
}

// proves P-4 (upgrades): a restore leaves an earlier release's journal in its old format. It only starts a new
// generation of epochs and skips ahead in the job numbers, and the later migration must preserve both changes. A drill
// (a trial restore) leaves no files behind.
func TestRestoreKeepsTheFormat(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	for _, release := range []string{"9d1e97c", "ledger-6"} {
		old, dir, scratch := t.TempDir(), t.TempDir(), t.TempDir()
		if out, err := exec.Command("tar", "--no-same-owner", "-xzf", filepath.Join("testdata", "stored", release, "data.tar.gz"), "-C", old).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		from := backUp(t, filepath.Join(old, "cp"))
		drill, err := fabric.Drill(t.Context(), fabric.RestoreConfig{Location: from, Dir: scratch})
		if left, _ := os.ReadDir(scratch); err != nil || drill.Events == 0 || len(left) > 0 {
			t.Errorf("%s: the drill verified %d events and left %v: %v", release, drill.Events, left, err)
		}
		if r := restoreInto(t, from, dir); !r.OlderFormat {
			t.Errorf("%s: the restore migrated the journal", release)
		}
		j, err := journal.Open(t.Context(), journal.Config{Path: filepath.Join(dir, fabric.JournalFile)})
		if err != nil {
			t.Fatal(err)
		}
		if last, err := j.LastNumber(t.Context()); err != nil || last < 1_000_000 || core.Generation(j.Epoch()) != 1 {
			t.Errorf("%s: epoch %d, last number %d, %v", release, j.Epoch(), last, err)
		}
		if err := j.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// proves P-4: once a restored data directory has been backed up, the directory that it replaced may no longer back up
// to the same location, where it could push out the newer backups. Each directory restored from the first backup can
// itself be backed up, even in an old format.
func TestStaleDirectoryIsRefused(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	ctx, unpacked := t.Context(), t.TempDir()
	if out, err := exec.Command("tar", "--no-same-owner", "-xzf", filepath.Join("testdata", "stored", "9d1e97c", "data.tar.gz"), "-C", unpacked).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	old := filepath.Join(unpacked, "cp")
	from := backUp(t, old)
	all, err := from.List(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, upgrade := range []bool{true, false} {
		dir := t.TempDir()
		if _, err := fabric.Restore(ctx, fabric.RestoreConfig{Place: from.Place, Name: all[0].Name, Dir: dir}); err != nil {
			t.Fatal(err)
		}
		if upgrade {
			openQuiet(t, dir).Close()
		}
		if _, err := fabric.Backup(ctx, fabric.BackupRequest{Dir: dir, Place: from.Place}); err != nil {
			t.Fatal(err)
		}
		r, err := fabric.Backup(ctx, fabric.BackupRequest{Dir: old, Place: from.Place, Keep: 1})
		if err == nil || !strings.Contains(err.Error(), "out of date") || r.Removed > 0 {
			t.Fatalf("the stale directory: %+v, %v", r, err)
		}
		backUp(t, old) // a backup to a new location works, as the error advises
		old = dir
	}
}

// proves J-7, P-4: a restore reports each --no-retry job that was running when the backup was made. If the worker no
// longer has the job, the job does not run again. It fails with a message that it may have finished before the restore.
func TestRestoreOfRunningNoRetryJob(t *testing.T) {
	t.Parallel()
	m, ctx := newModel(t, 1, t.TempDir(), ""), t.Context()
	m.startJob("once", entropy.JobSpec{Retry: entropy.RetryPolicy{NoRetry: true}})
	from := backUp(t, m.dir)
	m.stop()
	m.dir = t.TempDir()
	if r := restoreInto(t, from, m.dir); !slices.Equal(r.Started, []entropy.JobID{"once"}) || len(r.Held) > 0 {
		t.Errorf("started %v, held %v", r.Started, r.Held)
	}
	m.start()
	m.register()
	j, err := m.control.Service().Job(ctx, "once")
	if err != nil || j.State != entropy.Failed || j.Reason != entropy.ReasonLost {
		t.Fatalf("%+v, %v", j, err)
	}
	for _, message := range []string{j.Message, j.Attempts[0].Message} {
		if !strings.Contains(message, "may have finished before the control plane was restored") {
			t.Errorf("the message is %q", message)
		}
	}
}

// After a restore, the stream of anomalies is refilled from the ledger.
func TestARestoreRefillsTheAnomalies(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	cfg := fabric.ControlConfig{DataDir: t.TempDir(), NoDiscovery: true, Bus: fabric.BusConfig{Listen: "127.0.0.1:0"}}
	c, stop := runBusControl(t, cfg)
	importAll(t, c.Ingest(), suppliers(), func(int) {})
	settled(t, c.Entropy())
	want := findings(t, c.Ingest())
	published := func() bool {
		missing := maps.Clone(want)
		messages, _ := c.Bus().Read(t.Context(), bus.StreamEntropy, 0, math.MaxInt)
		for _, m := range messages {
			maps.DeleteFunc(missing, func(key string, _ int) bool { return strings.HasPrefix(key, m.ID+" ") })
		}
		return len(want) > 0 && len(missing) == 0 &&
			!slices.ContainsFunc(c.Bus().Status(t.Context()).Streams, func(s bus.StreamStatus) bool { return s.Rebuilding })
	}
	await.Until(t, "the anomalies are published", published)
	stop()
	place := t.TempDir()
	if _, err := fabric.Backup(t.Context(), fabric.BackupRequest{Dir: cfg.DataDir, Place: place}); err != nil {
		t.Fatal(err)
	}
	cfg.DataDir = t.TempDir()
	if _, err := fabric.Restore(t.Context(), fabric.RestoreConfig{Place: place, Dir: cfg.DataDir}); err != nil {
		t.Fatal(err)
	}
	c, _ = runBusControl(t, cfg)
	await.Until(t, "the anomalies are published again", published)
}
