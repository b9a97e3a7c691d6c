package authcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// revokeService is what the revocation of a worker needs of a client.
type revokeService interface {
	RevokeWorker(ctx context.Context, id entropy.WorkerID) (entropy.RevokedWorker, error)
}

const revokeWorkerLong = `Revoke the key of a worker whose machine was retired or compromised. Its next request
is refused and its open connections close within a second. Its jobs move to other
workers when their leases expire. Its name cannot be reused.

The worker still knows the shared gossip key, so run entropy members rotate-key next.`

// RevokeWorkerCommand returns the command "worker revoke".
func RevokeWorkerCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "revoke NAME", Short: "Revoke a worker's access permanently", Long: revokeWorkerLong, Args: cli.Argument(1, 1, "a worker's name")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := entropy.ValidateID("worker name", args[0]); err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		workers, ok := service.(revokeService)
		if !ok {
			return entropy.Errorf(entropy.CodeNotFound, "this control plane cannot revoke workers").WithHint("upgrade the control plane")
		}
		w, err := workers.RevokeWorker(ctx, entropy.WorkerID(args[0]))
		if err != nil {
			return err
		}
		return a.One(w, func() error {
			return a.Printf("revoked %s on host %s; next: entropy members rotate-key\n", cli.Printable(string(w.WorkerID)), cli.Printable(cli.Dash(w.Hostname)))
		})
	})
}
