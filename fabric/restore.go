package fabric

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/note"
	"github.com/entropy-fabric/entropy/fabric/internal/oldpair"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/persistence/backup"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// damageFile lists what a partial restore left out. It raises an alarm until it is removed.
const damageFile = "restore-damage.json"

// RestoreConfig selects the backup to restore and its destination.
type RestoreConfig struct {
	backup.Location
	Name string // the backup's name; "" means the newest
	Dir  string // the new data directory; for [Drill], the parent of the scratch directory
}

// Restoration describes a restored data directory.
type Restoration struct {
	backup.Restored
	Events uint64 `json:"events"` // number of journal events verified
	// Start is the position from which the restored journal continues.
	Start entropy.Position `json:"-"`
	// Tokens lists the tokens that are valid after the restore. It includes any that were revoked after the backup.
	Tokens []auth.TokenInfo `json:"valid_tokens,omitempty"`
	// Held lists the --no-retry jobs that the control plane will hold; see [HeldByTakeover].
	Held []entropy.JobID `json:"held,omitempty"`
	// Started lists the --no-retry jobs that were running at the time of the backup. Each fails as lost unless its worker
	// still has it.
	Started []entropy.JobID `json:"started,omitempty"`
	// OlderFormat is true if an earlier release wrote the journal, and can still start on it.
	OlderFormat bool `json:"older_format,omitempty"`
}

// Restore restores a backup into a new data directory, verifies its journal and promotes it; see [Promote]. The
// databases keep their format. For a damaged backup it returns an error, but the result is still valid if its Usable
// field is set; see [backup.Restore]. The inherited backups, executors and rules stay paused until [Promote].
func Restore(ctx context.Context, conf RestoreConfig) (r Restoration, err error) {
	r.Restored, err = backup.Restore(ctx, conf.files(conf.Dir, func(ctx context.Context, path string, files *backup.Restored) error {
		if err := r.verify(ctx, path, files); err != nil {
			return err
		}
		if err := noteOldPair(ctx, &conf, files); err != nil {
			return err
		}
		if err := inheritSettings(&conf); err != nil {
			return err
		}
		return r.takeOver(ctx, path, files)
	}))
	return r, err
}

// unseenFailovers is how many generations are skipped when a pair's backup is restored. Each failover starts a new
// generation, and workers reject one that is older than the newest they have seen. Skipping ahead allows for failovers
// that happened after the backup.
const unseenFailovers = 20

// noteOldPair records the control planes that must not be running while the restored directory serves. It collects
// them from all backups in the location, because the pair may have been formed after the restored backup.
func noteOldPair(ctx context.Context, conf *RestoreConfig, files *backup.Restored) error {
	all, err := conf.List(ctx)
	if err != nil {
		files.Warnings = append(files.Warnings, "cannot check whether the other backups are of a pair; make sure that no other control plane runs: "+err.Error())
	}
	var n oldpair.Note
	for _, info := range append(all, files.Info) {
		n.Add(info.Pair)
	}
	if pos, err := core.ParsePosition(files.Position); err == nil && len(n.Planes) > 0 {
		files.Epoch = max(files.Epoch, pos.Epoch) + unseenFailovers*core.NextGeneration(0)
	}
	if at := n.Running(ctx); at != "" {
		files.Warnings = append(files.Warnings, "the pair's control plane at "+at+" is still running, and may have newer data; "+
			"the restored one will not start until that one is stopped")
	}
	return noteForStart(conf.Dir, oldpair.File, n)
}

