//go:build linux || darwin

package servercmd

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const resetIdentityLong = `Make a worker's data directory forget which worker of which cluster it is: its
own key, the cluster's key, and its memory of the cluster. Started again, it joins
anew, for which it needs a join token, and a --name that no other worker has. Its
spool and the files of its jobs stay.

It is the cure for a disk that was cloned together with its worker, and the way
to move a worker to another cluster. Stop the worker first.`

func resetIdentityCommand(a *cli.App) *cobra.Command {
	var data string
	c := &cobra.Command{
		Use:     "reset-identity",
		Short:   "Make a worker's data directory forget its cluster and its key",
		Long:    resetIdentityLong,
		Example: "  entropy worker reset-identity --data /var/lib/entropy/worker",
		Args:    cli.Argument(0, 0, ""),
	}
	cli.DataVar(c.Flags(), &data, filepath.Join(a.DataDir(), "worker"), "data `DIR` of the worker (default: as entropy worker)")
	cli.HideDefault(c.Flags(), "data")
	return a.Command(c, func(context.Context, []string) error {
		if _, err := os.Stat(data); err != nil {
			return entropy.Errorf(entropy.CodeNotFound, "there is no worker's directory %s", data).WithHint("name it with --data")
		}
		removed, err := identity.Forget(data)
		if err != nil {
			return err
		}
		if len(removed) == 0 {
			return a.Printf("%s holds no identity; nothing was changed\n", data)
		}
		return a.Printf("removed %s from %s; start the worker again with a join token and a --name of its own\n", strings.Join(removed, ", "), data)
	})
}
