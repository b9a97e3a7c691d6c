package analysiscmd

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
)

// The height of a time plot and the width of its labels.
const (
	plotRows  = 6
	plotLabel = 9
)

// drawTimePlot plots the durations or values of a series over time. Each column shows one interval, with a bar for the
// mean and a dot for the maximum.
func drawTimePlot(b *strings.Builder, s *analysis.EntropySeries, width int) {
	if len(s.Over) < 2 || s.Span <= 0 {
		return
	}
	first, last := s.Over[0].At, s.Over[len(s.Over)-1].At
	spans := int(last.Sub(first).Seconds()/s.Span+0.5) + 1
	each := (spans + max(1, width-plotLabel-2) - 1) / max(1, width-plotLabel-2) // spans per column
	columns := make([]analysis.SeriesPoint, (spans+each-1)/each)
	low, high := 0.0, 0.0
	for _, p := range s.Over {
		c := &columns[min(len(columns)-1, int(p.At.Sub(first).Seconds()/s.Span+0.5)/each)]
		if c.N == 0 || p.Max > c.Max {
			c.Max = p.Max
		}
		c.N += p.N
		c.Mean += (p.Mean - c.Mean) * float64(p.N) / float64(c.N)
		low, high = min(low, p.Mean), max(high, p.Mean)
	}
	if high == low {
		high = low + 1
	}
	label, what := short, "duration"
	if s.Valued {
		label, what = func(v float64) string { return fmt.Sprintf("%.4g", v) }, "value"
	}
	fmt.Fprintf(b, "%s, mean per %s (· marks the maximum)\n", what, short(s.Span*1000*float64(each)))
	step := (high - low) / plotRows
	for row := plotRows - 1; row >= 0; row-- {
		fmt.Fprintf(b, "%*s ┤", plotLabel-2, label(low+step*float64(row+1)))
		from := low + step*float64(row)
		line := ""
		for _, c := range columns {
			line += plotCell(&c, from, step, row == 0)
		}
		fmt.Fprintf(b, "%s\n", strings.TrimRight(line, " "))
	}
	begin, end := first.UTC().Format("2006-01-02 15:04"), last.Add(time.Duration(s.Span)*time.Second).UTC().Format("2006-01-02 15:04")
	fmt.Fprintf(b, "%*s%s%s\n", plotLabel, "", begin, strings.Repeat(" ", max(1, len(columns)-len(begin)-len(end)))+end)
}

// plotCell returns the character for column c in the row that covers the values [from, from+step).
func plotCell(c *analysis.SeriesPoint, from, step float64, lowest bool) string {
	const blocks = "▁▂▃▄▅▆▇█"
	eighths := int(math.Round((c.Mean - from) / step * 8))
	switch {
	case c.N == 0:
		return " "
	case eighths > 0:
		return string([]rune(blocks)[min(8, eighths)-1])
	case lowest:
		return "▁"
	case c.Max >= from && c.Max < from+step:
		return "·"
	}
	return " "
}

// drawWeek plots when a series runs: a row for each day of the week, a column for each hour.
func drawWeek(b *strings.Builder, hours []float64) {
	most := maxOf(hours)
	if len(hours) != 168 || most == 0 {
		return
	}
	fmt.Fprintf(b, "events by hour   0     6     12    18\n")
	for day, name := range []string{"Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"} {
		line := ""
		for _, share := range hours[day*24 : day*24+24] {
			if share == 0 {
				line += "·"
			} else {
				line += sparkline([]float64{share}, 0, most)
			}
		}
		fmt.Fprintf(b, "%14s   %s\n", name, line)
	}
}
