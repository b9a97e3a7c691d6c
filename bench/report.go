package main

import (
	"fmt"
	"html"
	"os"
	"slices"
	"strings"
)

// result holds the median measurements of one peer.
type result struct {
	round
	name  string
	ratio float64 // rate divided by the baseline's rate; 0 if the baseline did not run
}

// results returns a result for each peer; its rate is 0 if it did not run.
func (c *contest) results(done map[string][]round) (all []result) {
	rate := func(name string) float64 { return middle(done[c.name+name], func(r round) float64 { return r.rate }) }
	base := c.peers[slices.IndexFunc(c.peers, func(e entrant) bool { return e.base })].name
	for _, e := range c.peers {
		r := result{name: e.name, round: round{rate(e.name), middle(done[c.name+e.name], func(r round) float64 { return r.all })}}
		if rate(base) > 0 {
			r.ratio = r.rate / rate(base)
		}
		all = append(all, r)
	}
	return all
}

// table formats the peers' median results as a table.
func table(all []contest, done map[string][]round) string {
	var b strings.Builder
	b.WriteString("| work | by | a second | ratio | processor time of each |\n|---|---|--:|--:|--:|\n")
	for _, c := range all {
		results := c.results(done)
		work := fmt.Sprint(c.jobs, " ", c.name)
		for _, r := range results {
			if r.rate == 0 {
				fmt.Fprintf(&b, "| %s | %s | not run | | |\n", work, r.name)
			} else {
				fmt.Fprintf(&b, "| %s | %s | %.0f | %.2f | %.0f µs |\n", work, r.name, r.rate, r.ratio, r.all)
			}
			work = ""
		}
	}
	return b.String() + "\n"
}

// plot draws a bar for each peer, as SVG. A bar that is far longer than the baseline's ends in an arrow.
func plot(all []contest, done map[string][]round) string {
	const line, left, unit, longest = 24, 320, 240, 1.5
	var b strings.Builder
	y := 0
	for _, c := range all {
		results := c.results(done)
		y += line + 8
		fmt.Fprintf(&b, `<text x="12" y="%d" font-weight="bold">%s, a second</text>`+"\n", y, html.EscapeString(c.name))
		for _, r := range results {
			y += line
			color, width, more := "#9aa4af", unit*min(r.ratio, longest), ""
			if strings.HasPrefix(r.name, "Entropy") {
				color = "#2563eb"
			}
			if r.ratio > longest {
				more = "→ "
			}
			fmt.Fprintf(&b, `<text x="12" y="%d">%s</text><rect x="%d" y="%d" width="%.0f" height="16" fill="%s"/><text x="%.0f" y="%d">%s%.0f</text>`+"\n",
				y, html.EscapeString(r.name), left, y-13, width, color, left+width+6, y, more, r.rate)
		}
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="770" height="%d" font-family="sans-serif" font-size="13">
<rect width="100%%" height="100%%" fill="white"/>
%s</svg>
`, y+line, &b)
}

func middle[T any](rounds []T, of func(T) float64) float64 {
	var all []float64
	for _, r := range rounds {
		all = append(all, of(r))
	}
	slices.Sort(all)
	if len(all) == 0 {
		return 0
	}
	return all[len(all)/2]
}

// insert replaces the text between the two markers of a named table in a document.
func insert(file, name, text string) error {
	from, until := "<!-- make bench-peers: "+name+" -->\n", "<!-- end -->"
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	before, rest, ok := strings.Cut(string(b), from)
	_, after, ok2 := strings.Cut(rest, until)
	if !ok || !ok2 {
		return fmt.Errorf("%s has no lines %q and %q", file, strings.TrimSpace(from), until)
	}
	return os.WriteFile(file, []byte(before+from+text+until+after), 0o644) //nolint:gosec // a document
}
