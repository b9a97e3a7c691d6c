package analysiscmd

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
)

// width returns the width available for drawing, in columns.
func width(a *cli.App) int {
	if n := terminalColumns(a); n > 0 {
		return n
	}
	return 80
}

// terminalColumns returns $COLUMNS if it is set, or else the terminal's width. It returns 0 if neither is available.
func terminalColumns(a *cli.App) int {
	if n, err := strconv.Atoi(a.Env("COLUMNS")); err == nil && n > 0 {
		return max(n, cli.LeastWidth)
	}
	if f, ok := terminal.Is(a.Stdout); ok {
		if _, cols, err := terminal.Size(f); err == nil && cols > 0 {
			return max(cols, cli.LeastWidth)
		}
	}
	return 0
}

// sparkline draws values between low and high as blocks of eight heights.
func sparkline(values []float64, low, high float64) string {
	const blocks = "▁▂▃▄▅▆▇█"
	runes := []rune(blocks)
	var b strings.Builder
	for _, v := range values {
		i := 0
		if high > low {
			i = int((v - low) / (high - low) * 7.999)
		}
		b.WriteRune(runes[max(0, min(7, i))])
	}
	return b.String()
}

// formatMillis formats milliseconds as a human-readable duration.
func formatMillis(ms int64) string { return short(float64(ms)) }

// short formats milliseconds as a compact duration, such as 1.5s.
func short(ms float64) string {
	switch {
	case ms < 1000:
		return fmt.Sprintf("%.3gms", ms)
	case ms < 120_000:
		return fmt.Sprintf("%.3gs", ms/1000)
	case ms < 7_200_000:
		return fmt.Sprintf("%.3gm", ms/60_000)
	case ms < 172_800_000:
		return fmt.Sprintf("%.3gh", ms/3_600_000)
	}
	return fmt.Sprintf("%.3gd", ms/86_400_000)
}

// maxHistogramRows bounds the rows of a histogram.
const maxHistogramRows = 24

// mergeRanges merges adjacent histogram buckets until they fit the row limit.
func mergeRanges(all []analysis.EntropyRange) []analysis.EntropyRange {
	for len(all) > maxHistogramRows {
		var joined []analysis.EntropyRange
		for i := 0; i < len(all); i += 2 {
			r := all[i]
			if i+1 < len(all) {
				r.To, r.Now, r.Normal = all[i+1].To, r.Now+all[i+1].Now, r.Normal+all[i+1].Normal
			}
			joined = append(joined, r)
		}
		all = joined
	}
	return all
}

// drawSeries draws the current window of a series beside its baseline, with the analyzer's explanations.
func drawSeries(a *cli.App, s *analysis.EntropySeries) error {
	var b strings.Builder
	width := width(a)
	fmt.Fprintf(&b, "%s  %s\n", cli.Printable(s.EntityID), cli.Printable(s.Step))
	state := "normal"
	switch open := slices.IndexFunc(s.Found, func(d entropy.Deviation) bool { return d.Open }); {
	case s.Open:
		state = "anomaly: " + s.Channel
	case open >= 0:
		state = "anomaly: " + s.Found[open].Channel
	case !s.Tested:
		state = "still learning"
	}
	fmt.Fprintf(&b, "%s; baseline of %.0f observations\n", state, s.N)
	if len(s.Buckets) > 0 {
		fmt.Fprintf(&b, "window %s to %s\n", s.Window.From.UTC().Format("2006-01-02 15:04:05"), s.Window.To.UTC().Format("2006-01-02 15:04:05"))
		drawHistogram(&b, mergeRanges(s.Buckets), width)
		fmt.Fprintf(&b, "median %s (normally %s), p95 %s (normally %s)\n", formatMillis(s.P50), formatMillis(s.NormalP50),
			formatMillis(s.P95), formatMillis(s.NormalP95))
		fmt.Fprintf(&b, "entropy %.2f bits (normally %.2f), divergence %.3f bits, p %.2g\n", s.Entropy, s.Normal, s.JSDBits, s.P)
	}
	for _, w := range s.Why {
		fmt.Fprintf(&b, "  %s\n", cli.Printable(w))
	}
	drawRest(&b, s, width)
	return a.Printf("%s", b.String())
}

// drawHistogram draws the baseline and current distributions side by side. If width leaves no room for bars, it
// prints only percentages.
func drawHistogram(b *strings.Builder, rows []analysis.EntropyRange, width int) {
	most := 0.0
	for _, r := range rows {
		most = max(most, r.Now, r.Normal)
	}
	label := func(r analysis.EntropyRange) string { return short(r.From) + "–" + short(r.To) }
	const labelWidth, number = 15, 5
	n := (width - labelWidth - 2*(number+2)) / 2
	if n < 4 {
		fmt.Fprintf(b, "%-*s %6s %6s\n", labelWidth, "", "normal", "now")
		for _, r := range rows {
			fmt.Fprintf(b, "%*s %5.1f%% %5.1f%%\n", labelWidth, label(r), 100*r.Normal, 100*r.Now)
		}
		return
	}
	n = min(n, 40)
	fmt.Fprintf(b, "%*s  %-*s  %s\n", labelWidth, "", n+number, "normal", "now")
	for _, r := range rows {
		normal := cli.Bar(r.Normal, most, n)
		fmt.Fprintf(b, "%*s %4.0f%% %s%s %4.0f%% %s\n", labelWidth, label(r), 100*r.Normal,
			normal, strings.Repeat(" ", n-len([]rune(normal))), 100*r.Now, cli.Bar(r.Now, most, n))
	}
}

// drawRest prints the outcomes, expected gaps, plots, example cases and anomalies of a series.
func drawRest(b *strings.Builder, s *analysis.EntropySeries, width int) {
	if len(s.Outcomes) > 0 {
		var parts []string
		for _, o := range s.Outcomes {
			parts = append(parts, fmt.Sprintf("%s %.3g %% (now %.0f)", cli.Printable(o.Outcome), 100*o.Normal, o.Now))
		}
		fmt.Fprintf(b, "outcomes: %s\n", strings.Join(parts, ", "))
	}
	drawGap(b, "next step", s.Next)
	drawGap(b, "next occurrence", s.Again)
	if s.Again != nil {
		b.WriteString("  (not counting the hours and weekdays in which this step is usually inactive)\n")
	}
	drawTimePlot(b, s, width)
	drawWeek(b, s.Hours)
	if len(s.Examples) > 0 {
		fmt.Fprintf(b, "cases: %s\n", cli.Printable(strings.Join(s.Examples, ", ")))
	}
	for i := range s.Found {
		d := &s.Found[i]
		state := "open"
		if !d.Open {
			state = "ended: " + cli.Dash(d.Ended)
		}
		fmt.Fprintf(b, "%s  %s %s, %.1f bits, %s\n", d.At.UTC().Format("2006-01-02 15:04"), d.Channel, d.Direction, d.Bits, state)
	}
}

func drawGap(b *strings.Builder, name string, g *analysis.ExpectedGap) {
	if g == nil {
		return
	}
	deadline := "late after " + formatMillis(g.Late)
	if g.Late == 0 {
		deadline = "but a pause raises no alarm yet: the history is too short for such irregular events, or they belong to cases (--case)"
	}
	fmt.Fprintf(b, "%s: median %s, p99 %s, %s\n", name, formatMillis(g.P50), formatMillis(g.P99), deadline)
}

func maxOf(x []float64) (m float64) {
	for _, v := range x {
		m = max(m, v)
	}
	return m
}
