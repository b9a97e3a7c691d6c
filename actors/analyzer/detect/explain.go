package detect

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/actors/analyzer/sketch"
)

// Contribution is a range of durations whose share changed, and its part of
// the divergence.
type Contribution struct {
	From, To time.Duration
	Was, Is  float64 // fraction of the baseline and of the window
	Bits     float64 // Is * log2(Is / Was), its term of the divergence (Kullback & Leibler 1951)
}

// Contributions returns the n ranges whose share changed most, the largest change first. A range is a run of
// neighboring buckets whose shares moved in the same direction.
func Contributions(r *Result, n int) []Contribution {
	var all []Contribution
	for b := 0; b < len(r.Counts); b++ {
		p, q := r.Counts[b]/r.N, r.Expectation[b]
		if max(p, q) < 0.005 {
			continue
		}
		from, to := sketch.Bounds(b)
		up := p > q
		if last := len(all) - 1; last >= 0 && all[last].To == from && (all[last].Is > all[last].Was) == up {
			all[last].To, all[last].Was, all[last].Is = to, all[last].Was+q, all[last].Is+p
			continue
		}
		all = append(all, Contribution{From: from, To: to, Was: q, Is: p})
	}
	for i := range all {
		c := &all[i]
		c.Bits = max(c.Is, 1e-3) * math.Log2(max(c.Is, 1e-3)/max(c.Was, 1e-3))
	}
	slices.SortStableFunc(all, func(a, b Contribution) int { return cmp.Compare(math.Abs(b.Is-b.Was), math.Abs(a.Is-a.Was)) })
	return all[:min(n, len(all))]
}

// Explain describes why a window deviates, in up to three sentences: on the quantiles, the entropy, and the ranges
// that changed most.
func Explain(r *Result) []string {
	why := []string{headline(r)}
	if math.Abs(r.Entropy-r.Normal) >= minEntropy {
		word := "less"
		if r.Entropy < r.Normal {
			word = "more"
		}
		why = append(why, fmt.Sprintf("it is %s predictable: entropy %.2f bits, normally %.2f", word, r.Entropy, r.Normal))
	}
	var moved []string
	for _, c := range Contributions(r, 3) {
		if math.Abs(c.Is-c.Was) >= 0.02 {
			moved = append(moved, fmt.Sprintf("%s: %s → %s", r.rangeWords(c), percent(c.Was), percent(c.Is)))
		}
	}
	if len(moved) > 0 {
		why = append(why, strings.Join(moved, ", "))
	}
	return why
}

// rangeWords names a range of durations. With a resolution, it names the first and the last step in the range.
func (r *Result) rangeWords(c Contribution) string {
	step := r.resolution
	if step == 0 {
		return Words(c.From) + "–" + Words(c.To)
	}
	from, to := Rounded(min(c.To, c.From+step-1).Truncate(step), step), Rounded(c.To.Truncate(step), step)
	if from == to {
		return to
	}
	return from + "–" + to
}

func headline(r *Result) string {
	words := func(d time.Duration) string { return Rounded(d, r.resolution) }
	was, is := words(r.Was.P50), words(r.Is.P50)
	switch r.Channel {
	case Location:
		if len(r.Counts) > 0 { // the bounds of buckets are too coarse for a small change
			was, is = words(interpolated(r.Expectation)), words(interpolated(r.Counts))
		}
		text := fmt.Sprintf("%s: the median is now %s, normally %s", r.Direction, is, was)
		if min(r.Was.P50, r.Is.P50) < r.resolution/2 { // a ratio with 0 means nothing
			return text
		}
		return fmt.Sprintf("%s (× %.2f)", text, r.Ratio)
	case Spread:
		return fmt.Sprintf("%s: the 95th percentile is now %s, normally %s; the median is %s (was %s)",
			r.Direction, words(r.Is.P95), words(r.Was.P95), is, was)
	case Tail:
		return fmt.Sprintf("the slowest got slower: the 95th percentile is now %s, normally %s; %.0f of %.0f exceed the normal 99th percentile",
			words(r.Is.P95), words(r.Was.P95), r.Tests[3].Score, r.N)
	}
	return fmt.Sprintf("the times are distributed differently: the median is now %s (was %s), the 95th percentile %s (was %s)",
		is, was, words(r.Is.P95), words(r.Was.P95))
}

// Rounded is like [Words] for a duration with the given [Input.Resolution].
func Rounded(d, resolution time.Duration) string {
	if d < resolution/2 {
		return "under a day"
	}
	return Words(d.Round(resolution))
}

// Words formats a duration in a single unit, with up to three significant digits.
func Words(d time.Duration) string {
	switch s := d.Seconds(); {
	case d < 999500*time.Microsecond: // longer ones would round to 1e+03 ms
		return fmt.Sprintf("%.3g ms", s*1e3)
	case d < 2*time.Minute:
		return fmt.Sprintf("%.3g s", s)
	case d < 2*time.Hour:
		return fmt.Sprintf("%.3g min", s/60)
	case d < 48*time.Hour:
		return fmt.Sprintf("%.3g h", s/3600)
	case d < 100*24*time.Hour:
		return fmt.Sprintf("%.3g days", s/86400)
	default:
		return fmt.Sprintf("%.0f days", s/86400)
	}
}

func percent(p float64) string {
	if p < 0.001 {
		return "0 %"
	}
	if p >= 0.1 {
		return fmt.Sprintf("%.0f %%", 100*p)
	}
	return fmt.Sprintf("%.2g %%", 100*p)
}
