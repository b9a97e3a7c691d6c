package authcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const revokeWorkerLong = `Revoke the key of a worker whose machine was retired or compromised. Its next request
is refused and its open connections close within a second. Its jobs move to other
workers when their leases expire. Its name stays taken until you run entropy worker rm.

The worker still knows the shared gossip key, so run entropy members rotate-key next.`

// RevokeWorkerCommand returns the command "worker revoke".
func RevokeWorkerCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "revoke NAME", Short: "Revoke a worker's access permanently", Long: revokeWorkerLong, Args: cli.Argument(1, 1, "a worker's name")}
	return endWorkerCommand(a, c, cli.Client.RevokeWorker, "revoked %s on host %s; next: entropy members rotate-key\n")
}

const removeWorkerLong = `Revoke a worker's key, as entropy worker revoke does, and free its name. Use it when a
machine was reinstalled or replaced: the next worker that joins with this name takes it
over. The old key never works again. Stop the worker first, or it is reported as lost.

The name keeps its history, and stays drained or quarantined if it was. If the old data
directory still exists, it holds the shared gossip key, so run entropy members rotate-key.`

// RemoveWorkerCommand returns the command "worker rm".
func RemoveWorkerCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "rm NAME", Aliases: []string{"delete"}, Short: "Revoke a worker's access and free its name",
		Long: removeWorkerLong, Args: cli.Argument(1, 1, "a worker's name")}
	return endWorkerCommand(a, c, cli.Client.RemoveWorker, "revoked %s on host %s and freed its name; next: entropy members rotate-key\n")
}

// endWorkerCommand configures c to call the end function on a worker, and then to print the worker's name and host using format.
func endWorkerCommand(a *cli.App, c *cobra.Command,
	end func(cli.Client, context.Context, entropy.WorkerID) (auth.RevokedWorker, error), format string) *cobra.Command {
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := core.ValidateID("worker name", args[0]); err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		w, err := end(service, ctx, entropy.WorkerID(args[0]))
		if err != nil {
			return err
		}
		if unfinished, _ := cli.JobsOn(ctx, service, w.WorkerID); len(unfinished) > 0 { // the revocation has succeeded in any case
			a.Notef("warning: %s still had %s, and can deliver no results now; each runs again elsewhere, or fails if it has --no-retry",
				args[0], human.Count(len(unfinished), "job"))
		}
		return a.One(w, func() error {
			return a.Printf(format, cli.Printable(string(w.WorkerID)), cli.Printable(cli.Dash(w.Hostname)))
		})
	})
}
