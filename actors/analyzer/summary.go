package analyzer

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer/paths"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// Cases summarizes the recently ended cases of a kind or of one entity. It returns false if there are none.
func (a *Analyzer) Cases(entity string, variants int) (analysis.EntropyCases, bool) {
	kind, id := entropy.SplitEntity(entity)
	if id == "" {
		kind = entity
	}
	k := a.kinds[kind]
	if k == nil {
		return analysis.EntropyCases{}, false
	}
	var cases []paths.Case
	for _, ref := range k.refs[:min(k.ordered, len(k.refs))] {
		if id != "" && id != "*" && ref.entity != entity {
			continue
		}
		since := make([]time.Duration, len(ref.since))
		for i, s := range ref.since {
			since[i] = time.Duration(float64(s) * float64(time.Second)).Round(time.Millisecond)
		}
		cases = append(cases, paths.Case{ID: ref.id, Steps: ref.steps, Since: since})
	}
	return paths.Summarize(entity, cases, variants), len(cases) > 0
}
