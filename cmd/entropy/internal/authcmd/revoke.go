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

const revokeWorkerLong = `End the key of a worker whose machine has left the lab, or is in wrong hands. Its
next call is refused, what it holds open ends within a second, its leases run to
their end, and its jobs go elsewhere. Its name stays taken.

It still knows the key that the members share: run entropy members rotate-key next.`

// RevokeWorkerCommand returns the command "worker revoke".
func RevokeWorkerCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "revoke NAME", Short: "Shut a worker out for good", Long: revokeWorkerLong, Args: cli.Argument(1, 1, "a worker's name")}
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
			return entropy.Errorf(entropy.CodeNotFound, "this control plane cannot shut workers out").WithHint("upgrade it")
		}
		w, err := workers.RevokeWorker(ctx, entropy.WorkerID(args[0]))
		if err != nil {
			return err
		}
		return a.One(w, func() error {
			return a.Printf("%s on host %s is shut out; next: entropy members rotate-key\n", cli.Printable(string(w.WorkerID)), cli.Printable(cli.Dash(w.Hostname)))
		})
	})
}
