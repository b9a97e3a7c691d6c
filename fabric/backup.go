package fabric

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// BackupConfig says where the control plane backs itself up to, and how often. The zero
// value leaves it to others.
type BackupConfig struct {
	To    string        // a directory, or s3://BUCKET/PREFIX; "" means that it makes none
	Every time.Duration // 0 means a day
	Keep  int           // how many are kept there; 0 means 30, a negative number all
}

const (
	backupEvery = 24 * time.Hour
	backupsKept = 30
	// backupAgain is how soon a backup that failed is tried again.
	backupAgain = 10 * time.Minute
)

// Validate reports what is wrong with the settings.
func (b *BackupConfig) Validate() error {
	switch {
	case b.To == "" && (b.Every != 0 || b.Keep != 0):
		return entropy.Errorf(entropy.CodeInvalid, "no backup destination is set").WithHint("set one with --backup-to")
	case b.Every != 0 && b.Every < time.Minute:
		return entropy.Errorf(entropy.CodeInvalid, "the backup interval %s is too short", b.Every).WithHint("use at least 1m")
	}
	return nil
}

// BackupFile in a data directory says what became of the last backup of it.
const BackupFile = "backup.json"

// notBackedUp is made anew at a start, or belongs to this machine.
var notBackedUp = []string{busDir, BackupFile, diskFile, leapFile, SupersededFile, URLFile, followedFile, promoteFile, promotedFile, "lock", "lost+found", "worker/" + workerState,
	"store/tmp", "store/stage", "store/lock", spoolDir + "/lock", reserveFile}

// Backup backs up a data directory, whose control plane may be at work, and notes there
// what became of it. Place is a directory or s3://BUCKET/PREFIX; progress, which may be
// nil, is told how many bytes were read.
func Backup(ctx context.Context, dir, place string, keep int, version string, progress func(int64)) (backup.Result, error) {
	r, err := backup.Take(ctx, backup.Config{Dir: dir, Journal: JournalFile, Place: place, Keep: max(0, keep), Without: notBackedUp, Version: version, Progress: progress})
	if errors.Is(err, context.Canceled) || entropy.ErrorCode(err) == entropy.CodeNotFound {
		return r, err // nobody is to worry
	}
	note := entropy.BackupStatus{Place: place, TriedAt: time.Now().UTC()}
	if last, lerr := LastBackup(dir); lerr == nil && last != nil {
		note.At, note.Position, note.Bytes = last.At, last.Position, last.Bytes
	}
	if err == nil {
		note.At, note.Position, note.Bytes = &r.At, r.Position, r.Bytes
	} else {
		note.Problem = err.Error()
	}
	return r, errors.Join(err, writeNote(dir, BackupFile, &note))
}

// LastBackup returns what became of the last backup of a data directory; nil when there
// was none.
func LastBackup(dir string) (*entropy.BackupStatus, error) {
	return readNote[entropy.BackupStatus](dir, BackupFile)
}

// runBackups makes backups until ctx ends, if there is a place for them.
func (c *Control) runBackups(ctx context.Context) {
	conf := c.cfg.Backup
	if conf.To == "" {
		return
	}
	every := cmp.Or(conf.Every, backupEvery)
	for {
		wait := time.Duration(0)
		if last, err := LastBackup(c.cfg.DataDir); err == nil && last != nil && last.Place == conf.To {
			if last.At != nil {
				wait = time.Until(last.At.Add(every))
			}
			if last.Problem != "" {
				wait = time.Until(last.TriedAt.Add(min(every, backupAgain)))
			}
		}
		timer := time.NewTimer(min(wait, every)) // also when the clock was set back
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
		r, err := Backup(ctx, c.cfg.DataDir, conf.To, cmp.Or(conf.Keep, backupsKept), c.cfg.Version, nil)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			c.cfg.Logger.Error("the backup failed", "to", conf.To, "error", err)
		default:
			c.cfg.Logger.Info("backed up", "to", conf.To, "name", r.Name, "position", r.Position, "bytes", r.Bytes, "stored", r.Stored, "took", r.Took)
		}
	}
}

// backupStatus returns the last backup, and what is to be worried about.
func (c *Control) backupStatus() (last *entropy.BackupStatus, alarm string) {
	last, err := LastBackup(c.cfg.DataDir)
	late := 2*cmp.Or(c.cfg.Backup.Every, backupEvery) + time.Hour
	switch {
	case err != nil:
		return nil, "cannot determine when the last backup was made: " + err.Error()
	case last == nil:
	case last.Problem != "":
		alarm = "the last backup failed: " + last.Problem
	case c.cfg.Backup.To != "" && last.At != nil && time.Since(*last.At) > late:
		alarm = "backups are overdue: the last one was made at " + last.At.Format(time.DateTime) + " UTC"
	}
	return last, alarm
}
