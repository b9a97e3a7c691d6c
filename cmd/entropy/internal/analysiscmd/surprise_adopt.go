package analysiscmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const surpriseAdoptLong = `Accept the current behavior of an entity's step as normal, for example after an update that
made it slower. Its open anomalies end, and the analyzer learns again what they were about.
Whatever has no anomaly keeps its baseline. Without this command, a change becomes the baseline
once it has lasted for 21 days.

For a temporary change, such as a holiday, use surprise mute, which keeps the baseline.
To retire a source that has stopped for good, name source:NAME and the step events.`

func surpriseAdoptCommand(a *cli.App) *cobra.Command {
	var reason string
	c := &cobra.Command{Use: "adopt ENTITY STEP", Short: "Accept a step's current behavior as normal",
		Long: surpriseAdoptLong, Args: cli.Argument(2, 2, "the entity or the step"),
		Example: "  entropy surprise adopt jobs:nightly-train attempt --reason 'twice the data'"}
	c.Flags().StringVar(&reason, "reason", "", "record `TEXT` as the reason")
	return a.ClientCommand(c, func(ctx context.Context, service cli.Client, args []string) error {
		open, err := service.Deviations(ctx, entropy.DeviationFilter{Entity: strings.TrimSuffix(args[0], "*"), Open: true, Limit: 1000})
		if err != nil {
			return err
		}
		if err := service.Adopt(ctx, args[0], args[1], reason); err != nil {
			return err
		}
		if !slices.ContainsFunc(open, func(d entropy.Deviation) bool { return d.Step == args[1] || analysis.IsPeerChannel(d.Channel) }) {
			a.Notef("this step has no open anomaly, so only recent ones are accepted; a change that has raised no alarm yet can still raise one")
		}
		if slices.ContainsFunc(open, func(d entropy.Deviation) bool {
			return d.Step == args[1] && d.Channel == "missing" && d.Bounded && d.Expected != nil // an overdue row has no expected gap
		}) {
			a.Notef("another pause raises no alarm until the usual gaps are learned again; for a temporary pause, use surprise mute instead")
		}
		if slices.ContainsFunc(open, func(d entropy.Deviation) bool { return d.Step == args[1] && d.Channel == "run" }) {
			a.Notef("the runs since the alarm are the new baseline; while they are few, a further slowdown may raise no alarm")
		}
		return a.Printf("accepted the current behavior of %s of %s as normal\n", cli.Printable(args[1]), cli.Printable(args[0]))
	})
}
