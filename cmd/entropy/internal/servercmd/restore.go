//go:build linux && cgo

package servercmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/settings"
)

const restoreLong = `Restore a backup into a new data directory, verify it, and promote it to replace the
original control plane. The data keeps its format, so the release that wrote it can start on it.

First stop the old control plane and move its directory away. After the restore, start a
control plane with --data DIR. Workers reconnect and keep the jobs that it knows about.
Jobs submitted after the backup are missing, and jobs that finished after it run again,
except --no-retry jobs: those that had not started are held, and those that were running
fail as lost. The command lists both. Tokens revoked after the backup are valid again.

The control plane inherits its backups, notifications, executors and rules. They stay paused
until you confirm with entropy promote --old-is-dead that this is not a rehearsal. For those
backups, DIR keeps a copy of the key and of the AWS environment variables.

If some files in the backup are damaged, the command restores the others, lists the damaged
ones and fails. If it is interrupted, run it again; no control plane starts on DIR until then.`

const drillLong = `Restore a backup into a scratch directory, verify every file and the journal, report how
long that took, and remove the directory. The running control plane is not affected.

The scratch directory needs as much space as the data directory. The command fails if any
file is damaged.`

// restoration is the output of restore.
type restoration struct {
	fabric.Restoration
	Dir      string `json:"dir"`
	GoesOnAt string `json:"goes_on_at"`
}

func restoreCommand(a *cli.App) *cobra.Command {
	var conf fabric.RestoreConfig
	c := &cobra.Command{
		Use:   "restore LOCATION",
		Short: "Restore a backup into a new data directory",
		Long:  restoreLong,
		Example: `  entropy restore /mnt/nas/entropy --data /var/lib/entropy-restored
  entropy restore s3://lab-backups/entropy --at 20270104T020000Z --data /srv/entropy`,
		Args: cli.Argument(1, 1, "LOCATION"),
	}
	cli.DataVar(c.Flags(), &conf.Dir, "", "new or empty `DIR` for the restored control plane (required)")
	restoreFlags(c, &conf)
	a.Command(c, func(ctx context.Context, args []string) error {
		if conf.Dir == "" {
			return cli.Usagef("--data is required").WithHint("name a new or empty directory, as in --data /var/lib/entropy-restored")
		}
		conf.Place = args[0]
		r, err := fabric.Restore(ctx, conf)
		if !r.Usable {
			return err
		}
		for _, warning := range r.Warnings {
			a.Notef("%s", warning)
		}
		out := restoration{r, conf.Dir, r.Start.String()}
		return cmp.Or(err, a.One(out, func() error {
			return a.Printf("%s%s\nStart the control plane with: %s\nThe old host's own flags, such as --listen and --mtls, are not inherited.\n",
				out.text(a.Now()), pausedText(conf.Dir), startAdvice(a, conf.Dir, true))
		}))
	})
	return asOwner(a, c)
}

// pausedText describes what waits for the confirmation of a restore.
func pausedText(dir string) (text string) {
	doc, _ := settings.Read(dir) // the control plane reports unreadable settings
	if paused := doc.Paused(); len(paused) > 0 {
		text = "\nInherited, but paused in case this is a rehearsal: " + settings.Describe(paused) + "."
	}
	return text + "\nWorkers and logins follow it to a new address only after you confirm the restore.\n" +
		"If this control plane replaces the old one, confirm before you start it (with sudo for a service): " + settings.ConfirmCommand(dir) + "\n"
}

func restoreFlags(c *cobra.Command, conf *fabric.RestoreConfig) {
	c.Flags().StringVar(&conf.Name, "at", "", "`NAME` of the backup, as listed by entropy backup ls (default: the newest)")
	backupKeyVar(c.Flags(), &conf.KeyFile)
}

