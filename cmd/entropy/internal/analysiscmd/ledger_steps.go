package analysiscmd

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const ledgerStepsLong = `Show statistics for each entity and step: the number of events, how many of them have a
duration, the entropy of the durations in bits with its standard error, and the baseline.
The baseline (NORMAL) is the median of the hourly entropies ± 1.4826 times their median
absolute deviation. Entropy's own events are counted as job:*, action:* and so on. -o json
includes the histograms. Older events are not counted: by default, the embedded ledger keeps
the counts of 400 days, and ClickHouse those of 5 years.

The numbers come from ClickHouse if it is configured and reachable, and otherwise from the
embedded ledger. For the same period, both give the same results; see docs/analysis/ledger.md.`

// stepFlags registers the flags that filter steps. The returned function parses the time flags into f.
func stepFlags(c *cobra.Command, f *analysis.StepFilter) (read func() error) {
	s := c.Flags()
	s.StringVar(&f.Entity, "entity", "", "filter by entity, given as `KIND:ID`")
	s.StringVar(&f.Step, "step", "", "filter by `STEP`; for a transition, its second step")
	from := s.String("from", "", "only events with a timestamp at or after `TIME`, a whole hour such as 2026-01-31T16:00:00Z")
	to := s.String("to", "", "only events with a timestamp before `TIME`, a whole hour")
	s.IntVar(&f.Limit, "limit", 1000, "show at most `N` rows, up to 10000")
	return func() error { return cmp.Or(cli.ReadTime(*from, &f.From), cli.ReadTime(*to, &f.To)) }
}

func ledgerStepsCommand(a *cli.App) *cobra.Command {
	var f analysis.StepFilter
	c := &cobra.Command{Use: "steps", Short: "Show event counts and latency entropy for each step", Long: ledgerStepsLong, Args: cli.Argument(0, 0, ""),
		Example: "  entropy ledger steps --entity order:7\n  entropy ledger steps --from 2026-01-31T00:00:00Z -o json"}
	read := stepFlags(c, &f)
	c.Flags().IntVar(&f.Least, "least", 20, "include an hour in the baseline if it has at least `N` timed events")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		if err := read(); err != nil {
			return err
		}
		l, err := a.Connect()
		if err != nil {
			return err
		}
		all, err := l.Steps(ctx, f)
		if err != nil {
			return err
		}
		defer a.NoteLimit(len(all), cmp.Or(f.Limit, 1000), "raise --limit, or add a filter")
		return cli.List(a, all, stepsTable)
	})
}

func stepsTable(all []analysis.StepCounts) *cli.Table {
	t := new(cli.Table)
	t.Row("ENTITY", "STEP", "EVENTS", "TIMED", "BITS", "HOURS", "NORMAL")
	for i := range all {
		s := &all[i]
		bits, normal := "-", "-"
		if s.Timed > 0 {
			bits = fmt.Sprintf("%.2f ± %.2f", s.Entropy, math.Sqrt(s.Variance))
		}
		if s.Windows > 0 {
			normal = fmt.Sprintf("%.2f ± %.2f", s.Median, s.Scale)
		}
		t.Row(cli.Printable(s.Entity), cli.Printable(s.Step), strconv.FormatUint(s.N, 10), strconv.FormatUint(s.Timed, 10), bits, strconv.Itoa(s.Windows), normal)
	}
	return t
}

func ledgerTransitionsCommand(a *cli.App) *cobra.Command {
	var f analysis.StepFilter
	c := &cobra.Command{Use: "transitions", Short: "Count the transitions between steps", Args: cli.Argument(0, 0, ""),
		Long: "Count how often one step followed another within a case (correlation_id), by entity. " +
			"An\nevent that is older than the latest event of its case does not count as a transition.", Example: "  entropy ledger transitions --entity 'job:*'"}
	read := stepFlags(c, &f)
	return a.Command(c, func(ctx context.Context, _ []string) error {
		if err := read(); err != nil {
			return err
		}
		l, err := a.Connect()
		if err != nil {
			return err
		}
		all, err := l.Transitions(ctx, f)
		if err != nil {
			return err
		}
		defer a.NoteLimit(len(all), cmp.Or(f.Limit, 1000), "raise --limit, or add a filter")
		return cli.List(a, all, func(all []analysis.TransitionCount) *cli.Table {
			t := new(cli.Table)
			t.Row("ENTITY", "FROM", "TO", "COUNT")
			for _, x := range all {
				t.Row(cli.Printable(x.Entity), cli.Printable(x.From), cli.Printable(x.To), strconv.FormatUint(x.N, 10))
			}
			return t
		})
	})
}
