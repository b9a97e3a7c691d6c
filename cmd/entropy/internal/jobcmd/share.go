package jobcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const shareLong = `Let the users of your tenant fetch the files of your finished jobs, and the projects that they ran.
Otherwise only you and admins can. For an array, this covers all members and your retries so far.` + cli.RefsHelp

func shareCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "share JOB…", Short: "Open a job's files to your tenant", Long: shareLong,
		Example: "  entropy share 17\n  entropy share --undo 17", Args: cli.Argument(1, -1, "a job ID")}
	undo := c.Flags().Bool("undo", false, "make the files private again")
	return a.Command(c, func(ctx context.Context, args []string) error {
		client, ids, err := cli.ConnectJobs(ctx, a, args)
		if err != nil {
			return err
		}
		for _, id := range ids {
			done, err := cli.Patiently(ctx, a, func() (service.SharedFiles, error) { return client.Share(ctx, id, !*undo) })
			if err != nil {
				return err
			}
			err = a.One(done, func() error {
				ref := cli.RefOf(ctx, client, id)
				if *undo {
					return a.Printf("the files of job %s are private\n", ref)
				}
				return a.Printf("tenant %[1]s can get the files with: entropy fetch %[2]s -O job-%[2]s\n", done.Tenant, ref)
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}
