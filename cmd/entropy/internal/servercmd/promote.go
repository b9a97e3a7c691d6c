//go:build linux && cgo

package servercmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

const promoteLong = `Have a control plane take over from another that has the same history: the one that
a copy of its data directory was made of, or a newer one that is gone for good.

Workers and clients remember how far the history was that they have seen. They do not
follow a control plane that lacks a part of it, and it stops when it hears of it. After
this command they go along with the one in --data, and the other one stops as soon as
it hears of it. What the other one recorded, and this one did not, is lost.

A standby that runs on --data becomes the control plane at once. Without --old-is-dead
the command only says how far the standby is behind. A control plane on --data has to be
stopped; start it afterwards.`

// promotion is what promote did.
type promotion struct {
	Position string `json:"position"` // from where the history goes on
}

func promoteCommand(a *cli.App) *cobra.Command {
	var data string
	var dead bool
	c := &cobra.Command{
		Use:     "promote",
		Short:   "Have a control plane take over from another of its history",
		Long:    promoteLong,
		Example: "  entropy promote --data /var/lib/entropy --old-is-dead",
		Args:    cli.Argument(0, 0, ""),
	}
	cli.DataVar(c.Flags(), &data, a.DataDir(), "data `DIR` of the control plane (default: as for entropy control)")
	cli.HideDefault(c.Flags(), "data")
	c.Flags().BoolVar(&dead, "old-is-dead", false, "the other control plane was stopped and will not be started again")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		next := "Start its control plane"
		if s, err := backup.ReadState(data); err == nil && s != nil && s.Whole { // Promote says what is wrong
			a.Notef("the standby is %s; it lacks what the old control plane has acknowledged since", lagOf(s.Commit, a.Now()))
			next = "A running standby serves it now. Otherwise, and at each later start"
		}
		if !dead {
			return entropy.Errorf(entropy.CodeInvalid, "two control planes of one history would both give out its jobs").
				WithHint("stop the other one for good, then add --old-is-dead")
		}
		pos, err := fabric.Promote(ctx, data)
		if err != nil {
			return err
		}
		return a.One(promotion{pos.String()}, func() error {
			return a.Printf("The history goes on from %s. %s: entropy control --data %s\n", pos, next, data)
		})
	})
}
