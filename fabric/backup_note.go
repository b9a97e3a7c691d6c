package fabric

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/fabric/internal/oldpair"
	"github.com/entropy-fabric/entropy/fabric/internal/retention"
	"github.com/entropy-fabric/entropy/internal/failover/plane"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// backupNote is the content of [BackupFile]: the latest status, in the form that earlier
// releases read, and a record for each location.
type backupNote struct {
	service.BackupStatus
	Locations map[string]backupRecord `json:"locations,omitempty"`
}

// backupRecord is what a data directory remembers of one backup location.
type backupRecord struct {
	service.BackupStatus
	LocationID string `json:"location_id,omitempty"`
	Verified   string `json:"verified,omitempty"`  // name of the last verified backup, whose time is in the At field
	ScrubDue   bool   `json:"scrub_due,omitempty"` // check the stored backups again: the last check failed or is out of date
	Revision   int    `json:"revision"`            // incremented on each save, to tell the newer of two copies without a clock
}

// loadBackupNote reads BackupFile. It treats an unreadable file as empty, so that backups continue; the status reports
// the problem.
func loadBackupNote(dir string) *backupNote {
	n, err := note.Read[backupNote](dir, BackupFile)
	if err != nil || n == nil {
		n = new(backupNote)
	}
	if n.Locations == nil {
		n.Locations = make(map[string]backupRecord)
		if n.At != nil && n.Problem == "" { // written by an earlier release
			n.Locations[backup.Absolute(n.Place)] = backupRecord{BackupStatus: n.BackupStatus, LocationID: backup.AnyLocation}
		}
	}
	return n
}

func loadBackupRecord(dir, place string) backupRecord {
	place = backup.Absolute(place)
	r := loadBackupNote(dir).Locations[place]
	r.Place = place
	return r
}

func (r *backupRecord) save(dir string) error {
	n := loadBackupNote(dir)
	stored := n.Locations[r.Place]
	if stored.Revision > r.Revision && stored.LocationID != r.LocationID && r.Problem != "" {
		*r = stored // an --init has finished meanwhile, so the failure is obsolete
	}
	r.Revision = stored.Revision + 1 // others may have saved since r was loaded
	n.Locations[r.Place] = *r
	if r.At != nil || n.At == nil { // a mistyped location must not hide the last good backup
		n.BackupStatus = r.BackupStatus
	}
	return note.Write(dir, BackupFile, n)
}

// take makes a backup and records the outcome in r.
func (r *backupRecord) take(ctx context.Context, conf backup.Config) (backup.Result, error) {
	conf.Journal, conf.Without = JournalFile, slices.Concat(notBackedUp, []string{backupKeyCopy, backupEnvironment})
	conf.LocationID, conf.EnvFile = cmp.Or(r.LocationID, conf.LocationID), backupEnvFile(conf.Dir, conf.Place)
	conf.Reread = r.Damage != "" // a scrub finds damage that leaves the size and time of a piece unchanged
	conf.Lost = func(ctx context.Context, dir string, gone []string) ([]string, error) {
		return retention.LostFiles(ctx, dir, JournalFile, gone)
	}
	pair, _ := plane.ReadRecord(conf.Dir) // a damaged pair record must not prevent the backup
	if pair != nil && !pair.Leads() {
		return backup.Result{Findings: new(backup.Findings)}, entropy.Errorf(entropy.CodeConflict,
			"%s is the standby of a pair and may be out of date; back up the control plane that serves, at %s, or give both --backup-to", conf.Dir, pair.Address)
	}
	if pair != nil {
		conf.Pair = oldpair.Describe(pair)
	}
	res, err := backup.Take(ctx, conf)
	if errors.Is(err, context.Canceled) {
		return res, err
	}
	r.TriedAt, r.Problem = conf.Now().UTC(), describeProblem(err)
	if res.Verified {
		r.At, r.VerifiedAt, r.Position, r.Bytes = &res.At, &res.At, res.Position, res.Bytes
		r.Verified, r.LocationID, r.DamagedFiles = res.Name, res.LocationID, len(res.DamagedFiles)+len(res.MissingFiles)
		if conf.Keep > 0 {
			r.NotRotated = res.NotRotated
		}
		if res.Rotten > 0 && r.Damage == "" {
			r.Damage = "older backups may be damaged; check and repair them with: " + VerifyBackupsCommand(r.Place, conf.Dir, conf.KeyFile)
		}
		r.ScrubDue = r.ScrubDue || r.Damage != "" && res.Rotten+res.Removed > 0
	}
	return res, err
}

