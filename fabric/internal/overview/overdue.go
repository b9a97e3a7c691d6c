package overview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/fabric/internal/problems"
)

// describeOverdue names the entities of a group's kind that have overdue cases at its step, those with the most first. It
// returns "" if there are none besides the group's own case.
func describeOverdue(g *analysis.DeviationGroup, open []problems.Problem) string {
	const shown = 5
	kind, _ := entropy.SplitEntity(g.EntityID)
	cases, others := make(map[string][]string), false
	for i := range open {
		if d := open[i].Deviation; open[i].Fault != "" && !d.Muted && d.Step == g.Step && strings.HasPrefix(d.EntityID, kind+":") {
			cases[d.EntityID], others = append(cases[d.EntityID], d.CaseID()), others || d.ID != g.ID
		}
	}
	if !others {
		return ""
	}
	names := slices.SortedFunc(maps.Keys(cases), func(a, b string) int { return cmp.Or(len(cases[b])-len(cases[a]), cmp.Compare(a, b)) })
	for i, entity := range names {
		if n := len(cases[entity]); n > 1 {
			names[i] = fmt.Sprintf("%s (%d cases)", entity, n)
		} else {
			names[i] = fmt.Sprintf("%s (%s)", entity, cases[entity][0])
		}
	}
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}
