package fabric

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/persistence/backup"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// testSchedule is a schedule of daily backups on a simulated clock.
type testSchedule struct {
	backupSchedule
	t      *testing.T
	at     time.Time
	pauses []time.Duration
}

func newTestSchedule(t *testing.T) *testSchedule {
	t.Helper()
	dir := t.TempDir()
	j, err := journal.Open(t.Context(), journal.Config{Path: filepath.Join(dir, JournalFile)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { j.Close() })
	s := &testSchedule{t: t, at: time.Now()}
	conf := BackupConfig{To: filepath.Join(t.TempDir(), "backups"), Keep: 2}
	s.backupSchedule = backupSchedule{conf: conf.withDefaults(), dir: dir, log: slog.New(slog.DiscardHandler), now: func() time.Time { return s.at }, latest: new(atomic.Pointer[backupRecord])}
	return s
}

func (s *testSchedule) runFor(d time.Duration) {
	s.pauses = nil
	s.sleep = func(_ context.Context, pause time.Duration) error {
		s.at, s.pauses = s.at.Add(pause), append(s.pauses, pause)
		if d -= pause; d <= 0 {
			return context.Canceled
		}
		return nil
	}
	s.run(s.t.Context())
}

// want checks the number of backups, and that some alarm contains the given text. If the text is empty, there must be
// no alarm.
func (s *testSchedule) want(backups int, alarm string) {
	s.t.Helper()
	all, _ := backup.Location{Place: s.conf.To}.List(s.t.Context())
	var st entropy.Status
	alarms.Add(&st, backupAlarms(&s.record().BackupStatus, s.dir, "", s.at)...)
	lines := strings.Join(st.Alarms, "\n")
	if len(all) != backups || !strings.Contains(lines, alarm) || alarm == "" && lines != "" {
		s.t.Fatalf("%d backups and the alarms %q; want %d and %q", len(all), lines, backups, alarm)
	}
}

// proves P-4: the schedule keeps its interval even if it cannot record the last backup in BackupFile and the clock
// jumps. Without that record each restart makes another backup, which must not cause older ones to be deleted.
func TestScheduleWithoutNote(t *testing.T) {
	t.Parallel()
	s := newTestSchedule(t)
	if err := os.MkdirAll(filepath.Join(s.dir, BackupFile, "in the way"), 0o700); err != nil {
		t.Fatal(err)
	}
	s.runFor(time.Hour)
	s.at = s.at.AddDate(1, 0, 0)
	s.runFor(time.Hour)
	s.want(1, "")
	for range 2 {
		s.made, s.rest, s.latest = false, 0, new(atomic.Pointer[backupRecord])
		s.runFor(time.Minute)
	}
	s.want(3, "")
}

// proves P-4: if the backup disk is not mounted, the schedule raises an alarm, retries with backoff, and writes nothing
// to the mount point.
func TestScheduleWithUnmountedDisk(t *testing.T) {
	t.Parallel()
	s := newTestSchedule(t)
	s.runFor(time.Minute)
	if err := os.Rename(s.conf.To, s.conf.To+".away"); err != nil {
		t.Fatal(err)
	}
	s.at, s.rest = s.at.Add(backupEvery), 0
	s.runFor(15 * time.Minute)
	s.want(0, "may not be mounted")
	if _, err := os.Stat(s.conf.To); err == nil || !slices.Equal(s.pauses, []time.Duration{time.Minute, 2 * time.Minute, 4 * time.Minute, 8 * time.Minute}) {
		t.Errorf("the location: %v; the pauses: %v", err, s.pauses)
	}
	if _, err := Backup(t.Context(), BackupRequest{Dir: s.dir, Place: s.conf.To, Init: true}); err != nil {
		t.Fatal(err)
	}
	s.want(1, "")
}

// proves P-4: the scheduled scrub (an integrity check of the stored backups) reports a damaged backup, and a new backup
// is made at once.
func TestScheduledScrub(t *testing.T) {
	t.Parallel()
	s := newTestSchedule(t)
	s.conf.ScrubEvery = time.Hour
	s.runFor(time.Minute)
	lists, _ := filepath.Glob(filepath.Join(s.conf.To, "list", "*"))
	if err := os.Truncate(lists[0], 20); err != nil {
		t.Fatal(err)
	}
	s.runFor(70 * time.Minute)
	s.want(2, "1 of 2 backups are damaged")
	if s.record().VerifiedAt == nil {
		t.Error("there is no verified backup")
	}
}

// proves P-4: a scrub (an integrity check of the stored backups) reports a backup as verified only if that backup was
// verified earlier and still exists.
func TestScrubVerifiesNoBackup(t *testing.T) {
	t.Parallel()
	s := newTestSchedule(t)
	if err := errors.Join(s.backUp(t.Context(), 0), s.backUp(t.Context(), 0)); err != nil {
		t.Fatal(err)
	}
	want := func(what string, r *backupRecord, verified bool) {
		t.Helper()
		_, err := r.scrub(t.Context(), backup.ScrubConfig{Place: s.conf.To, Now: s.now})
		if err != nil || (r.VerifiedAt != nil) != verified {
			t.Errorf("%s: verified at %v, %v", what, r.VerifiedAt, err)
		}
	}
	r := s.record()
	r.VerifiedAt = nil
	want("repaired", r, true)
	r.VerifiedAt, r.Verified = nil, ""
	want("of an earlier release", r, false)
	lists, _ := filepath.Glob(filepath.Join(s.conf.To, "list", "*"))
	if err := os.Remove(lists[1]); err != nil {
		t.Fatal(err)
	}
	want("deleted", s.record(), false)
}

// proves P-4: "entropy backup --init" accepts a new backup location. Scheduled backups fail while it is still running,
// and the records of those failures must not overwrite the record of its success.
func TestInitOutlastsTheSchedule(t *testing.T) {
	t.Parallel()
	s := newTestSchedule(t)
	if err := errors.Join(s.backUp(t.Context(), 0), os.RemoveAll(s.conf.To)); err != nil {
		t.Fatal(err)
	}
	var late *backupRecord // the record of a failed scheduled backup, which is saved only after --init has finished
	meanwhile := sync.OnceFunc(func() {
		for range 2 {
			if s.backUp(t.Context(), 0) == nil {
				t.Error("the schedule accepted the new location")
			}
		}
		late = s.record()
	})
	if _, err := Backup(t.Context(), BackupRequest{Dir: s.dir, Place: s.conf.To, Init: true, Progress: func(int64) { meanwhile() }}); err != nil {
		t.Fatal(err)
	}
	s.want(1, "")
	s.save(late)
	s.want(1, "")
}
