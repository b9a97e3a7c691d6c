//go:build linux && cgo

package servercmd

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

const backupLong = `Back up the data directory of a running or stopped control plane. Run it on the control
plane's host, as the same user. The backup contains everything acknowledged before it
started: jobs, logs, artifacts, checkpoints, the ledger, tokens and keys.

The backup is read back and its journal is verified before older backups are removed. The
exit code is 1 if it fails, or if files in the data directory are damaged.

Anyone who can read an unencrypted backup can impersonate any user. To encrypt backups,
create a key with entropy backup keygen and pass it in --backup-key-file.

LOCATION is a directory on another disk, or s3://BUCKET/PREFIX. For S3, set the environment
variables AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
Backups are incremental: only changes since the last backup in that location are stored.

For automatic backups, use entropy control --backup-to LOCATION. entropy status shows the
age of the last verified backup.`

func backupCommand(a *cli.App) *cobra.Command {
	var data, to, keyFile string
	var keep int
	var initialize bool
	c := &cobra.Command{
		Use:   "backup",
		Short: "Back up a control plane's data directory",
		Long:  backupLong,
		Example: `  entropy backup --to /mnt/nas/entropy
  entropy backup --data /var/lib/entropy --to s3://lab-backups/entropy --keep 30`,
		Args: cli.Argument(0, 0, ""),
	}
	cli.DataVar(c.Flags(), &data, a.DataDir(), "the control plane's data `DIR` (default: same as entropy control)")
	cli.HideDefault(c.Flags(), "data")
	c.Flags().StringVar(&to, "to", "", "backup `LOCATION`: a directory, or s3://BUCKET/PREFIX (default: that of the last backup)")
	c.Flags().IntVar(&keep, "keep", 0, "number of backups to keep; older ones are removed (default: all)")
	c.Flags().BoolVar(&initialize, "init", false, "accept a location that was emptied or replaced since the last backup")
	backupKeyVar(c.Flags(), &keyFile)
	c.AddCommand(backupListCommand(a), backupVerifyCommand(a), backupKeygenCommand(a), backupDrillCommand(a))
	return a.Command(c, func(ctx context.Context, _ []string) error {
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
		r, err := fabric.BackupWith(ctx, fabric.BackupRequest{Dir: data, Place: to, KeyFile: keyFile, Keep: keep, Init: initialize, Version: a.Version, Progress: func(n int64) { p.Add(0, n) }})
		p.Clear()
		for _, warning := range r.Warnings {
			a.Notef("warning: %s", warning)
		}
		if err != nil {
			return err
		}
		verifyArgs := []string{r.Place, "--data", data}
		if keyFile != "" {
			verifyArgs = append(verifyArgs, "--backup-key-file", keyFile)
		}
		return reportBackup(a, &r, verifyArgs)
	})
}

func reportBackup(a *cli.App, r *backup.Result, verifyArgs []string) error {
	err := a.One(r, func() error {
		a.Printf("Created backup %s in %s (cluster %s, position %s): %d files, %s, %s new, verified, in %s\n",
			r.Name, r.Place, r.ClusterID, r.Position, r.Files, cli.Size(r.Bytes), cli.Size(r.Stored), r.Took.D().Round(time.Millisecond))
		if r.Removed > 0 {
			a.Printf("Removed %s\n", plural(r.Removed, "older backup"))
		}
		return nil
	})
	if r.Rotten > 0 {
		a.Notef("warning: older backups may be damaged, but this one is intact; check and repair them with: entropy backup verify %s", cli.ShellWords(verifyArgs))
	}
	for _, file := range r.DamagedFiles {
		fate := "the backup has the copy from the previous backup"
		if slices.Contains(r.Omitted, file) {
			fate = "it is not in the backup"
		}
		a.Notef("%s is damaged; %s", cli.Printable(file), fate)
	}
	if err == nil && len(r.DamagedFiles) > 0 {
		return cli.Outcome{Code: cli.ExitError, Message: "found " + plural(len(r.DamagedFiles), "damaged file") + " in the data directory; check its disk, then replace each from a restored backup, or remove it"}
	}
	return err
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
