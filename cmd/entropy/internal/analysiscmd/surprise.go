package analysiscmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

const surpriseLong = `List detected anomalies, most surprising first: a step that became slower or more erratic,
a change in the order of steps, a higher failure rate, or a late or missing event. All are
measured in bits of surprise: 10 bits is a chance of one in a thousand, and 20 bits one in
a million.

The analyzer learns the baseline automatically from the ledger, which contains imported
events (entropy import) and the cluster's own. See docs/analysis/anomaly-detection.md.`

func surpriseCommand(a *cli.App) *cobra.Command {
	c := surpriseListCommand(a)
	c.Use, c.Long = "surprise", surpriseLong
	c.Example = "  entropy surprise --open\n  entropy surprise --entity supplier: --since 24h\n  entropy surprise show supplier:3 process"
	c.AddCommand(surpriseListCommand(a), surpriseShowCommand(a), surpriseAdoptCommand(a), surpriseMuteCommand(a), surpriseMutesCommand(a),
		surpriseVariantsCommand(a), surpriseUnmuteCommand(a), surprisePhiCommand(a), surpriseEffectCommand(a), surprisePredictCommand(a))
	return c
}

func surpriseListCommand(a *cli.App) *cobra.Command {
	var f entropy.DeviationFilter
	var since string
	var single, each bool
	c := &cobra.Command{Use: "ls", Short: "List detected anomalies", Args: cli.Argument(0, 0, "")}
	c.Flags().StringVar(&f.Entity, "entity", "", "filter by entity, given as `KIND:ID`, or KIND: for a whole kind")
	c.Flags().StringVar(&f.Step, "step", "", "filter by `STEP`")
	c.Flags().StringVar(&f.Channel, "channel", "",
		"filter by `CHANNEL`: location, shape, spread, tail, run, transition, unseen, sequence, value, outcome, schedule, stalled, skipped, absent, "+
			"late, missing, failing, slow, fast or stuck")
	c.Flags().StringVar(&since, "since", "", "only anomalies detected since `TIME`: RFC 3339, or a duration ago such as 24h")
	c.Flags().BoolVar(&f.Open, "open", false, "only anomalies that have not ended")
	c.Flags().BoolVar(&f.Sensitive, "sensitive", false,
		"include rare findings that are seldom faults: paths that fewer than 1 in 32 cases take, and outliers that occur every few days")
	c.Flags().BoolVar(&single, "all", false, "include muted anomalies, and single late or missing events that arrived in the end (1 in 1,000 is late by chance)")
	c.Flags().BoolVar(&each, "each", false, "do not group anomalies that seem to share a cause; -o json never groups them")
	c.Flags().BoolVar(&f.Recent, "recent", false, "sort by time, newest first")
	c.Flags().IntVar(&f.Limit, "limit", 20, "list at most `N` anomalies, up to 1000")
	var offline offlineFlags
	offline.register(c.Flags())
	return a.Command(c, func(ctx context.Context, _ []string) error {
		var err error
		f.Bounded = !single
		if f.Since, err = pastTime(since, a.Now()); err != nil {
			return err
		}
		if f.Limit < 1 || f.Limit > 1000 {
			return cli.Usagef("--limit must be from 1 to 1000, not %d", f.Limit).WithHint("use --limit 1000 for the longest list")
		}
		service, err := offline.service(ctx, a)
		if err != nil {
			return err
		}
		most := f.Limit
		if each = each || a.Global.Output != cli.OutputText; !each {
			f.Limit = 1000
		}
		all, err := service.Deviations(ctx, f)
		if err != nil {
			return err
		}
		defer a.NoteLimit(len(all), f.Limit, "raise --limit, or add a filter")
		if err := offline.inconclusiveError(); err != nil && len(all) == 0 {
			return err
		}
		if a.Global.Output != cli.OutputText {
			return cli.List(a, all, func([]entropy.Deviation) *cli.Table { return new(cli.Table) })
		}
		noteSilence(ctx, a, service)
		if len(all) == 0 {
			noteUnknownEntity(ctx, a, service, f.Entity)
			return printNoAnomalies(ctx, a, service)
		}
		return drawFound(a, all, most, each)
	})
}