// Drill restores a backup into a scratch directory below conf.Dir, verifies it and removes the
// directory. It does not promote the copy. An empty conf.Dir means [os.TempDir].
func Drill(ctx context.Context, conf RestoreConfig) (r Restoration, err error) {
	scratch, err := os.MkdirTemp(conf.Dir, "entropy-drill-")
	if err != nil {
		return r, entropy.Errorf(entropy.CodeInvalid, "cannot create a scratch directory: %v", err).WithHint("name a writable directory with --scratch")
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	r.Restored, err = backup.Restore(ctx, conf.files(scratch, r.verify))
	if r.Usable && len(r.Damaged) > 0 { // the restore's hint refers to the scratch directory, which will be removed
		err = entropy.Errorf(entropy.CodeConflict, "backup %s is damaged: %d of its files could not be restored intact", r.Name, len(r.Damaged)).
			WithHint("take a new backup with entropy backup --repair, which replaces damaged pieces, and repeat the drill")
	}
	return r, err
}

func (c *RestoreConfig) files(dir string, finish func(context.Context, string, *backup.Restored) error) backup.RestoreConfig {
	return backup.RestoreConfig{Location: c.Location, Name: c.Name, Dir: dir, Finish: finish}
}

// verify replays the journal at path, and adds it to the damaged files if it has problems.
func (r *Restoration) verify(ctx context.Context, path string, files *backup.Restored) error {
	if journalDamaged(files) {
		return nil
	}
	report, err := journal.VerifyFile(ctx, path)
	if err != nil {
		return unusableJournal(ctx, err)
	}
	if r.Events = report.Events; !report.OK() {
		files.Files--
		files.Damaged = append(files.Damaged, backup.Damage{Path: JournalFile,
			Reason: fmt.Sprintf("it already had %d problems when the backup was made, the first: %s", report.ProblemCount, report.Problems[0])})
	}
	return nil
}

func journalDamaged(files *backup.Restored) bool {
	return slices.ContainsFunc(files.Damaged, func(d backup.Damage) bool { return d.Path == JournalFile })
}

// unusableJournal replaces the hint of a journal error. The original hint refers to the restored journal file, which is
// deleted when the restore fails.
func unusableJournal(ctx context.Context, err error) error {
	if ctx.Err() != nil || entropy.ErrorCode(err) != entropy.CodeConflict {
		return err
	}
	return entropy.Errorf(entropy.CodeConflict, "the backup's journal is unusable: %s", entropy.AsError(err).Message).
		WithHint("choose another backup with --at; list them with: entropy backup ls LOCATION")
}

// takeOver promotes the journal at path, and records the jobs to hold, the valid tokens and any damaged files.
func (r *Restoration) takeOver(ctx context.Context, path string, files *backup.Restored) (err error) {
	dir := filepath.Dir(path)
	if r.Start, err = journal.PromoteAbove(ctx, path, files.Epoch); err != nil {
		return unusableJournal(ctx, err)
	}
	files.Epoch = r.Start.Epoch
	t, err := noteTakeover(ctx, dir, path)
	r.Held, r.Started = t.Hold, t.Started
	if err = errors.Join(err, r.describe(ctx, path)); err != nil {
		if !journalDamaged(files) {
			return err
		}
		files.Warnings = append(files.Warnings,
			"the damaged journal's tokens and --no-retry jobs cannot be listed; after entropy repair, the control plane holds those jobs")
	}
	if len(files.Damaged) == 0 {
		return nil
	}
	return note.Write(dir, damageFile, files.Damaged)
}

// describe reads the journal's format and its valid tokens.
func (r *Restoration) describe(ctx context.Context, path string) (err error) {
	j, err := journal.OpenReader(ctx, path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, j.Close()) }()
	r.OlderFormat = j.OlderFormat()
	tokens, err := j.Tokens(ctx)
	for _, t := range tokens {
		if info := t.Info(time.Now()); info.State == auth.TokenActive {
			r.Tokens = append(r.Tokens, info)
		}
	}
	return err
}

func partlyRestored(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, damageFile))
	return err == nil
}

// restoreAlarms returns an alarm if the data directory was restored from a damaged backup. It returns another if
// unknown workers are being refused after a restore or promotion, which may have lost the record of their joining.
func (c *Control) restoreAlarms() (all []service.Alarm) {
	if partlyRestored(c.cfg.DataDir) {
		all = append(all, service.Alarm{Kind: alarms.PartlyRestored, Text: "the data directory was restored from a damaged backup",
			Hint: filepath.Join(c.cfg.DataDir, damageFile) + " lists the affected files, and removing it clears this alarm"})
	}
	if ids := c.auth.UnknownWorkers(); len(ids) > 0 && core.Generation(c.journal.Epoch()) > 0 {
		all = append(all, service.Alarm{Kind: alarms.Unknown, Subject: strings.Trim(fmt.Sprint(ids), "[]"),
			Text: fmt.Sprintf("unknown workers are being refused: %v", ids),
			Hint: "if they joined after the data from which this control plane was restored or promoted, " +
				"restart each with a new token in --token-file; create one with: entropy token create --role join"})
	}
	return all
}
