package analysiscmd

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

func ledgerImportsCommand(a *cli.App) *cobra.Command {
	return a.Group(&cobra.Command{Use: "imports", Short: "List and remove imports"}, importsListCommand(a), importsRemoveCommand(a))
}

func importsListCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "List the imports, newest first", Args: cli.Argument(0, 0, "")}
	return a.ClientCommand(c, func(ctx context.Context, in cli.Client, _ []string) error {
		all := []analysis.Import{}
		for before := int64(0); ; before = all[len(all)-1].ID {
			page, err := in.Imports(ctx, before)
			if err != nil {
				return err
			}
			if all = append(all, page...); len(page) < entropy.MaxIngest {
				return cli.List(a, all, importTable)
			}
		}
	})
}

func importTable(all []analysis.Import) *cli.Table {
	t := new(cli.Table)
	t.Row("ID", "FILE", "SOURCE", "EVENTS", "INVALID", "STATE", "STARTED", "BY")
	for i := range all {
		m, state := &all[i], "unfinished"
		if m.Finished {
			state = "finished"
		}
		t.Row(fmt.Sprint(m.ID), head(m.File, 60), cmp.Or(m.Source, "-"), fmt.Sprint(m.Events), fmt.Sprint(m.Invalid), state,
			cli.Stamp(&m.StartedAt), cmp.Or(m.By, "-"))
	}
	return t
}

const importsRemoveLong = `Remove an import: its events and dead letters, their statistics, and the baselines and
anomalies that came from them. Events that also arrived in another import, or over NATS
or HTTP, stay. Actions that were taken are not undone. See docs/analysis/ledger.md.`

func importsRemoveCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "rm ID", Short: "Remove an import and what was learned from it", Long: importsRemoveLong, Args: cli.Argument(1, 1, "an import ID")}
	return a.ClientCommand(c, func(ctx context.Context, in cli.Client, args []string) error {
		id, err := importID(args[0])
		if err != nil {
			return err
		}
		change, err := in.RemoveImport(ctx, id)
		if err != nil {
			return err
		}
		noteLaterEvents(a, change)
		return a.One(change, func() error { return a.Printf("removed import %d; %s\n", id, describeChange(change)) })
	})
}

func importID(s string) (int64, error) {
	id, err := strconv.ParseInt(s, 10, 64)
	if err != nil || id < 1 {
		return 0, cli.Usagef("invalid import ID %q", s).WithHint("list the imports with: entropy ledger imports ls")
	}
	return id, nil
}

func describeChange(c analysis.ImportChange) string {
	text := fmt.Sprintf("events removed: %d, findings withdrawn: %d", c.Removed, c.Findings)
	if c.Findings > 0 && c.Moved > 0 {
		text += " (those that still apply are found again)"
	}
	if c.Kept > 0 {
		text += fmt.Sprintf(", events kept because they also arrived in another way: %d", c.Kept)
	}
	return text
}

// noteLaterEvents prints what a change means for the events after it.
func noteLaterEvents(a *cli.App, c analysis.ImportChange) {
	if c.Backlog {
		a.Notef("some later events are not analyzed again, because they overlap this import, have expired, or arrived live or in an unfinished import; " +
			"anomalies and baselines may differ from those of imports in time order")
	} else if c.Moved > 0 {
		a.Notef("later events that are analyzed again: %d", c.Moved)
	}
}