// drawFound prints anomalies, up to the given limit. It groups those with a common cause, unless the "each" argument is true.
func drawFound(a *cli.App, all []entropy.Deviation, most int, each bool) error {
	var groups []analysis.DeviationGroup
	if each {
		for _, d := range all {
			groups = append(groups, analysis.DeviationGroup{Deviation: d, Count: 1})
		}
	} else {
		groups = analysis.GroupDeviations(all)
	}
	if n := len(groups) - most; n > 0 {
		a.Notef("%d more not shown; raise --limit to see them", n)
		groups = groups[:most]
	}
	if n := terminalColumns(a); n > 0 && n < tableWidth {
		return drawDeviations(a, groups, n)
	}
	return deviationTable(groups).Write(a.Stdout)
}

// groupSuffix returns a suffix that gives the size and time range of a group, or "" for a single anomaly.
func groupSuffix(g *analysis.DeviationGroup) string {
	switch {
	case g.Count < 2:
		return ""
	case g.Cases > 1:
		return fmt.Sprintf("; %d similar cases from %s to %s", g.Cases, g.First.UTC().Format("01-02 15:04"), g.Last.UTC().Format("01-02 15:04"))
	case g.Entities > 1:
		return fmt.Sprintf("; %d similar entities from %s to %s (--each names them)",
			g.Entities, g.First.UTC().Format("01-02 15:04"), g.Last.UTC().Format("01-02 15:04"))
	}
	return fmt.Sprintf("; %d related anomalies from %s to %s (--each lists them)",
		g.Count, g.First.UTC().Format("01-02 15:04"), g.Last.UTC().Format("01-02 15:04"))
}

// noteSilence warns about analyzer problems, and about sources that have stopped sending events. While a source is
// silent, the analyzer does not report its events as late.
func noteSilence(ctx context.Context, a *cli.App, service entropy.EntropyService) {
	st, err := service.Entropy(ctx, false)
	if err != nil {
		return // the warnings are optional
	}
	if st.Problem != "" {
		a.Notef("the analyzer is stalled: %s", cli.Printable(st.Problem))
	}
	if st.HistoryProblem != "" && st.History == "clickhouse" {
		a.Notef("ClickHouse is unavailable; the analyzer continues with the history that it has read: %s", cli.Printable(st.HistoryProblem))
	} else if st.HistoryProblem != "" {
		a.Notef("ClickHouse is unavailable; the analyzer continues with the embedded ledger's history, which may be shorter: %s", cli.Printable(st.HistoryProblem))
	}
	for _, s := range st.Sources {
		if s.Silent {
			a.Notef("source %s has been silent since %s; its events are not reported as late until it resumes",
				cli.Printable(s.System), cli.Stamp(&s.Heard))
		}
	}
}

// noteUnknownEntity warns if the analyzer knows nothing about an entity, whose name is then probably misspelled.
func noteUnknownEntity(ctx context.Context, a *cli.App, service entropy.EntropyService, entity string) {
	if entity == "" || strings.HasSuffix(entity, ":") || strings.HasPrefix(entity, "job:") {
		return
	}
	_, err := service.EntropySeries(ctx, entity, incident.SilentStep) // any step will do; sources have only this one
	if entropy.ErrorCode(err) == entropy.CodeNotFound && reasons.UnknownEntity.In(entropy.AsError(err).Hint) {
		a.Notef("the analyzer has no events of %q; write the whole name, as KIND:ID", entity)
	}
}

// tableWidth is the narrowest terminal that fits the table of anomalies.
const tableWidth = 110

// drawDeviations prints each anomaly on several lines, for terminals that are too narrow for the table.
func drawDeviations(a *cli.App, all []analysis.DeviationGroup, width int) error {
	for i := range all {
		d := &all[i].Deviation
		lines := []string{fmt.Sprintf("%s bits  %s  %s", cli.Decimal(d.Bits, 1), cli.Printable(d.EntityID), cli.Printable(d.Step)),
			fmt.Sprintf("  %s, %s, %s", channelWords(d), d.At.UTC().Format("01-02 15:04"), stateWords(d))}
		for _, w := range d.Why[:min(1, len(d.Why))] {
			lines = append(lines, "  "+cli.Printable(w))
		}
		for _, more := range []string{adoption(d), groupSuffix(&all[i])} {
			if more != "" {
				lines = append(lines, "  "+strings.TrimPrefix(more, "; "))
			}
		}
		for _, l := range lines {
			if err := a.Printf("%s\n", cli.Shorten(l, width)); err != nil {
				return err
			}
		}
	}
	return nil
}

