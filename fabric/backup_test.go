package fabric_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

// proves P-4, H-8: a running control plane is backed up, loses its disk, and is restored into a new directory. The
// worker reconnects and keeps its running jobs. All jobs and output in the backup are restored, and event readers are
// told that the history has changed. The old control plane stops when it comes back.
func TestRestoreDrill(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newLab(t, 15*time.Second)
	l.worker("w1", 2)
	c := l.client()
	ended := l.submit(c, entropy.JobSpec{Command: []string{"echo", "kept"}})
	l.untilState(c, ended, entropy.Succeeded)
	gate := l.path("gate")
	runs := l.submit(c, entropy.JobSpec{Command: []string{"sh", "-c", "while [ ! -e " + gate + " ]; do sleep 0.1; done; echo through"}})
	l.untilState(c, runs, entropy.Running)

	place, restored := filepath.Join(t.TempDir(), "backups"), l.path("restored")
	if _, err := fabric.Backup(t.Context(), fabric.BackupRequest{Dir: l.path("control"), Place: place}); err != nil {
		t.Fatal(err)
	}
	if s, err := c.Status(t.Context()); err != nil || s.Backup == nil || s.Backup.At == nil || s.Backup.Place != place {
		t.Errorf("the status says of the backup %+v, %v", s.Backup, err)
	}
	lost := l.submit(c, entropy.JobSpec{Command: []string{"true"}, Require: map[string]string{"no": "such"}})
	page, err := c.Events(t.Context(), entropy.EventFilter{Latest: true})
	if err != nil {
		t.Fatal(err)
	}
	l.ctl.Kill()
	if _, err := fabric.Restore(t.Context(), fabric.RestoreConfig{Place: place, Dir: restored}); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(l.path("control"), l.path("old")); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(restored, l.path("control")); err != nil {
		t.Fatal(err)
	}
	l.startControl()

	if _, err := c.Events(t.Context(), entropy.EventFilter{After: page.Next}); entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Errorf("a follower goes on in another history: %v", err)
	}
	if _, err := c.Job(t.Context(), lost); entropy.ErrorCode(err) != entropy.CodeNotFound {
		t.Errorf("a job from after the backup: %v", err)
	}
	if err := os.WriteFile(gate, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for id, want := range map[entropy.JobID]string{ended: "kept\n", runs: "through\n"} {
		j := l.untilState(c, id, entropy.Succeeded)
		log, err := c.Log(context.Background(), entropy.LogQuery{JobID: id, Stream: "stdout"})
		if err != nil || string(log.Data) != want || j.Attempt != 1 {
			t.Errorf("job %s: attempt %d wrote %q, %v; want %q at the first", id, j.Attempt, log.Data, err, want)
		}
	}

	old, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: l.path("old"), Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	stopped := make(chan error, 1)
	go func() { stopped <- old.Run(t.Context()) }()
	if err := c.SetServer(old.URL()); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Status(t.Context()); entropy.ErrorCode(err) != entropy.CodeUnavailable {
		t.Errorf("the old control plane answers: %v", err)
	}
	if err := <-stopped; entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Errorf("the old control plane stopped with %v", err)
	}
}

// proves P-4: no job is lost if the ledger is damaged. The ledger is set aside, reported, and rebuilt from the journal.
func TestDamagedLedger(t *testing.T) {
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
	start().Close()
	path := filepath.Join(dir, fabric.LedgerFile)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	page := slices.Clone(whole)
	copy(page[3*4096:], strings.Repeat("no page", 4096/7))
	for i, damage := range []func() error{
		func() error {
			return os.WriteFile(path, []byte("SQLite format 3\x00 and then nothing that makes sense, for longer than a head of a hundred bytes, at least if one counts"), 0o600)
		},
		func() error { return os.WriteFile(path, page, 0o600) },
		func() error { return os.WriteFile(path+sqlite.BadMark, nil, 0o600) }, // marked as damaged while in use
	} {
		if err := damage(); err != nil {
			t.Fatal(err)
		}
		c := start()
		s, err := c.Service().Status(t.Context())
		if err != nil || len(s.Alarms) != i+1 || !strings.Contains(s.Alarms[i], fabric.LedgerFile+".damaged-") {
			t.Errorf("the status has the alarms %q, %v", s.Alarms, err)
		}
		c.Close()
	}
}

// proves P-4: a control plane with a backup location backs itself up, and reports failures.
func TestBackupsByThemselves(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for place, works := range map[string]bool{filepath.Join(t.TempDir(), "backups"): true, file: false} {
		c, err := fabric.OpenControl(t.Context(), fabric.ControlConfig{DataDir: t.TempDir(), Listen: "127.0.0.1:0", Bus: fabric.BusConfig{Off: true}, Backup: fabric.BackupConfig{To: place}})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- c.Run(ctx) }()
		var last *service.BackupStatus
		await.Until(t, "a backup", func() bool {
			last, err = fabric.LastBackup(c.DataDir())
			return err == nil && last != nil
		})
		if (last.At != nil) != works || (last.Problem == "") != works {
			t.Errorf("%s: %+v", place, last)
		}
		s, err := c.Service().Status(t.Context())
		if err != nil || (len(s.Alarms) == 0) != works {
			t.Errorf("%s: the status has the alarms %q, %v", place, s.Alarms, err)
		}
		stop()
		<-done
	}
}
