package actioncmd

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const dlqLong = `Manage the dead-letter queue, which holds actions that failed permanently and messages
that could not be parsed. Nothing in it is retried automatically. replay requests the
action again, with a new ID and the old action as its cause. drop discards it.

If an executor reported success after the action had failed, ls and show say so, and replay
refuses to repeat the work unless you add --force.`

func dlqCommand(a *cli.App) *cobra.Command {
	return a.Group(&cobra.Command{Use: "dlq", Short: "Manage the dead-letter queue of failed actions", Long: dlqLong},
		dlqListCommand(a), dlqShowCommand(a), dlqReplayCommand(a), dlqDropCommand(a))
}

func dlqListCommand(a *cli.App) *cobra.Command {
	var f entropy.DeadLetterFilter
	c := &cobra.Command{Use: "ls", Short: "List dead letters", Args: cli.Argument(0, 0, "")}
	s := c.Flags()
	s.BoolVar(&f.All, "all", false, "include dead letters that were replayed or dropped")
	s.StringVar(&f.Command, "command", "", "filter by `COMMAND`")
	s.IntVar(&f.Limit, "limit", 100, "list at most `N` dead letters, up to 1000")
	s.StringVar(&f.Cursor, "cursor", "", "continue from the `CURSOR` that the previous page printed")
	return a.ClientCommand(c, func(ctx context.Context, service cli.Client, _ []string) error {
		page, err := service.DeadLetters(ctx, f)
		if err != nil {
			return err
		}
		if page.Next != "" {
			a.Notef("for the next page, add --cursor %s", cli.Printable(page.Next))
		}
		NoteElsewhere(ctx, a, service, func(s *entropy.Status) (int64, string) {
			return s.DeadItems, "from imported events; list them with: entropy ledger dead ls"
		})
		now := a.Now()
		return cli.List(a, page.Letters, func(all []*entropy.DeadLetter) *cli.Table {
			t := new(cli.Table)
			t.Row("ID", "COMMAND", "ENTITY", "REASON", "STATE", "AGE", "MESSAGE")
			for _, d := range all {
				t.Row(d.ID, cli.Dash(d.Command+d.Subject), cli.Dash(d.Target), d.Reason, string(d.State),
					cli.Age(&d.At, now), cli.Shorten(cli.Printable(cli.Dash(d.Message)), 80))
			}
			return t
		})
	})
}

// NoteElsewhere prints a note if the other dead-letter queue is not empty: there is one for actions and one for
// imported events. The look callback returns the other queue's length and a hint on how to list it.
func NoteElsewhere(ctx context.Context, a *cli.App, service cli.Client, look func(*entropy.Status) (n int64, where string)) {
	s, err := service.Status(ctx)
	if err != nil {
		return // the note is optional
	}
	if n, where := look(&s); n > 0 {
		a.Notef("other dead letters: %d %s", n, where)
	}
}

func dlqShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show ID", Short: "Show a dead letter and its message", Args: cli.Argument(1, 1, "a dead letter ID")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		if err := core.ValidateID("dead letter", args[0]); err != nil {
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
	var force bool
	c := dlqVerbCommand(a, "replay ID…", "Request failed actions again and print the new IDs", &bulkOperation{verb: "replay",
		do: func(ctx context.Context, service cli.Client, id string, op entropy.Operation) (err error) {
			replay := service.ReplayDeadLetter
			if force {
				replay = service.ForceReplay
			}
			result, err = replay(ctx, id, op)
			return err
		}, show: func() error {
			return a.One(result, func() error { return a.Printf("%s\n", result.Action.ID) })
		}})
	c.Flags().BoolVar(&force, "force", false, "also replay actions whose executor reported success after they had failed")
	return c
}

func dlqDropCommand(a *cli.App) *cobra.Command {
	var d *entropy.DeadLetter
	c := dlqVerbCommand(a, "drop ID…", "Discard dead letters", &bulkOperation{verb: "drop",
		do: func(ctx context.Context, service cli.Client, id string, op entropy.Operation) (err error) {
			d, err = service.DropDeadLetter(ctx, id, op)
			return err
		}, show: func() error {
			return a.One(d, func() error { return a.Printf("%s  %s\n", d.ID, d.State) })
		}})
	c.Aliases = []string{"rm"}
	return c
}

// dlqVerbCommand returns a command that applies s once to each selected dead letter.
func dlqVerbCommand(a *cli.App, use, short string, s *bulkOperation) *cobra.Command {
	var f entropy.DeadLetterFilter
	var all bool
	s.what = "dead letter"
	s.given = func() bool { return all || f.Command != "" }
	s.page = func(ctx context.Context, service cli.Client, cursor string) (ids []string, next string, err error) {
		f.Cursor, f.Limit = cursor, entropy.MaxBatch
		page, err := service.DeadLetters(ctx, f)
		for _, d := range page.Letters {
			ids = append(ids, d.ID)
		}
		return ids, page.Next, err
	}
	c := &cobra.Command{Use: use, Short: short}
	c.Flags().BoolVar(&all, "all", false, "select all open dead letters")
	c.Flags().StringVar(&f.Command, "command", "", "select all open dead letters of `COMMAND`")
	return selectedCommand(a, c, s)
}
