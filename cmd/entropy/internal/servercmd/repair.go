//go:build linux && cgo

package servercmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

const repairLong = `Replace a damaged journal by one with all that is whole of it. The control plane has to be
stopped. The damaged file is kept beside the new one.

When only the tables beside the events are damaged, nothing is lost: they are made again.
When events are damaged, the longest run of whole ones is saved, and jobs, workers and all
else keep their state. A job whose own events are damaged keeps its outcome; if it had
not ended, it is held until you release it.`

// repaired is what repair did.
type repaired struct {
	journal.Repaired
	Aside string `json:"aside"` // the damaged file
}

func repairCommand(a *cli.App) *cobra.Command {
	var data string
	c := &cobra.Command{Use: "repair", Short: "Save what is whole of a damaged journal", Long: repairLong, Args: cli.Argument(0, 0, ""),
		Example: "  entropy verify --data /var/lib/entropy\n  entropy repair --data /var/lib/entropy"}
	cli.DataVar(c.Flags(), &data, a.DataDir(), "data `DIR` of the control plane (default: as for entropy control)")
	cli.HideDefault(c.Flags(), "data")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		r, aside, err := fabric.Repair(ctx, data)
		if err != nil {
			return err
		}
		return a.One(repaired{r, aside}, func() error {
			a.Printf("%d jobs and the events %d to %d were saved, and checked.\n", r.Jobs, r.From, r.Seq)
			if r.Damage != "" {
				a.Printf("At least %d events are lost: %s\n", r.Lost, cli.Printable(r.Damage))
			}
			if r.Missing > 0 {
				a.Printf("%d jobs, workers or other things could not be read in full. Such a job keeps its outcome; if it had not ended, it is held until: entropy release JOB\n", r.Missing)
			}
			a.Printf("The damaged journal is kept as %s.\n", aside)
			return nil
		})
	})
}
