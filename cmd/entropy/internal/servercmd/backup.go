//go:build linux && cgo

package servercmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

const backupLong = `Back up the data directory of a control plane, at work or stopped, on its host and by
its account. The backup has all that was acknowledged before it began: jobs, logs,
artifacts, checkpoints, the ledger, credentials and keys. Keep it as safe as the
directory itself: who can read it can be anybody.

PLACE is a directory on another disk, or s3://BUCKET/PREFIX; where the S3 server is and
who asks is said by AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and
AWS_SECRET_ACCESS_KEY. Only what has changed since the last backup there is stored.

A control plane backs itself up with entropy control --backup-to PLACE. entropy status
says when the last backup was made.`

const restoreLong = `Restore a backup into a new data directory, check it, and have its control plane take over
from the one that it is of.

Stop the old control plane first, if it still runs, and move its directory away. Then
start one with --data DIR. Workers go along with it and keep the jobs that it knows of;
what was submitted or ended after the backup is not in it, so that such jobs are missing,
or run again. Who follows the events is told to read them again.`

func backupCommand(a *cli.App) *cobra.Command {
	var data, to string
	var keep int
	c := &cobra.Command{
		Use:   "backup",
		Short: "Back up a control plane's data directory while it works",
		Long:  backupLong,
		Example: `  entropy backup --to /mnt/nas/entropy
  entropy backup --data /var/lib/entropy --to s3://lab-backups/entropy --keep 30`,
		Args: cli.Argument(0, 0, ""),
	}
	cli.DataVar(c.Flags(), &data, a.DataDir(), "data `DIR` of the control plane (default: as for entropy control)")
	cli.HideDefault(c.Flags(), "data")
	c.Flags().StringVar(&to, "to", "", "`PLACE` of the backups: a directory, or s3://BUCKET/PREFIX (default: where the last one went)")
	c.Flags().IntVar(&keep, "keep", 0, "how many backups to keep there; older ones are removed (default: all)")
	c.AddCommand(backupListCommand(a))
	return a.Command(c, func(ctx context.Context, _ []string) error {
		if to == "" {
			last, err := fabric.LastBackup(data)
			if err != nil || last == nil {
				return cli.Usagef("it is not said where the backup goes").WithHint("name the place with --to, a directory on another disk or s3://BUCKET/PREFIX")
			}
			to = last.Place
		}
		if keep < 0 {
			return cli.Usagef("--keep is %d", keep).WithHint("1 is the least; leave it out to keep all")
		}
		p := a.NewProgress(0, 0)
		r, err := fabric.Backup(ctx, data, to, keep, a.Version, func(n int64) { p.Add(0, n) })
		p.Clear()
		if err != nil {
			return err
		}
		return a.One(r, func() error {
			a.Printf("%s has backup %s, of %s up to position %s: %d files, %s, of which %s were new; it took %s\n",
				r.Place, r.Name, r.ClusterID, r.Position, r.Files, cli.Size(r.Bytes), cli.Size(r.Stored), r.Took.D().Round(time.Millisecond))
			if r.Removed > 0 {
				a.Printf("older backups removed: %d\n", r.Removed)
			}
			return nil
		})
	})
}

func backupListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:     "ls PLACE",
		Aliases: []string{"list"},
		Short:   "List the backups of a place",
		Example: "  entropy backup ls /mnt/nas/entropy",
		Args:    cli.Argument(1, 1, "PLACE"),
	}
	return a.Command(c, func(ctx context.Context, args []string) error {
		all, err := backup.List(ctx, args[0])
		if err != nil {
			return err
		}
		return cli.List(a, all, func(all []backup.Info) *cli.Table {
			t := new(cli.Table)
			t.Row("NAME", "MADE", "POSITION", "HOST", "VERSION")
			for i := range all {
				b := &all[i]
				t.Row(b.Name, cli.Age(&b.At, a.Now())+" ago", b.Position, b.Host, b.Version)
			}
			return t
		})
	})
}

// restoration is what restore did.
type restoration struct {
	backup.Info
	Dir      string `json:"dir"`
	GoesOnAt string `json:"goes_on_at"`
}

func restoreCommand(a *cli.App) *cobra.Command {
	var data, at string
	c := &cobra.Command{
		Use:   "restore PLACE",
		Short: "Restore a backup into a new data directory",
		Long:  restoreLong,
		Example: `  entropy restore /mnt/nas/entropy --data /var/lib/entropy-restored
  entropy restore s3://lab-backups/entropy --at 20270104T020000Z --data /srv/entropy`,
		Args: cli.Argument(1, 1, "PLACE"),
	}
	cli.DataVar(c.Flags(), &data, "", "new or empty `DIR` for the restored control plane")
	c.Flags().StringVar(&at, "at", "", "`NAME` of the backup, as entropy backup ls shows it (default: the newest)")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if data == "" {
			return cli.Usagef("it is not said where to restore to").WithHint("name a new directory with --data")
		}
		info, pos, err := fabric.Restore(ctx, args[0], at, data)
		if err != nil {
			return err
		}
		return a.One(restoration{info, data, pos.String()}, func() error {
			_, err := fmt.Fprintf(a.Stdout, "%s has what was there at %s, up to position %s, and was checked.\nStart its control plane: entropy control --data %s\n",
				data, info.At.Format(time.RFC3339), info.Position, data)
			return err
		})
	})
}