func (r *restoration) text(now time.Time) string {
	text := fmt.Sprintf("%s %s from the backup of %s (position %s).\n",
		restoredVerb(&r.Restoration), r.Dir, r.At.Format(time.RFC3339), r.Position) + damageText(&r.Restoration)
	text += fmt.Sprintf("\nAll changes since that backup (%s ago) are rolled back. Later jobs are missing, and jobs that\nfinished since then run again.\n",
		cli.Age(&r.At, now))
	text += "\nTokens, users and workers revoked since then are valid again. " +
		"Revoke them again after the start.\nThese tokens are valid (entropy token revoke ID):\n"
	for i := range r.Tokens {
		t := &r.Tokens[i]
		text += strings.TrimRight(fmt.Sprintf("  %s  %-8s  %s", t.ID, t.Role, cmp.Or(t.Name, t.Note)), " ") + "\n"
	}
	text += "\nA worker that joined since then joins again if its token is listed above. " +
		"Otherwise restart it\nwith a new one: entropy token create --role join\n" + startedText(r.Started) + heldText(r.Held)
	if r.OlderFormat {
		text += "\nThe data has the format of an earlier release, which can start on it. This release migrates it\nat its first start.\n"
		if len(r.Held) > 0 {
			text += "An earlier release does not hold the jobs above: start it while the workers are stopped, and\nhold them with entropy hold JOB.\n"
		}
	}
	return text
}

func restoredVerb(r *fabric.Restoration) string {
	if len(r.Damaged) > 0 {
		return "Partly restored"
	}
	return "Restored and verified"
}

// damageText lists the damaged files, if any.
func damageText(r *fabric.Restoration) string {
	if len(r.Damaged) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("\nThese files are damaged in the backup:\n")
	for _, d := range r.Damaged {
		b.WriteString("  " + d.Path + ": " + d.Reason + "\n")
	}
	return b.String()
}

// startedText lists the --no-retry jobs that were running at the backup, if any.
func startedText(started []entropy.JobID) string {
	return jobsText("\nThese --no-retry jobs were running and do not start again. "+
		"If one has finished since then, its\nresult is missing and it fails as lost. Check what it did before you retry it:\n", started)
}

// heldText lists the --no-retry jobs that a restore or promotion put on hold because they may already have run. It
// returns "" if there are none.
func heldText(held []entropy.JobID) string {
	return jobsText("\nThese --no-retry jobs may already have run, so the control plane holds them. "+
		"Check each one,\nthen run entropy release JOB or entropy cancel JOB:\n", held)
}

// jobsText lists jobs below a heading. It returns "" if there are none.
func jobsText(heading string, ids []entropy.JobID) string {
	if len(ids) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString(heading)
	for _, id := range ids {
		b.WriteString("  " + string(id) + "\n")
	}
	return b.String()
}

// drill is the output of backup drill.
type drill struct {
	fabric.Restoration
	Took entropy.Duration `json:"took"`
}

func backupDrillCommand(a *cli.App) *cobra.Command {
	var conf fabric.RestoreConfig
	c := &cobra.Command{
		Use:   "drill LOCATION",
		Short: "Test and time a restore in a scratch directory",
		Long:  drillLong,
		Example: `  entropy backup drill /mnt/nas/entropy
  entropy backup drill s3://lab-backups/entropy --scratch /srv/tmp`,
		Args: cli.Argument(1, 1, "LOCATION"),
	}
	c.Flags().StringVar(&conf.Dir, "scratch", "", "`DIR` in which to create the scratch directory (default: $TMPDIR, or /tmp)")
	restoreFlags(c, &conf)
	return a.Command(c, func(ctx context.Context, args []string) error {
		conf.Place = args[0]
		start := time.Now()
		r, err := fabric.Drill(ctx, conf)
		if !r.Usable {
			return err
		}
		took := time.Since(start).Round(time.Millisecond)
		return cmp.Or(err, a.One(drill{r, entropy.Duration(took)}, func() error {
			return a.Printf("%s backup %s (%s old) in %s: %d files, %s, %d events\n%s",
				restoredVerb(&r), r.Name, cli.Age(&r.At, a.Now()), took, r.Files, human.Size(r.Bytes), r.Events, damageText(&r))
		}))
	})
}
