package jobcmd

import (
	"context"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/sweep"
)

const outputCSV = "csv"

// tableFlags are the flags that make entropy jobs print the table of an array.
type tableFlags struct {
	table        bool
	sort, format string
}

func (t *tableFlags) register(c *cobra.Command) {
	s := c.Flags()
	s.BoolVar(&t.table, "table", false, "with --array, print each member's parameters, last line of output and the numbers in it")
	s.StringVar(&t.sort, "sort", "", "sort that table by `COLUMN`, or by -COLUMN for the highest first; implies --table")
	s.StringVarP(&t.format, "output", "o", cli.OutputText, "output `FORMAT`: text, json, jsonl, or csv, which implies --table")
	formats := cobra.FixedCompletions(append(slices.Clip(cli.Outputs), outputCSV), cobra.ShellCompDirectiveNoFileComp)
	_ = c.RegisterFlagCompletionFunc("output", formats) // fails only if one is already registered
}

// resolve passes the output format on to the App, and reports whether the flags ask for the table.
func (t *tableFlags) resolve(a *cli.App) (bool, error) {
	if t.format == outputCSV {
		return true, nil
	}
	if a.Global.Output = t.format; !slices.Contains(cli.Outputs, t.format) {
		return false, cli.Usagef("unknown output format %q", t.format).WithHint("use --output text, json, jsonl or csv")
	}
	return t.table || t.sort != "", nil
}

// checkForTable refuses the flags that do not apply to the table of an array.
func (f *jobsFlags) checkForTable(a *cli.App) error {
	if f.array == "" {
		return cli.Usagef("--table, --sort and --output csv require --array")
	}
	for _, name := range []string{"state", "queue", "tenant", "user", "since", "name", "search", "here", "parent", "tree", "label", "cursor", "quiet"} {
		if f.given.Changed(name) {
			return cli.Usagef("--%s cannot be combined with --table, --sort or --output csv", name)
		}
	}
	return f.parse(a)
}

// printTable prints the table of an array. Without --limit it has every member.
func printTable(ctx context.Context, a *cli.App, f jobsFlags, t tableFlags) error {
	if err := f.checkForTable(a); err != nil {
		return err
	}
	client, err := a.Connect()
	if err != nil {
		return err
	}
	id, err := a.ResolveJob(ctx, client, f.array)
	if err != nil {
		return err
	}
	q, whole := service.TableQuery{Sort: t.sort, Limit: f.filter.Limit}, !f.given.Changed("limit")
	if whole {
		q.Limit = jobs.MaxArray
	}
	table, err := readTable(ctx, client, id, q, whole)
	if err != nil {
		return err
	}
	if err := writeTable(a, &table, t.format); err != nil {
		return err
	}
	if table.Hidden {
		a.Notef("parameters that another user set are hidden")
	}
	if n := table.Members - len(table.Rows); whole && n > 0 {
		a.Notef("warning: %d of %d members have not been created, and have no row", n, table.Members)
	}
	return nil
}

// readTable reads the first page of a table, or all pages.
func readTable(ctx context.Context, client cli.Client, id entropy.JobID, q service.TableQuery, whole bool) (service.ArrayTable, error) {
	table, err := client.ArrayTable(ctx, id, q)
	union := func(names, more []string) []string {
		return append(names, slices.DeleteFunc(more, func(name string) bool { return slices.Contains(names, name) })...)
	}
	for err == nil && whole && table.Next != "" {
		var page service.ArrayTable
		q.Cursor = table.Next
		page, err = client.ArrayTable(ctx, id, q)
		table.Parameters, table.Numbers = union(table.Parameters, page.Parameters), union(table.Numbers, page.Numbers)
		table.Rows, table.Next, table.Hidden = append(table.Rows, page.Rows...), page.Next, table.Hidden || page.Hidden
	}
	return table, err
}

func writeTable(a *cli.App, table *service.ArrayTable, format string) error {
	switch {
	case format == outputCSV && cli.IsTerminal(a.Stdout):
		return sweep.WriteCSV(cli.Tame(a.Stdout), table)
	case format == outputCSV:
		return sweep.WriteCSV(a.Stdout, table)
	}
	return cli.List(a, table.Rows, func(rows []service.TableRow) *cli.Table {
		t, values := new(cli.Table), slices.Concat(table.Parameters, table.Numbers)
		t.Row(slices.Concat([]string{"MEMBER"}, values, []string{"STATE", "DURATION", "LAST LINE"})...)
		for i := range rows {
			t.Row(tableCells(&rows[i], values)...)
		}
		return t
	})
}

func tableCells(r *service.TableRow, values []string) []string {
	cells, state, took := []string{strconv.Itoa(r.Member)}, string(r.State), "-"
	for _, name := range values {
		cells = append(cells, cli.Shorten(cli.Dash(r.Values[name]), 64))
	}
	if r.Held {
		state += ",held"
	}
	if r.Duration != nil {
		took = cli.Span(r.Duration.D())
	}
	return append(cells, state, took, cli.Shorten(cli.Dash(sweep.LastLine(r)), 60))
}
