package analysiscmd

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/detect"
	"github.com/entropy-fabric/entropy/actors/analyzer/paths"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/analysis/openrows"
)

const variantsLong = `Show how long cases take, between which steps they spend their time, and their variants
(the distinct sequences of steps) with the share of each.

With a control plane, pass an entity kind or a single entity; the last 1,024 finished cases
of that kind are used. With --events, all cases in the file are used, including unfinished ones.`

func surpriseVariantsCommand(a *cli.App) *cobra.Command {
	var most int
	c := &cobra.Command{Use: "variants [KIND]", Short: "Show the durations, bottlenecks and variants of cases",
		Long: variantsLong, Args: cli.Argument(0, 1, "a kind of entities, or one of them"),
		Example: "  entropy surprise variants order\n  entropy surprise variants jobs:build\n  entropy surprise variants --events orders.csv"}
	var offline offlineFlags
	offline.register(c.Flags())
	c.Flags().IntVar(&most, "limit", analysis.DefaultVariants, "show the `N` most frequent variants")
	return a.Command(c, func(ctx context.Context, args []string) error {
		if most < 1 || most > analysis.MaxVariants {
			return cli.Usagef("--limit must be from 1 to %d, not %d", analysis.MaxVariants, most)
		}
		x, err := casesOf(ctx, a, &offline, strings.TrimSuffix(strings.Join(args, ""), ":"), most)
		if err != nil {
			return err
		}
		return a.One(x, func() error { return drawCases(a, &x) })
	})
}

// casesOf returns a summary of an entity's cases, from the control plane or from local files.
func casesOf(ctx context.Context, a *cli.App, offline *offlineFlags, entity string, most int) (x analysis.EntropyCases, err error) {
	if len(offline.files) > 0 {
		return fileCases(ctx, a, offline, entity, most)
	}
	if entity == "" {
		return x, cli.Usagef("an entity kind or --events is required").WithHint("for example: entropy surprise variants order")
	}
	service, err := a.Connect()
	if err != nil {
		return x, err
	}
	return service.EntropyCases(ctx, entity, most)
}

// fileCases summarizes the cases in local files, filtered by entity if it is not empty.
func fileCases(ctx context.Context, a *cli.App, offline *offlineFlags, entity string, most int) (analysis.EntropyCases, error) {
	type step struct {
		at   time.Time
		name string
	}
	index, ids, steps := map[string]int{}, []string{}, [][]step{}
	if err := offline.eachEvent(ctx, a, offline.files, decoded(func(e *entropy.Event) {
		kind, _ := entropy.SplitEntity(e.EntityID)
		if e.CorrelationID == "" || e.Type == openrows.Type || entity != "" && entity != kind && entity != e.EntityID {
			return
		}
		i, ok := index[e.CorrelationID]
		if !ok {
			i = len(ids)
			index[e.CorrelationID], ids, steps = i, append(ids, e.CorrelationID), append(steps, nil)
		}
		steps[i] = append(steps[i], step{e.TS, e.Step()})
	})); err != nil {
		return analysis.EntropyCases{}, err
	}
	if len(ids) == 0 {
		return analysis.EntropyCases{}, cli.Usagef("the file contains no matching cases").
			WithHint("a case is a set of events with the same correlation_id; map that field with --normalize")
	}
	cases := make([]paths.Case, len(ids))
	for i, all := range steps {
		cases[i].ID = ids[i]
		for _, s := range all {
			cases[i].Steps, cases[i].Since = append(cases[i].Steps, s.name), append(cases[i].Since, s.at.Sub(all[0].at))
		}
	}
	return paths.Summarize(entity, cases, most), nil
}

// drawCases prints the durations of cases, the time spent between steps, and the most common step sequences.
func drawCases(a *cli.App, x *analysis.EntropyCases) error {
	words := func(ms int64) string { return detect.Words(time.Duration(ms) * time.Millisecond) }
	if err := a.Printf("%d cases: median duration %s, p90 %s\n\n", x.Cases, words(x.P50), words(x.P90)); err != nil {
		return err
	}
	waits := new(cli.Table)
	waits.Row("SHARE OF TIME", "", "BETWEEN", "COUNT", "MEDIAN", "P90")
	for _, w := range x.Waits {
		if w.Share < 0.005 {
			break
		}
		waits.Row(cli.Decimal(100*w.Share, 1)+" %", cli.Bar(w.Share, 1, 20),
			cli.Shorten(cli.Printable(w.After+" → "+w.Then), 60), strconv.Itoa(w.Times), words(w.P50), words(w.P90))
	}
	if err := waits.Write(a.Stdout); err != nil {
		return err
	}
	t := new(cli.Table)
	t.Row("SHARE", "CASES", "MEDIAN", "P90", "LONGEST WAIT", "STEPS")
	for i := range x.Variants {
		v := &x.Variants[i]
		longest := "-"
		if v.Waits != "" {
			longest = cli.Shorten(cli.Printable(v.Waits), 40) + " (" + words(v.Waiting) + ")"
		}
		t.Row(cli.Decimal(100*v.Share, 1)+" %", strconv.Itoa(v.Cases), words(v.P50),
			words(v.P90), longest, cli.Shorten(cli.Printable(strings.Join(v.Steps, " → ")), 100))
	}
	if err := a.Printf("\n"); err != nil {
		return err
	}
	return t.Write(a.Stdout)
}
