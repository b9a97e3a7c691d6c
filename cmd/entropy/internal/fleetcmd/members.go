package fleetcmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/authcmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

func membersCommand(a *cli.App) *cobra.Command {
	c := listMembers(a, &cobra.Command{Use: "members"})
	c.AddCommand(listMembers(a, lsCommand("")), authcmd.RotateKeyCommand(a))
	return c
}

// listMembers configures c to list the gossip members. It serves both "members" and "members ls".
func listMembers(a *cli.App, c *cobra.Command) *cobra.Command {
	c.Short, c.Args = "List the cluster's nodes as seen by gossip", cli.Argument(0, 0, "")
	return a.ClientCommand(c, func(ctx context.Context, service cli.Client, _ []string) error {
		known, err := service.Members(ctx)
		if err != nil {
			return err
		}
		now := a.Now()
		return cli.List(a, known.Members, func(ms []auth.Member) *cli.Table { return memberTable(ms, now) })
	})
}

func memberTable(members []auth.Member, now time.Time) *cli.Table {
	t := new(cli.Table)
	t.Row("NAME", "ROLE", "STATE", "ADDRESS", "RTT", "SINCE", "VERSION")
	for i := range members {
		m := &members[i]
		rtt := "-"
		switch {
		case m.Self:
			rtt = "self"
		case m.RTT > 0:
			rtt = m.RTT.D().Round(10 * time.Microsecond).String()
		}
		t.Row(cli.Printable(cli.Dash(m.Name)), cli.Printable(m.Role), string(m.State),
			m.Address, rtt, cli.Age(&m.Since, now)+" ago", cli.Printable(cli.Dash(m.Version)))
	}
	return t
}
