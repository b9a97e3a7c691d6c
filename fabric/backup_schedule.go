package fabric

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

const (
	// backupPoll is the longest time that the backup loop sleeps, so that it notices manual backups and clock changes.
	// It is also the first retry delay after a failure.
	backupPoll = time.Minute
	// backupBackoff limits the pause after a failure, which doubles each time.
	backupBackoff = time.Hour
)

// backupSchedule runs a control plane's periodic backups and scrubs (integrity checks of the stored backups). It keeps
// its intervals even if the clock jumps or a full disk prevents writing BackupFile.
type backupSchedule struct {
	conf         BackupConfig
	dir, version string
	log          *slog.Logger
	now          func() time.Time
	sleep        func(context.Context, time.Duration) error
	latest       *atomic.Pointer[backupRecord] // the record last passed to save, even if writing it failed

	rest time.Duration // minimum remaining sleep before the next backup, regardless of the wall clock
	made bool          // this schedule has made at least one backup
}

func newBackupSchedule(cfg *ControlConfig) *backupSchedule {
	return &backupSchedule{conf: cfg.Backup.withDefaults(), dir: cfg.DataDir, version: cfg.Version, log: cfg.Logger,
		now: time.Now, sleep: retry.Sleep, latest: new(atomic.Pointer[backupRecord])}
}

// run makes backups until ctx ends, if they have a destination.
func (s *backupSchedule) run(ctx context.Context) {
	if s.conf.To == "" {
		return
	}
	for backoff := (retry.Backoff{First: backupPoll, Max: min(backupBackoff, s.conf.Every)}); ; {
		var pause time.Duration
		if err := s.step(ctx); err != nil {
			pause = backoff.Next()
		} else {
			pause = min(max(s.untilDue(s.record().At, s.conf.Every), s.rest, time.Second), backupPoll)
			backoff.Reset()
		}
		if s.sleep(ctx, pause) != nil {
			return
		}
		s.rest -= pause
	}
}

// untilDue returns how long it is until a periodic task is due again, given its last run and its interval. A last run
// in the future was recorded with a wrong clock, so the task is then due at once.
func (s *backupSchedule) untilDue(last *time.Time, every time.Duration) time.Duration {
	if last == nil || last.After(s.now().Add(backupPoll)) {
		return 0
	}
	return last.Add(every).Sub(s.now())
}

// step makes a backup if one is due, and then checks the stored backups if that is due.
func (s *backupSchedule) step(ctx context.Context) error {
	if s.rest <= 0 && s.untilDue(s.record().At, s.conf.Every) <= 0 {
		keep := s.conf.Keep
		// If BackupFile cannot be written, each restart takes a backup. Those extra backups must not push the older ones out.
		if !s.made && !s.noteWritable() {
			keep = 0
		}
		if err := s.backUp(ctx, keep); err != nil {
			return err
		}
	}
	r := s.record()
	if !r.ScrubDue && s.untilDue(r.ScrubbedAt, s.conf.ScrubEvery) > 0 {
		return nil
	}
	res, err := r.scrub(ctx, backup.ScrubConfig{Place: s.conf.To, KeyFile: s.conf.KeyFile, Dir: s.dir, Now: s.now})
	s.save(r)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		s.log.Error("the scrub of the backups failed", "to", s.conf.To, "error", err)
		return err
	}
	s.log.Info("scrubbed the backups", "to", s.conf.To, "backups", res.Backups, "pieces", res.Pieces,
		"repaired", res.Repaired, "damaged", len(res.Damaged), "incomplete", len(res.Incomplete))
	if newestDamaged(&res) { // replace the damaged backup now, and back off in case the new one is damaged too
		return errors.Join(errors.New("the newest backup was damaged"), s.backUp(ctx, 0))
	}
	return nil
}

// backUp makes one backup. It returns nil only if the backup was verified.
func (s *backupSchedule) backUp(ctx context.Context, keep int) error {
	r := s.record()
	conf := backup.Config{Dir: s.dir, Place: s.conf.To, KeyFile: s.conf.KeyFile, Keep: max(0, keep), Version: s.version, Now: s.now}
	if err := inheritLocation(&conf, false); err != nil {
		return err
	}
	res, err := r.take(ctx, conf)
	if ctx.Err() != nil && !res.Verified {
		return ctx.Err()
	}
	s.save(r)
	for _, warning := range res.Warnings {
		s.log.Warn("the backup has a warning", "warning", warning)
	}
	if len(res.DamagedFiles)+len(res.MissingFiles) > 0 {
		s.log.Error("files in the data directory are damaged or missing", "files", res.DamagedFiles, "missing", res.MissingFiles, "not_backed_up", res.Omitted)
	}
	if err != nil {
		s.log.Error("the backup failed", "to", s.conf.To, "error", err)
	}
	if !res.Verified {
		return err
	}
	s.made, s.rest = true, s.conf.Every/2
	s.log.Info("backed up", "to", s.conf.To, "name", res.Name, "position", res.Position, "bytes", res.Bytes, "stored", res.Stored, "took", res.Took)
	return nil
}

// record returns the backup record from memory, or from BackupFile if that copy is newer, as it is after a manual backup.
func (s *backupSchedule) record() *backupRecord {
	r := loadBackupRecord(s.dir, s.conf.To)
	if mine := s.latest.Load(); mine != nil && mine.Revision > r.Revision {
		r = *mine
	}
	return &r
}

func (s *backupSchedule) save(r *backupRecord) {
	if err := r.save(s.dir); err != nil {
		s.log.Warn("cannot record the state of the backups; it is kept in memory", "error", err)
	}
	s.latest.Store(r)
}

func (s *backupSchedule) noteWritable() bool {
	n, err := note.Read[backupNote](s.dir, BackupFile)
	return err == nil && n != nil && note.Write(s.dir, BackupFile, n) == nil
}

// addStatus adds the state of the scheduled backups, or else of the last manual one, to a status.
func (s *backupSchedule) addStatus(st *entropy.Status) {
	last, err := LastBackup(s.dir)
	if err != nil {
		last = nil
		alarms.Add(st, alarms.New(alarms.BackupUnknown, "", "cannot determine when the last backup was made: %v", err))
	}
	if s.conf.To != "" {
		last = &s.record().BackupStatus
		last.Interval = entropy.Duration(s.conf.Every)
	}
	if st.Backup = last; last != nil {
		alarms.Add(st, backupAlarms(last, s.dir, s.conf.KeyFile, s.now())...)
	}
}
