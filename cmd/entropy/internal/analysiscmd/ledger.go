package analysiscmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/actioncmd"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const ledgerLong = `Query the ledger, which stores external events in one envelope format, in order of
arrival. Records that could not be imported are kept as dead letters.
See docs/analysis/ledger.md.`

func ledgerCommand(a *cli.App) *cobra.Command {
	dead := a.Group(&cobra.Command{Use: "dead", Short: "Manage records that could not be imported"},
		deadListCommand(a), deadShowCommand(a), deadReplayCommand(a), deadDropCommand(a))
	return a.Group(&cobra.Command{Use: "ledger", Short: "Query imported events and their statistics", Long: ledgerLong},
		ledgerEventsCommand(a), ledgerShowCommand(a), ledgerOffsetCommand(a), ledgerStepsCommand(a), ledgerTransitionsCommand(a), ledgerImportsCommand(a), dead)
}

func ledgerEventsCommand(a *cli.App) *cobra.Command {
	var f entropy.LedgerFilter
	var from, to string
	c := &cobra.Command{Use: "events", Aliases: []string{"ls"}, Short: "List the events in the ledger", Args: cli.Argument(0, 0, ""),
		Example: "  entropy ledger events --entity order:7\n  entropy ledger events --type order.packed --from 2026-01-31T00:00:00Z -o jsonl"}
	c.Flags().Uint64Var(&f.After, "after", 0, "start after this `ROW`")
	c.Flags().StringVar(&f.Entity, "entity", "", "filter by entity, given as `KIND:ID`")
	c.Flags().StringVar(&f.CorrelationID, "correlation", "", "filter by correlation `ID`")
	c.Flags().StringSliceVar(&f.Types, "type", nil, "filter by `TYPE`, or by a prefix that ends in a dot (repeatable)")
	c.Flags().StringVar(&from, "from", "", "only events with a timestamp at or after `TIME` (RFC 3339)")
	c.Flags().StringVar(&to, "to", "", "only events with a timestamp before `TIME`")
	c.Flags().IntVar(&f.Limit, "limit", 100, "list at most `N` events, up to 1000")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		if err := cmp.Or(cli.ReadTime(from, &f.From), cli.ReadTime(to, &f.To)); err != nil {
			return err
		}
		in, err := a.Connect()
		if err != nil {
			return err
		}
		var page analysis.LedgerPage
		if err := a.ListByEntity(ctx, &f.Entity, func() (int, error) {
			page, err = in.Ledger(ctx, f)
			return len(page.Entries), err
		}); err != nil {
			return err
		}
		defer a.NoteLimit(len(page.Entries), cmp.Or(f.Limit, 100), fmt.Sprint("continue with --after ", page.Next))
		return cli.List(a, page.Entries, entryTable)
	})
}

func ledgerShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show ROW", Short: "Show one event in full", Args: cli.Argument(1, 1, "a row number")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		const hint = "list the events and their row numbers with: entropy ledger ls"
		row, err := strconv.ParseUint(args[0], 10, 63)
		if err != nil || row == 0 {
			return cli.Usagef("invalid row number %q", args[0]).WithHint(hint)
		}
		in, err := a.Connect()
		if err != nil {
			return err
		}
		page, err := in.Ledger(ctx, entropy.LedgerFilter{After: row - 1, Limit: 1})
		if err != nil {
			return err
		}
		if len(page.Entries) == 0 || page.Entries[0].Row != row {
			return entropy.Errorf(entropy.CodeNotFound, "row %d not found in the ledger", row).WithHint(hint)
		}
		e := page.Entries[0]
		return a.Details(e, "Row", strconv.FormatUint(e.Row, 10), "Received", cli.Stamp(&e.ReceivedAt), "Origin", e.Origin, "Event", string(e.Event))
	})
}

func entryTable(entries []analysis.LedgerEntry) *cli.Table {
	t := new(cli.Table)
	t.Row("ROW", "TIME", "TYPE", "ENTITY", "ORIGIN", "ATTRS")
	for i := range entries {
		var e entropy.Event
		if json.Unmarshal(entries[i].Event, &e) != nil {
			e.Type = "?" // -o json shows the raw event
		}
		t.Row(strconv.FormatUint(entries[i].Row, 10), e.TS.Format(time.RFC3339), e.Type, e.EntityID, entries[i].Origin, head(string(e.Attrs), 60))
	}
	return t
}

// head returns at most n bytes of s, with an ellipsis when there was more.
func head(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return human.Cut(s, n) + "…"
}

func deadListCommand(a *cli.App) *cobra.Command {
	var after int64
	limit := 100
	c := &cobra.Command{Use: "ls", Short: "List dead letters, oldest first", Args: cli.Argument(0, 0, "")}
	c.Flags().Int64Var(&after, "after", 0, "start after this `ID`")
	c.Flags().IntVar(&limit, "limit", limit, "list at most `N` dead letters, up to 1000")
	return a.ClientCommand(c, func(ctx context.Context, in cli.Client, _ []string) error {
		letters, err := in.DeadItems(ctx, after, limit)
		if err != nil {
			return err
		}
		if service, err := a.Connect(); err == nil {
			actioncmd.NoteElsewhere(ctx, a, service, func(s *entropy.Status) (int64, string) {
				return s.DeadLetters, "from actions; list them with: entropy dlq ls"
			})
		}
		if n := len(letters); n > 0 {
			defer a.NoteLimit(n, cmp.Or(limit, 100), fmt.Sprint("continue with --after ", letters[n-1].ID))
		}
		return cli.List(a, letters, func(all []analysis.DeadItem) *cli.Table {
			t := new(cli.Table)
			t.Row("ID", "RECEIVED", "COUNT", "ORIGIN", "REASON", "RAW")
			for _, d := range all {
				t.Row(strconv.FormatInt(d.ID, 10), d.ReceivedAt.Format(time.RFC3339), strconv.FormatInt(d.Times, 10), d.Origin, head(d.Reason, 80), head(d.Raw, 60))
			}
			return t
		})
	})
}

// letterID parses a dead letter ID.
func letterID(s string) (int64, error) {
	id, err := strconv.ParseInt(s, 10, 64)
	if err != nil || id < 1 {
		return 0, cli.Usagef("invalid dead letter ID %q", s).WithHint("list the dead letters with: entropy ledger dead ls")
	}
	return id, nil
}

func deadShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show ID", Short: "Print a dead letter as it was received", Args: cli.Argument(1, 1, "a dead letter ID")}
	return a.Command(c, func(ctx context.Context, args []string) error {
		id, err := letterID(args[0])
		if err != nil {
			return err
		}
		in, err := a.Connect()
		if err != nil {
			return err
		}
		letters, err := in.DeadItems(ctx, id-1, 1)
		if err == nil && (len(letters) == 0 || letters[0].ID != id) {
			err = entropy.Errorf(entropy.CodeNotFound, "dead letter %d not found", id).WithHint("list the dead letters with: entropy ledger dead ls")
		}
		if err != nil {
			return err
		}
		return a.One(letters[0], func() error { return a.Printf("%s\n", cli.PrintableLines(letters[0].Raw)) })
	})
}

func deadReplayCommand(a *cli.App) *cobra.Command {
	var all bool
	c := &cobra.Command{Use: "replay ID… | --all", Short: "Import dead letters again with the current rules", Args: cli.Argument(0, 1000, "ID")}
	c.Flags().BoolVar(&all, "all", false, "select all dead letters")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if all == (len(args) > 0) {
			return cli.Usagef("pass either dead letter IDs or --all")
		}
		in, err := a.Connect()
		if err != nil {
			return err
		}
		total := new(importCounts)
		replay := func(id int64) error {
			r, err := in.ReplayDeadItem(ctx, id)
			if err == nil {
				total.add([]analysis.IngestResult{r}, func(int) string { return "" })
			}
			return err
		}
		if err := eachLetter(ctx, in, args, all, replay); err != nil {
			return err
		}
		return a.One(total, func() error { return a.Printf("%s\n", total) })
	})
}

// eachLetter calls f with each ID in args or, if the "all" argument is set, with the ID of every dead letter.
func eachLetter(ctx context.Context, in entropy.IngestService, args []string, all bool, f func(id int64) error) error {
	for _, s := range args {
		id, err := letterID(s)
		if err != nil {
			return err
		}
		if err := f(id); err != nil {
			return err
		}
	}
	for after := int64(0); all; {
		letters, err := in.DeadItems(ctx, after, entropy.MaxIngest)
		if err != nil || len(letters) == 0 {
			return err
		}
		for _, d := range letters {
			if err := f(d.ID); err != nil {
				return err
			}
			after = d.ID
		}
	}
	return nil
}

func deadDropCommand(a *cli.App) *cobra.Command {
	var all bool
	c := &cobra.Command{Use: "drop ID… | --all", Aliases: []string{"rm"}, Short: "Discard dead letters", Args: cli.Argument(0, 1000, "ID")}
	c.Flags().BoolVar(&all, "all", false, "select all dead letters")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if all == (len(args) > 0) {
			return cli.Usagef("pass either dead letter IDs or --all")
		}
		in, err := a.Connect()
		if err != nil {
			return err
		}
		return eachLetter(ctx, in, args, all, func(id int64) error { return in.DropDeadItem(ctx, id) })
	})
}
