//go:build linux && cgo

package servercmd

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

const backupLong = `Back up the data directory of a running or stopped control plane. Run it on the control
plane's host, as its user or root. The backup contains everything acknowledged before it
started: jobs, logs, artifacts, checkpoints, the ledger, tokens and keys.

New data is read back and the journal is verified before older backups are removed. Unchanged
files are read once a week, with --repair, and before the last backup that read them is removed.

The exit code is 1 if it fails, or if files in the data directory are damaged or missing. The
backup keeps the previous copy of such a file, and --repair puts that copy back.

Anyone who can read an unencrypted backup can impersonate any user. To encrypt backups,
create a key with entropy backup keygen and pass it in --backup-key-file. A new location
in S3 requires a key.

LOCATION is a directory on another disk, or s3://BUCKET/PREFIX. For S3, set the environment
variables AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
Backups are incremental: only changes since the last backup in that location are stored.

For automatic backups, use entropy control --backup-to LOCATION. entropy status shows the
age of the last verified backup.`

func backupCommand(a *cli.App) *cobra.Command {
	var data, to, keyFile string
	var keep int
	var initialize, repair bool
	c := &cobra.Command{
		Use:   "backup",
		Short: "Back up a control plane's data directory",
		Long:  backupLong,
		Example: `  entropy backup --to /mnt/nas/entropy
  entropy backup --data /var/lib/entropy --to s3://lab-backups/entropy --backup-key-file backup.key`,
		Args: cli.Argument(0, 0, ""),
	}
	cli.DataVar(c.Flags(), &data, a.DataDir(), "the control plane's data `DIR` (default: that of this host's service, or of entropy control)")
	cli.HideDefault(c.Flags(), "data")
	c.Flags().StringVar(&to, "to", "", "backup `LOCATION`: a directory, or s3://BUCKET/PREFIX (default: that of the last backup)")
	c.Flags().IntVar(&keep, "keep", 0, "number of backups to keep; older ones are removed (default: all)")
	c.Flags().BoolVar(&initialize, "init", false, "accept a location that was emptied or replaced since the last backup")
	c.Flags().BoolVar(&repair, "repair", false, "read all files, and replace damaged and missing ones with their backed-up copies")
	backupKeyVar(c.Flags(), &keyFile)
	c.AddCommand(backupListCommand(a), backupVerifyCommand(a), backupKeygenCommand(a), backupDrillCommand(a))
	a.Command(c, func(ctx context.Context, _ []string) error {
		if err := backup.CheckRestored(data); err != nil {
			return err
		}
		if to == "" {
			last, err := fabric.LastBackup(data)
			if err != nil || last == nil {
				return cli.Usagef("--to is required for the first backup").WithHint("name a directory on another disk, or s3://BUCKET/PREFIX")
			}
			to = last.Place
		}
		if keep < 0 {
			return cli.Usagef("--keep must not be negative").WithHint("omit it to keep all backups")
		}
		p := a.NewProgress(0, 0)
		r, err := fabric.Backup(ctx, fabric.BackupRequest{Dir: data, Place: to, KeyFile: keyFile, Keep: keep,
			Init: initialize, Repair: repair, Version: a.Version, Progress: func(n int64) { p.Add(0, n) }})
		p.Clear()
		if err != nil || a.Env(adviceVariable) != "" { // a backup as root may succeed where the service's own would fail
			warnOfRootFiles(a, data, to)
		}
		for _, warning := range r.Warnings {
			a.Notef("warning: %s", warning)
		}
		if err != nil {
			return err
		}
		return reportBackup(a, &r, data, keyFile)
	})
	return a.OnControlData(asOwner(a, c))
}

func reportBackup(a *cli.App, r *backup.Result, data, keyFile string) error {
	err := a.One(r, func() error {
		a.Printf("Created backup %s in %s (cluster %s, position %s): %d files, %s, %s new, verified, in %s\n",
			r.Name, r.Place, r.ClusterID, r.Position, r.Files, human.Size(r.Bytes), human.Size(r.Stored), r.Took.D().Round(time.Millisecond))
		if r.Removed > 0 {
			a.Printf("Removed %s\n", human.Count(r.Removed, "older backup"))
		}
		return nil
	})
	if r.Rotten > 0 {
		a.Notef("warning: older backups may be damaged, but this one is intact; check and repair them with: %s", fabric.VerifyBackupsCommand(r.Place, data, keyFile))
	}
	for _, file := range r.RepairedFiles {
		a.Notef("repaired %s", cli.Printable(file))
	}
	bad := slices.Concat(r.DamagedFiles, r.MissingFiles)
	for i, file := range bad {
		state, fate := "damaged", "the backup has the copy from the previous backup"
		if i >= len(r.DamagedFiles) {
			state = "missing"
		}
		if slices.Contains(r.Omitted, file) {
			fate = "it is not in the backup"
		}
		a.Notef("%s is %s; %s", cli.Printable(file), state, fate)
	}
	if err != nil || len(bad) == 0 {
		return err
	}
	advice := "put the copies back with: " + fabric.RepairFilesCommand(r.Place, data, keyFile)
	if len(r.Omitted) == len(bad) {
		advice = "replace each from another copy; if there is none, remove the file to accept its loss"
	}
	return cli.Outcome{Code: cli.ExitError,
		Message: "found " + human.Count(len(bad), "damaged or missing file") + " in the data directory; check its disk, then " + advice}
}

func backupListCommand(a *cli.App) *cobra.Command {
	var keyFile string
	c := &cobra.Command{
		Use:     "ls LOCATION",
		Aliases: []string{"list"},
		Short:   "List the backups in a location",
		Example: "  entropy backup ls /mnt/nas/entropy",
		Args:    cli.Argument(1, 1, "LOCATION"),
	}
	backupKeyVar(c.Flags(), &keyFile)
	return a.Command(c, func(ctx context.Context, args []string) error {
		all, err := backup.Location{Place: args[0], KeyFile: keyFile}.List(ctx)
		if err != nil {
			return err
		}
		return cli.List(a, all, func(all []backup.Info) *cli.Table {
			t := new(cli.Table)
			t.Row("NAME", "CREATED", "POSITION", "HOST", "VERSION")
			for i := range all {
				b := &all[i]
				if b.Damaged {
					t.Row(b.Name, "damaged", "-", "-", "-")
					continue
				}
				t.Row(b.Name, cli.Age(&b.At, a.Now())+" ago", b.Position, b.Host, b.Version)
			}
			return t
		})
	})
}

// backupKeyVar registers the flag that names the key of an encrypted backup location.
func backupKeyVar(s *pflag.FlagSet, file *string) {
	s.StringVar(file, "backup-key-file", "", "`FILE` with the key that encrypts the backups; create one with entropy backup keygen")
}
