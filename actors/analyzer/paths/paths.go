// Package paths summarizes the paths that cases took, their total durations, and where they waited. It is pure.
package paths

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/analysis"
)

// Case holds the steps of a case, in order.
type Case struct {
	ID    string
	Steps []string
	Since []time.Duration // time of each step, relative to the first
}

// mostWaits limits the number of waits between steps that a summary lists.
const mostWaits = 10

// Summarize returns statistics for the cases and for their most frequent paths. The variants argument limits the number
// of paths. Cases without steps are ignored.
func Summarize(entity string, cases []Case, variants int) analysis.EntropyCases {
	s := analysis.EntropyCases{Entity: entity, Waits: []analysis.EntropyWait{}, Variants: []analysis.EntropyVariant{}}
	var took times
	ways, waits := map[string][]Case{}, map[[2]string]times{}
	for _, c := range cases {
		if len(c.Steps) == 0 {
			continue
		}
		s.Cases++
		took = append(took, c.Since[len(c.Since)-1])
		way := strings.Join(c.Steps, "\x00")
		ways[way] = append(ways[way], c)
		for i := 1; i < len(c.Steps); i++ {
			pair := [2]string{c.Steps[i-1], c.Steps[i]}
			waits[pair] = append(waits[pair], c.Since[i]-c.Since[i-1])
		}
	}
	s.P50, s.P90 = took.quantile(0.5), took.quantile(0.9)
	all := max(1, took.sum())
	for pair, t := range waits {
		s.Waits = append(s.Waits, analysis.EntropyWait{After: pair[0], Then: pair[1], Times: len(t), Share: t.sum() / all,
			P50: t.quantile(0.5), P90: t.quantile(0.9)})
	}
	slices.SortFunc(s.Waits, func(x, y analysis.EntropyWait) int {
		return cmp.Or(cmp.Compare(y.Share, x.Share), cmp.Compare(x.After, y.After), cmp.Compare(x.Then, y.Then))
	})
	s.Waits = s.Waits[:min(mostWaits, len(s.Waits))]
	for _, c := range ways {
		s.Variants = append(s.Variants, variant(c, s.Cases))
	}
	slices.SortFunc(s.Variants, func(x, y analysis.EntropyVariant) int {
		return cmp.Or(cmp.Compare(y.Cases, x.Cases), slices.Compare(x.Steps, y.Steps))
	})
	s.Variants = s.Variants[:min(variants, len(s.Variants))]
	return s
}

// variant summarizes cases that took the same path.
func variant(same []Case, cases int) analysis.EntropyVariant {
	v := analysis.EntropyVariant{Steps: same[0].Steps, Cases: len(same), Share: float64(len(same)) / float64(cases), Example: same[0].ID}
	between := func(from, to int) times {
		t := make(times, len(same))
		for i, c := range same {
			t[i] = c.Since[to] - c.Since[from]
		}
		return t
	}
	whole := between(0, len(v.Steps)-1)
	v.P50, v.P90 = whole.quantile(0.5), whole.quantile(0.9)
	for i := 1; i < len(v.Steps); i++ {
		if wait := between(i-1, i).quantile(0.5); wait > v.Waiting {
			v.Waits, v.Waiting = v.Steps[i-1]+" → "+v.Steps[i], wait
		}
	}
	return v
}

type times []time.Duration

// quantile sorts t and returns its q-quantile, in milliseconds.
func (t times) quantile(q float64) int64 {
	if len(t) == 0 {
		return 0
	}
	slices.Sort(t)
	return t[int(q*float64(len(t)-1))].Milliseconds()
}

func (t times) sum() (total float64) {
	for _, d := range t {
		total += float64(d)
	}
	return total
}
