package actioncmd

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const actionsStatsLong = `Show statistics of actions by command and tenant: the number of requests, their outcomes,
the mean time until an executor accepted one (MTTA), the mean time from the anomaly that
caused an action to its success (MTTR) and to the anomaly's end (RECOVERY), and the errors
by kind, most frequent first. Dry runs are not counted.

The numbers come from ClickHouse if it is configured and reachable, and otherwise from the
embedded ledger. Both give the same results; see docs/analysis/ledger.md.`

func actionsStatsCommand(a *cli.App) *cobra.Command {
	var f analysis.ActionStatsFilter
	var from, to string
	c := &cobra.Command{Use: "stats", Short: "Show success rates, response times and errors of actions", Long: actionsStatsLong, Args: cli.Argument(0, 0, ""),
		Example: "  entropy actions stats\n  entropy actions stats --command restart_job --from 2026-01-01T00:00:00Z -o json"}
	s := c.Flags()
	s.StringVar(&f.Command, "command", "", "filter by `COMMAND`")
	s.StringVar(&f.Tenant, "tenant", "", "filter by `TENANT`")
	s.StringVar(&from, "from", "", "only actions requested at or after `TIME` (RFC 3339)")
	s.StringVar(&to, "to", "", "only actions requested before `TIME`")
	s.IntVar(&f.Limit, "limit", 1000, "show at most `N` rows, up to 10000")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		if err := cmp.Or(cli.ReadTime(from, &f.From), cli.ReadTime(to, &f.To)); err != nil {
			return err
		}
		l, err := a.Connect()
		if err != nil {
			return err
		}
		all, err := l.ActionStats(ctx, f)
		if err != nil {
			return err
		}
		defer a.NoteLimit(len(all), cmp.Or(f.Limit, 1000), "raise --limit, or add a filter")
		return cli.List(a, all, actionStatsTable)
	})
}

func actionStatsTable(all []analysis.ActionStats) *cli.Table {
	t := new(cli.Table)
	t.Row("COMMAND", "TENANT", "REQUESTED", "OPEN", "OK", "FAILED", "CANCELED", "SUCCESS", "RETRIES", "MTTA", "MTTR", "RECOVERY", "ERRORS")
	n := func(n uint64) string { return strconv.FormatUint(n, 10) }
	for i := range all {
		s := &all[i]
		var errs []string
		for _, e := range s.Errors {
			errs = append(errs, fmt.Sprintf("%s %d", e.Kind, e.N))
		}
		success := "-"
		if s.SuccessRate != nil {
			success = fmt.Sprintf("%.1f%%", 100**s.SuccessRate)
		}
		t.Row(cli.Printable(s.Command), cli.Dash(cli.Printable(s.Tenant)), n(s.Requested),
			n(s.Open), n(s.Succeeded), n(s.Failed), n(s.Canceled), success, n(s.Retries),
			meanTime(s.MTTA), meanTime(s.MTTR), meanTime(s.Recovery), cli.Shorten(cli.Printable(cli.Dash(strings.Join(errs, ", "))), 60))
	}
	return t
}

// meanTime formats a number of seconds with three or four significant digits.
func meanTime(s *float64) string {
	if s == nil {
		return "-"
	}
	d := time.Duration(*s * float64(time.Second))
	switch {
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	case d < time.Minute:
		return d.Round(10 * time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}