func channelWords(d *entropy.Deviation) string {
	if d.Direction == "" {
		return cli.Printable(d.Channel)
	}
	return cli.Printable(d.Channel + " (" + d.Direction + ")")
}

func stateWords(d *entropy.Deviation) string {
	if d.Open {
		return "open"
	}
	if d.Ended == analyzer.EndedCame && d.Channel == analyzer.Missing && d.CaseID() == "" {
		return "resumed" // the event that arrived may belong to the next run rather than to the missed one
	}
	return cli.Dash(cli.Printable(d.Ended))
}

// adoptAfter is how long a change must last before the analyzer adopts it as the baseline.
const adoptAfter = 21 * 24 * time.Hour

// adoption returns a note if an anomaly ended only because the analyzer adopted it as the baseline, and "" otherwise.
func adoption(d *entropy.Deviation) string {
	if d.Open || d.Ended != analyzer.EndedAdopted || d.EndedAt == nil || d.CaseID() != "" || d.EndedAt.Sub(d.Window.From) < adoptAfter {
		return ""
	}
	still := "still the case"
	if d.Direction == "slower" || d.Channel == analyzer.Stalled {
		still = "still slow"
	}
	return fmt.Sprintf("; %s on %s, when it was adopted as normal (by a user, or after 21 days)", still, d.EndedAt.UTC().Format("01-02"))
}

// pastTime parses an RFC 3339 time, or a duration before now.
func pastTime(s string, now time.Time) (time.Time, error) {
	if s == "" {
		return time.Time{}, nil
	}
	if d, err := parseDaysOrDuration(s); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	t, err := time.Parse(time.RFC3339, s)
	if err != nil {
		return t, cli.Usagef("--since %q is not a time", s).WithHint("use RFC 3339, such as 2026-11-20T16:42:00Z, or a duration ago, such as 24h or 7d")
	}
	return t, nil
}

// printNoAnomalies prints that no anomalies were found, and how many events were analyzed.
func printNoAnomalies(ctx context.Context, a *cli.App, service entropy.EntropyService) error {
	st, err := service.Entropy(ctx, false)
	if entropy.ErrorCode(err) == entropy.CodeForbidden { // the totals cover all tenants, so this user may not read them
		return a.Printf("no anomalies in your jobs\n")
	}
	if err != nil {
		return err
	}
	if st.State == analysis.EntropyRebuilding {
		return a.Printf("no results yet: the analyzer is replaying the ledger, row %d of %d\n", st.Row, st.LastRow)
	}
	return a.Printf("no anomalies in %d events of %d series; system entropy %.2f bits per event\n", st.Health.Events, st.Health.Series, st.Phi)
}

func deviationTable(all []analysis.DeviationGroup) *cli.Table {
	t := new(cli.Table)
	t.Row("BITS", "ENTITY", "STEP", "CHANNEL", "WHEN", "STATE", "WHY")
	for i := range all {
		d := &all[i].Deviation
		why := ""
		if len(d.Why) > 0 {
			why = d.Why[0]
		}
		t.Row(cli.Decimal(d.Bits, 1), cli.Shorten(cli.Printable(d.EntityID), 40), cli.Shorten(cli.Printable(d.Step), 30), channelWords(d),
			d.At.UTC().Format("2006-01-02 15:04"), stateWords(d), cli.Shorten(cli.Printable(why), 180)+adoption(d)+groupSuffix(&all[i]))
	}
	return t
}

func surpriseShowCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "show ENTITY STEP", Short: "Compare one step of an entity with its baseline", Args: cli.Argument(2, 2, "the entity or the step"),
		Example: "  entropy surprise show supplier:3 process\n  entropy surprise show 'supplier:*' process -o json"}
	var offline offlineFlags
	offline.register(c.Flags())
	return a.Command(c, func(ctx context.Context, args []string) error {
		service, err := offline.service(ctx, a)
		if err != nil {
			return err
		}
		s, err := service.EntropySeries(ctx, args[0], args[1])
		if err != nil {
			return err
		}
		return a.One(s, func() error { return drawSeries(a, &s) })
	})
}

func surprisePredictCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "predict CASE", Short: "Predict the next step of an open case and its time", Args: cli.Argument(1, 1, "a case ID")}
	var offline offlineFlags
	offline.register(c.Flags())
	return a.Command(c, func(ctx context.Context, args []string) error {
		service, err := offline.service(ctx, a)
		if err != nil {
			return err
		}
		p, err := service.Predict(ctx, args[0])
		if err != nil {
			return err
		}
		return a.One(p, func() error {
			t := new(cli.Table)
			t.Row("NEXT", "PROBABILITY")
			for _, n := range p.Next {
				t.Row(n.Step, cli.Decimal(100*n.P, 1)+" %")
			}
			if err := a.Printf("%s of %s since %s\n", cli.Printable(p.Step), cli.Printable(p.Case), cli.Stamp(&p.Since)); err != nil {
				return err
			}
			if err := t.Write(a.Stdout); err != nil || p.Expected == nil {
				return err
			}
			return a.Printf("median %s, p99 %s; late after %s; confidence %.0f %%\n",
				formatMillis(p.Expected.P50), formatMillis(p.Expected.P99), cli.Stamp(p.Deadline), 100*p.Confidence)
		})
	})
}

func surprisePhiCommand(a *cli.App) *cobra.Command {
	minutes := false
	c := &cobra.Command{Use: "phi", Short: "Show the system entropy, now and over time", Args: cli.Argument(0, 0, ""), Long: `Show the system entropy: the mean surprise per event in bits, given the events before it.
A late or missing event counts according to its improbability. In normal operation the value
equals the entropy of the system's behavior, and it rises when that behavior changes.`}
	c.Flags().BoolVar(&minutes, "minutes", false, "plot by minute instead of by hour")
	var offline offlineFlags
	offline.register(c.Flags())
	return a.Command(c, func(ctx context.Context, _ []string) error {
		service, err := offline.service(ctx, a)
		if err != nil {
			return err
		}
		st, err := service.Entropy(ctx, false)
		if err != nil {
			return err
		}
		return a.One(st, func() error { return drawPhi(a, &st, minutes) })
	})
}

func drawPhi(a *cli.App, st *entropy.EntropyStatus, minutes bool) error {
	points, unit := st.Hours, "hours"
	if minutes {
		points, unit = st.Minutes, "minutes"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "system entropy %.2f bits per event (%s, %d events, %d series)\n", st.Phi, st.State, st.Health.Events, st.Health.Series)
	if width := width(a) - 2; len(points) > width {
		points = points[len(points)-width:]
	}
	if len(points) > 1 {
		low, high := points[0].Phi, points[0].Phi
		for _, p := range points {
			low, high = min(low, p.Phi), max(high, p.Phi)
		}
		values := make([]float64, len(points))
		for i, p := range points {
			values[i] = p.Phi
		}
		fmt.Fprintf(&b, "%s\n%s to %s, %d %s with events, from %.2f to %.2f\n", sparkline(values, low, high),
			points[0].At.UTC().Format("2006-01-02 15:04"), points[len(points)-1].At.UTC().Format("2006-01-02 15:04"), len(points), unit, low, high)
	}
	if err := a.Printf("%s", b.String()); err != nil || len(st.Kinds) == 0 {
		return err
	}
	t := new(cli.Table)
	t.Row("KIND", "BITS PER EVENT", "EVENTS", "LATE OR MISSING")
	for _, k := range st.Kinds {
		t.Row(cli.Dash(k.Kind), cli.Decimal(k.Phi, 2), cli.Decimal(k.Events, 0), cli.Decimal(k.Absent, 0))
	}
	return t.Write(a.Stdout)
}
