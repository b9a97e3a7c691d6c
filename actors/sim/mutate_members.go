package sim

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
)

// This file supports the mutants for multi-node jobs; see [Mutants].

var severalMutants = []Mutant{MembersPiecemeal, JoinEarly, MemberOutlives, LateJoin, HostsHoarded}

// hoard implements the HostsHoarded mutant. It divides the ready workers among the pending multi-node jobs, and returns
// the share of the first job that has enough workers to start.
func (c *control) hoard(ready []planner.Ready) []planner.Ready {
	var waiting []*actor
	for _, a := range c.order {
		if a.job.State == entropy.Pending && a.job.Spec.Nodes != nil {
			waiting = append(waiting, a)
		}
	}
	for i, a := range waiting {
		own := slices.DeleteFunc(slices.Clone(ready), func(r planner.Ready) bool {
			return slices.IndexFunc(c.sessions, func(s *session) bool { return s.id == r.Worker })%len(waiting) != i
		})
		if len(own) >= a.job.Spec.Nodes.Fewest() {
			return own
		}
	}
	return nil
}
