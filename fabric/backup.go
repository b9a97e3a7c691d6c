package fabric

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/fabric/internal/oldpair"
	"github.com/entropy-fabric/entropy/fabric/internal/orders"
	"github.com/entropy-fabric/entropy/fabric/internal/retention"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/failover/plane"
	"github.com/entropy-fabric/entropy/internal/failover/replica"
	"github.com/entropy-fabric/entropy/internal/files/datadir"
	"github.com/entropy-fabric/entropy/internal/settings"
	"github.com/entropy-fabric/entropy/persistence/backup"
	ledgerdb "github.com/entropy-fabric/entropy/persistence/ledger/sqlite"
)

// BackupConfig configures the control plane's scheduled backups. With the zero value it makes none, unless it has
// inherited them; see [ControlConfig].
type BackupConfig struct {
	To    string        // a directory, or s3://BUCKET/PREFIX; "" disables backups
	Every time.Duration // 0 means a day
	Keep  int           // number of backups to keep; 0 means 30, and a negative number keeps all
	// KeyFile holds the key that encrypts the backups; "" means that they are not encrypted.
	KeyFile string
	// ScrubEvery is the interval between integrity checks of all backups in the location; 0 means a week.
	ScrubEvery time.Duration
}

const (
	backupEvery = 24 * time.Hour
	backupsKept = 30
	scrubEvery  = 7 * 24 * time.Hour
)

func (b *BackupConfig) withDefaults() BackupConfig {
	c := *b
	c.Every, c.Keep, c.ScrubEvery = cmp.Or(b.Every, backupEvery), cmp.Or(b.Keep, backupsKept), cmp.Or(b.ScrubEvery, scrubEvery)
	return c
}

// Validate returns an error if the settings are invalid.
func (b *BackupConfig) Validate() error {
	switch {
	case b.To == "" && *b != BackupConfig{}:
		return entropy.Errorf(entropy.CodeInvalid, "no backup destination is set").WithHint("set one with --backup-to")
	case b.Every != 0 && b.Every < time.Minute:
		return entropy.Errorf(entropy.CodeInvalid, "the backup interval %s is too short", b.Every).WithHint("use at least 1m")
	case b.ScrubEvery != 0 && b.ScrubEvery < time.Minute:
		return entropy.Errorf(entropy.CodeInvalid, "the scrub interval %s is too short", b.ScrubEvery).WithHint("use at least 1m")
	case b.KeyFile != "":
		return backup.CheckKey(b.KeyFile)
	}
	return nil
}

// BackupFile is the file in a data directory that records the outcome of its last backup.
const BackupFile = "backup.json"

// notBackedUp lists the files that backups skip, because they are recreated at startup or are specific to this machine.
var notBackedUp = []string{
	busDir, BackupFile, retention.DiskFile, retention.JumpFile, SupersededFile, URLFile, connect.AutostartDir,
	followedFile, promoteFile, promotedFile, tookOverFile, followerFile, plane.RecordFile, replacedBus,
	plane.ProbeFile, replica.KeptFolder, LedgerFile + ledgerdb.BadMark,
	listenedFile, "lock", "lost+found", "worker/" + workerState,
	"store/tmp", "store/stage", "store/upload", "store/partial", "store/owner", "store/trash", "store/lock",
	orders.SpoolDir + "/lock", retention.ReserveFile, retention.StoreDiskFile, datadir.VolumeFile, oldpair.File, settings.PlaneFile,
}

// BackupRequest describes one backup. Fields without a comment are as in [backup.Config].
type BackupRequest struct {
	Dir, Place, KeyFile, Version string
	Keep                         int
	// Init allows a backup location that no longer holds this directory's earlier backups. Without Init that is an
	// error, because the location's disk is probably not mounted.
	Init     bool
	Repair   bool
	Progress func(bytes int64)
}

// Backup backs up a data directory and records the outcome in it. The control plane may be running.
func Backup(ctx context.Context, req BackupRequest) (backup.Result, error) {
	if err := backup.CheckRestored(req.Dir); err != nil {
		return backup.Result{Findings: new(backup.Findings)}, err
	}
	r := loadBackupRecord(req.Dir, req.Place)
	before := r.LocationID
	if req.Init {
		r.LocationID = ""
	}
	conf := backup.Config{Dir: req.Dir, Place: req.Place, KeyFile: req.KeyFile,
		Keep: max(0, req.Keep), Version: req.Version, Repair: req.Repair, Progress: req.Progress, Now: time.Now}
	if err := inheritLocation(&conf, req.Init); err != nil {
		return backup.Result{Findings: new(backup.Findings)}, err
	}
	res, err := r.take(ctx, conf)
	noData := res.ClusterID == "" && entropy.ErrorCode(err) == entropy.CodeNotFound
	if noData || errors.Is(err, context.Canceled) || errors.Is(err, backup.ErrLocked) {
		return res, err // do not record these errors, which say nothing about the state of the backups
	}
	if !res.Verified {
		r.LocationID = before
	} else if req.Init && r.LocationID != before {
		r.Damage, r.ScrubbedAt = "", nil // these fields described the old location
	}
	if err := r.save(req.Dir); err != nil {
		res.Warnings = append(res.Warnings, "entropy status will not show this backup: "+err.Error())
	}
	return res, err
}

// ScrubBackups checks the integrity of stored backups with [backup.Scrub]. If conf.Dir has been backed up to that
// location, it records the outcome in that directory's [BackupFile], from which the status reports it.
func ScrubBackups(ctx context.Context, conf backup.ScrubConfig) (backup.ScrubResult, error) {
	if conf.Dir == "" {
		return backup.Scrub(ctx, conf)
	}
	if err := backup.CheckRestored(conf.Dir); err != nil {
		return backup.ScrubResult{}, err
	}
	if conf.Now == nil {
		conf.Now = time.Now
	}
	r := loadBackupRecord(conf.Dir, conf.Place)
	res, err := r.scrub(ctx, conf)
	if err == nil && r.At != nil {
		err = r.save(conf.Dir)
	}
	return res, err
}

// LastBackup returns the outcome of a data directory's last backup, or nil if it has had none.
func LastBackup(dir string) (*service.BackupStatus, error) {
	return note.Read[service.BackupStatus](dir, BackupFile)
}
