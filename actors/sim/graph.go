package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// watch indexes a blocked job under each of its unfinished dependencies.
func (c *control) watch(a *actor) {
	if !a.job.Blocked {
		return
	}
	for _, d := range a.job.Spec.After {
		if up := c.jobs[d.Job]; !up.job.State.Terminal() && !slices.Contains(c.waiting[d.Job], a.id) {
			c.waiting[d.Job] = append(c.waiting[d.Job], a.id)
		}
	}
}

// dependencyStatus returns the combined status of a job's dependencies.
func (c *control) dependencyStatus(s *entropy.JobSpec) jobs.Settle {
	var out jobs.Settle
	for _, d := range s.After {
		switch up := c.jobs[d.Job].job; {
		case !up.State.Terminal():
			out.Open++
		case up.State != entropy.Succeeded && d.On != jobs.OnEnd && !c.w.mutant(DependencyOnFailure):
			out.Broken = fmt.Sprintf("%s has %s", d.Job, up.State)
		}
	}
	return out
}

// settleSoon sends Settle to a blocked job once its dependencies are resolved, and retries until that is recorded.
func (c *control) settleSoon(a *actor) {
	if !a.job.Blocked || a.job.State.Terminal() {
		return
	}
	settle := c.dependencyStatus(&a.job.Spec)
	if settle.Open > 0 && settle.Broken == "" {
		return
	}
	c.exec(byControl, a.id, settle, func(_ jobs.Decision, err error) {
		if err != nil {
			c.after(time.Second, func() { c.settleSoon(a) })
		}
	})
}
