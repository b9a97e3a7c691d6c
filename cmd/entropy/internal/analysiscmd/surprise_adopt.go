package analysiscmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const surpriseAdoptLong = `Say that what a step of an entity has become is normal from now on: after an update that
made it slower, say. What deviates of it ends, and it is learned from the beginning. What
you leave alone becomes normal by itself when it has lasted for days.`

func surpriseAdoptCommand(a *cli.App) *cobra.Command {
	var reason string
	c := &cobra.Command{Use: "adopt ENTITY STEP", Short: "Say that something is the new normal", Long: surpriseAdoptLong, Args: cli.Argument(2, 2, "an entity and a step"),
		Example: "  entropy surprise adopt jobs:nightly-train attempt --reason 'twice the data'"}
	c.Flags().StringVar(&reason, "reason", "", "the `REASON`, for people")
	return a.Command(c, func(ctx context.Context, args []string) error {
		service, err := entropyService(a)
		if err != nil {
			return err
		}
		if err := service.Adopt(ctx, args[0], args[1], reason); err != nil {
			return err
		}
		return a.Printf("%s of %s is normal as it is now\n", cli.Printable(args[1]), cli.Printable(args[0]))
	})
}