// VerifyBackupsCommand returns the command line that checks and repairs the backups in a location.
func VerifyBackupsCommand(place, dir, keyFile string) string {
	return "entropy backup verify " + backup.Location{Place: place, KeyFile: keyFile}.Args(dir)
}

// RepairFilesCommand returns the command line that puts damaged and missing files back into a
// data directory.
func RepairFilesCommand(place, dir, keyFile string) string {
	return "entropy backup --repair --to " + backup.Location{Place: place, KeyFile: keyFile}.Args(dir)
}

// scrub verifies all backups and records the outcome in r.
func (r *backupRecord) scrub(ctx context.Context, conf backup.ScrubConfig) (backup.ScrubResult, error) {
	conf.EnvFile = cmp.Or(conf.EnvFile, backupEnvFile(conf.Dir, conf.Place))
	res, err := backup.Scrub(ctx, conf)
	if err != nil {
		if ctx.Err() == nil && !errors.Is(err, backup.ErrLocked) && r.Damage == "" {
			r.Damage, r.ScrubDue = "the backups could not be verified: "+describeProblem(err), true
		}
		return res, err
	}
	r.ScrubbedAt, r.ScrubDue, r.Damage = new(conf.Now().UTC()), false, ""
	if n := len(res.Damaged); n > 0 {
		r.Damage = fmt.Sprintf("%d of %d backups are damaged and cannot be restored in full; for details, run: %s",
			n, res.Backups, VerifyBackupsCommand(r.Place, conf.Dir, conf.KeyFile))
	}
	switch { // verifying needs a journal replay, so a scrub can only withdraw or restore an earlier verification
	case newestDamaged(&res), res.Newest < r.Verified: // the newest backup is damaged, or the verified one is gone
		r.VerifiedAt = nil
	case res.Newest == r.Verified: // it may have been repaired
		r.VerifiedAt = r.At
	}
	return res, nil
}

func newestDamaged(r *backup.ScrubResult) bool {
	return len(r.Damaged) > 0 && r.Damaged[len(r.Damaged)-1].Name == r.Newest
}

// describeProblem returns an error's message and its advice; "" for nil.
func describeProblem(err error) string {
	if err == nil {
		return ""
	}
	if hint := entropy.AsError(err).Hint; hint != "" && !strings.Contains(err.Error(), hint) {
		return err.Error() + "; " + hint
	}
	return err.Error()
}

// backupAlarms returns the alarms for failed, overdue or damaged backups.
func backupAlarms(b *service.BackupStatus, dir, keyFile string, now time.Time) (all []service.Alarm) {
	switch every := b.Interval.D(); {
	case b.Problem != "":
		all = append(all, alarms.New(alarms.BackupFailed, "", "the last backup failed: %s", b.Problem))
	case every > 0 && b.At != nil && now.Sub(*b.At) > 2*every+time.Hour:
		all = append(all, alarms.New(alarms.BackupOverdue, "", "backups are overdue: the last one was made at %s UTC", b.At.Format(time.DateTime)))
	}
	if b.Damage != "" {
		all = append(all, service.Alarm{Kind: alarms.BackupDamaged, Text: b.Damage})
	}
	if b.DamagedFiles > 0 {
		all = append(all, service.Alarm{Kind: alarms.FilesDamaged,
			Text: fmt.Sprintf("the last backup found damaged or missing files in the data directory (%d)", b.DamagedFiles),
			Hint: "to list them and put their copies back, run: " + RepairFilesCommand(b.Place, dir, keyFile)})
	}
	if b.NotRotated != "" {
		all = append(all, alarms.New(alarms.BackupNotRotated, "", "older backups cannot be removed, so %s will fill up: %s", b.Place, b.NotRotated))
	}
	return all
}
