//go:build linux && cgo

package servercmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

const backupLong = `Back up the data directory of a running or stopped control plane. Run it on the control
plane's host, as the same user. The backup contains everything acknowledged before it
started: jobs, logs, artifacts, checkpoints, the ledger, tokens and keys.

Backups are not encrypted. Anyone who can read one can impersonate any user.

LOCATION is a directory on another disk, or s3://BUCKET/PREFIX. For S3, set the environment
variables AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
Backups are incremental: only changes since the last backup in that location are stored.

For automatic backups, use entropy control --backup-to LOCATION. entropy status shows the
time of the last backup.`

func backupCommand(a *cli.App) *cobra.Command {
	var data, to string
	var keep int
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
	c.AddCommand(backupListCommand(a), backupDrillCommand(a))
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
		r, err := fabric.Backup(ctx, data, to, keep, a.Version, func(n int64) { p.Add(0, n) })
		p.Clear()
		if err != nil {
			return err
		}
		return a.One(r, func() error {
			a.Printf("Created backup %s in %s (cluster %s, position %s): %d files, %s, %s new, in %s\n",
				r.Name, r.Place, r.ClusterID, r.Position, r.Files, cli.Size(r.Bytes), cli.Size(r.Stored), r.Took.D().Round(time.Millisecond))
			if r.Removed > 0 {
				a.Printf("Removed %s\n", plural(r.Removed, "older backup"))
			}
			return nil
		})
	})
}

func backupListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:     "ls LOCATION",
		Aliases: []string{"list"},
		Short:   "List the backups in a location",
		Example: "  entropy backup ls /mnt/nas/entropy",
		Args:    cli.Argument(1, 1, "LOCATION"),
	}
	return a.Command(c, func(ctx context.Context, args []string) error {
		all, err := backup.List(ctx, args[0])
		if err != nil {
			return err
		}
		return cli.List(a, all, func(all []backup.Info) *cli.Table {
			t := new(cli.Table)
			t.Row("NAME", "CREATED", "POSITION", "HOST", "VERSION")
			for i := range all {
				b := &all[i]
				t.Row(b.Name, cli.Age(&b.At, a.Now())+" ago", b.Position, b.Host, b.Version)
			}
			return t
		})
	})
}
