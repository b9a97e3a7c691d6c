package rule

import (
	"cmp"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/stat"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// minUntreated is the number of deviations that must have ended without an action to estimate their usual duration.
const minUntreated = 5

// worthKey groups deviations for the effectiveness report. command is "" for untreated deviations.
type worthKey struct{ command, kind, channel string }

// worth returns the precision and recall of the actions, by command, kind and channel.
//
// An action is good if its deviation ended sooner after the request than it probably would have without the action. The
// benchmark is the median remaining duration of deviations of the same kind and channel that reached the same age and
// got no action. Precision is the fraction of good actions among those that have such a benchmark.
//
// Recall is the number of good actions divided by the number of deviations that needed an action. A deviation needed
// one if it got a good action, or if it got none and outlasted the median age at which actions are requested.
func (e *Engine) worth() []analysis.WorthReport {
	untreated := make(map[worthKey][]float64) // seconds
	treated := make(map[worthKey][]*spell)
	for _, s := range e.ended {
		kind, _ := entropy.SplitEntity(s.entity)
		k := worthKey{kind: kind, channel: s.channel}
		if s.treated == nil {
			untreated[k] = append(untreated[k], s.ended.Sub(s.began).Seconds())
			continue
		}
		for _, a := range s.treated {
			k.command = a.command
			treated[k] = append(treated[k], s)
		}
	}
	all := []analysis.WorthReport{}
	for k, spells := range treated {
		all = append(all, k.worth(spells, untreated[worthKey{kind: k.kind, channel: k.channel}]))
	}
	slices.SortFunc(all, func(a, b analysis.WorthReport) int {
		return cmp.Or(cmp.Compare(a.Command, b.Command), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Channel, b.Channel))
	})
	return all
}

// treatedWith returns the spell's first action with a command, or nil.
func (s *spell) treatedWith(command string) *act {
	for _, a := range s.treated {
		if a.command == command {
			return a
		}
	}
	return nil
}

func (k worthKey) worth(spells []*spell, untreated []float64) analysis.WorthReport {
	w := analysis.WorthReport{Command: k.command, Kind: k.kind, Channel: k.channel, Treated: len(spells), Untreated: len(untreated)}
	if len(untreated) < minUntreated {
		return w
	}
	var ages []float64
	good, compared := 0, 0
	for _, s := range spells {
		age := s.treatedWith(k.command).since.Sub(s.began).Seconds()
		ages = append(ages, age)
		var rest []float64
		for _, u := range untreated {
			if u > age {
				rest = append(rest, u-age)
			}
		}
		if len(rest) == 0 {
			continue // nothing to compare with: no deviation without an action lasted this long
		}
		compared++
		if s.ended.Sub(s.treatedWith(k.command).since).Seconds() < stat.Median(rest) {
			good++
		}
	}
	if compared > 0 {
		p := float64(good) / float64(compared)
		w.Precision = &p
	}
	needed, usual := good, stat.Median(ages)
	for _, u := range untreated {
		if u > usual {
			needed++
		}
	}
	if needed > 0 {
		r := float64(good) / float64(needed)
		w.Recall = &r
	}
	return w
}
