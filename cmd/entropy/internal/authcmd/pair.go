package authcmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const pairLong = `Admit a worker that has no token. Without CODE, list the workers waiting to pair.

When both the control plane and the worker run with --trust-lan, the worker displays a
code. Enter the whole code here; the list shows only its prefix. Each side derives the
prefix from the cluster's CA, the worker's key and a random number from each side, so a
man-in-the-middle attack produces different prefixes. The rest of the code appears only
on the worker's screen, and proves to the worker that you used the right control plane.

A code is valid for ten minutes. Flooding the control plane with requests can delay
pairing but nothing else: join tokens always work.`

// PairCommand returns the command "worker pair".
func PairCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:     "pair [CODE]",
		Short:   "Admit a worker by the pairing code that it displays",
		Long:    pairLong,
		Example: "  entropy worker pair\n  entropy worker pair K7QX2-9MFTB3",
		Args:    cli.Argument(0, 1, ""),
	}
	return a.ClientCommand(c, func(ctx context.Context, service cli.Client, args []string) error {
		if len(args) == 0 {
			waiting, err := service.Pairings(ctx)
			if err != nil {
				return err
			}
			now := a.Now()
			return cli.List(a, waiting, func(ps []auth.Pairing) *cli.Table { return pairTable(ps, now) })
		}
		p, err := service.ConfirmPairing(ctx, args[0])
		if err != nil {
			return err
		}
		return a.One(p, func() error {
			return a.Printf("admitted %s on host %s\n", cli.Printable(string(p.Worker)), cli.Printable(cli.Dash(p.Hostname)))
		})
	})
}

func pairTable(pairings []auth.Pairing, now time.Time) *cli.Table {
	t := new(cli.Table)
	t.Row("CODE PREFIX", "NAME", "HOST", "ADDRESS", "WAITING", "CONFIRMED")
	for i := range pairings {
		p := &pairings[i]
		confirmed := "no"
		if p.Confirmed {
			confirmed = "yes"
		}
		t.Row(cli.Printable(p.Check), cli.Printable(string(p.Worker)), cli.Printable(cli.Dash(p.Hostname)),
			cli.Printable(p.Address), cli.Age(&p.StartedAt, now), confirmed)
	}
	return t
}
