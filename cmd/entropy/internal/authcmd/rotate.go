package authcmd

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const rotateKeyLong = `Replace the key that encrypts gossip and authenticates discovery of the control plane.
When you retire a machine, first run entropy worker revoke, so that it does not receive
the new key. Then run this command, which makes its copy of the old key useless.

The control plane creates a new key. All workers first accept it, then use it, and
finally drop the old one, so no worker appears lost in between. Each step is saved to
disk first, and waits up to a minute for every live worker to confirm the previous one.
A worker that is offline receives the key when it returns.

The command waits until the rotation is complete. If you interrupt it or pass --no-wait,
the rotation continues in the background; run the command again to follow it.`

// RotateKeyCommand returns the command "members rotate-key".
func RotateKeyCommand(a *cli.App) *cobra.Command {
	var noWait bool
	c := &cobra.Command{
		Use:   "rotate-key",
		Short: "Replace the shared gossip key",
		Long:  rotateKeyLong,
		Args:  cli.Argument(0, 0, ""),
	}
	c.Flags().BoolVar(&noWait, "no-wait", false, "start the rotation or show its progress, without waiting")
	return a.ClientCommand(c, func(ctx context.Context, service cli.Client, _ []string) error {
		r, err := service.RotateKey(ctx)
		for err == nil && !noWait && r.Stage != auth.KeysSettled {
			if retry.Sleep(ctx, rotationPollInterval) != nil {
				err = context.Cause(ctx)
			} else {
				r, err = service.KeyRotation(ctx)
			}
		}
		if err != nil {
			return err
		}
		return a.One(r, func() error { return printRotation(a, r) })
	})
}

// rotationPollInterval is how often rotate-key polls the rotation's progress.
const rotationPollInterval = 250 * time.Millisecond

func printRotation(a *cli.App, r auth.KeyRotation) error {
	if r.Stage != auth.KeysSettled {
		return a.Printf("the new key is %s; waiting for %s\n", r.Stage, workerNames(r.Waiting))
	}
	if len(r.Behind) > 0 {
		a.Notef("%s did not confirm in time; until they fetch the new key, their gossip is rejected and only lease expiry detects their failure",
			workerNames(r.Behind))
	}
	return a.Printf("replaced the gossip key\n")
}

// workerNames formats the first ten names and counts the rest.
func workerNames(ids []entropy.WorkerID) string {
	const few = 10
	if len(ids) == 0 {
		return "no workers"
	}
	names := make([]string, 0, few)
	for _, id := range ids[:min(len(ids), few)] {
		names = append(names, cli.Printable(string(id)))
	}
	if more := len(ids) - few; more > 0 {
		names = append(names, "and "+strconv.Itoa(more)+" more")
	}
	return strings.Join(names, ", ")
}
