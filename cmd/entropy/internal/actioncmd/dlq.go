package actioncmd

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const dlqLong = `Dead letters are actions that failed for good, and messages that could not be
understood. Nothing is done about them by itself: replay asks for the action again,
under a new ID and with the old one as its cause; drop forgets it.`

func dlqCommand(a *cli.App) *cobra.Command {
	return a.Group(&cobra.Command{Use: "dlq", Short: "See, replay and drop dead letters", Long: dlqLong},
		dlqListCommand(a), dlqShowCommand(a), dlqReplayCommand(a), dlqDropCommand(a))
}

func dlqListCommand(a *cli.App) *cobra.Command {
	var f entropy.DeadLetterFilter
	c := &cobra.Command{Use: "ls", Short: "List dead letters", Args: cli.Argument(0, 0, "")}
	s := c.Flags()
	s.BoolVar(&f.All, "all", false, "those too that were replayed or dropped")
	s.StringVar(&f.Command, "command", "", "only those of this `COMMAND`")
	s.IntVar(&f.Limit, "limit", 100, "at most this many, up to 1000")
	s.StringVar(&f.Cursor, "cursor", "", "go on after the page that ended with this `CURSOR`")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		service, err := a.Connect()
		if err != nil {
			return err
		}
		page, err := service.DeadLetters(ctx, f)
		if err != nil {
			return err
		}
		if page.Next != "" {
			a.Notef("there are more: --cursor %s", cli.Printable(page.Next))
		}
		NoteElsewhere(ctx, a, service, func(s *entropy.Status) (int64, string) {
			return s.DeadItems, "from outside, for the ledger: entropy ledger dead ls"
		})
		now := a.Now()
		return cli.List(a, page.Letters, func(all []*entropy.DeadLetter) *cli.Table {
			t := new(cli.Table)
			t.Row("ID", "COMMAND", "ENTITY", "REASON", "STATE", "AGE", "MESSAGE")
			for _, d := range all {
				t.Row(d.ID, cli.Dash(d.Command+d.Subject), cli.Dash(d.Target), d.Reason, string(d.State), cli.Age(&d.At, now), cli.Shorten(cli.Printable(cli.Dash(d.Message)), 80))
			}
			return t
		})
	})
}

// NoteElsewhere says how many dead letters of another kind there are, and where.
func NoteElsewhere(ctx context.Context, a *cli.App, service entropy.Service, look func(*entropy.Status) (n int64, where string)) {
	s, err := service.Status(ctx)
	if err != nil {
		return // it is by the way
	}
	if n, where := look(&s); n > 0 {
		a.Notef("elsewhere: %d %s", n, where)
	}
}

func dlqShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show ID", Short: "Show one dead letter, with its message", Args: cli.Argument(1, 1, "a dead letter's ID")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := entropy.ValidateID("dead letter", args[0]); err != nil {
			return err
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		d, err := service.DeadLetter(ctx, args[0])
		if err != nil {
			return err
		}
		return a.One(d, func() error { return deadLetterTable(d).Write(a.Stdout) })
	})
}

func deadLetterTable(d *entropy.DeadLetter) *cli.Table {
	t := new(cli.Table)
	t.Row("ID", d.ID)
	t.Row("State", string(d.State))
	t.Row("Reason", d.Reason)
	t.Row("Message", cli.Dash(d.Message))
	t.Row("At", cli.Stamp(&d.At))
	if d.Action != "" {
		t.Row("Command", d.Command)
		t.Row("Entity", cli.Dash(d.Target))
		t.Row("Tenant", cli.Dash(d.Tenant))
		t.Row("More", "entropy actions show "+string(d.Action))
	} else {
		t.Row("Subject", d.Subject)
		t.Row("Size", strconv.Itoa(d.Size)+" bytes")
		t.Row("Content", string(d.Raw))
	}
	if d.ClosedAt != nil {
		t.Row("Closed", cli.Stamp(d.ClosedAt)+" by "+cli.Dash(d.Principal))
	}
	if d.Replay != "" {
		t.Row("Replay", string(d.Replay))
	}
	return t
}

func dlqReplayCommand(a *cli.App) *cobra.Command {
	var result entropy.ActionResult
	return dlqVerbCommand(a, "replay ID…", "Ask for actions again, and print the IDs of the new ones", &selected{verb: "replay",
		do: func(ctx context.Context, service entropy.Service, id string, op entropy.Operation) (err error) {
			result, err = service.ReplayDeadLetter(ctx, id, op)
			return err
		}, show: func() error {
			return a.One(result, func() error { return a.Printf("%s\n", result.Action.ID) })
		}})
}

func dlqDropCommand(a *cli.App) *cobra.Command {
	var d *entropy.DeadLetter
	c := dlqVerbCommand(a, "drop ID…", "Forget dead letters", &selected{verb: "drop",
		do: func(ctx context.Context, service entropy.Service, id string, op entropy.Operation) (err error) {
			d, err = service.DropDeadLetter(ctx, id, op)
			return err
		}, show: func() error {
			return a.One(d, func() error { return a.Printf("%s  %s\n", d.ID, d.State) })
		}})
	c.Aliases = []string{"rm"}
	return c
}

// dlqVerbCommand makes a command that does something about dead letters, once each.
func dlqVerbCommand(a *cli.App, use, short string, s *selected) *cobra.Command {
	var f entropy.DeadLetterFilter
	var all bool
	s.what = "dead letter"
	s.given = func() bool { return all || f.Command != "" }
	s.page = func(ctx context.Context, service entropy.Service, cursor string) (ids []string, next string, err error) {
		f.Cursor, f.Limit = cursor, entropy.MaxBatch
		page, err := service.DeadLetters(ctx, f)
		for _, d := range page.Letters {
			ids = append(ids, d.ID)
		}
		return ids, page.Next, err
	}
	c := &cobra.Command{Use: use, Short: short}
	c.Flags().BoolVar(&all, "all", false, "all that nothing was done about yet")
	c.Flags().StringVar(&f.Command, "command", "", "all of this `COMMAND` that nothing was done about yet")
	return selectedCommand(a, c, s)
}
