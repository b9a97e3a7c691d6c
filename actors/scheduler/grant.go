package scheduler

import (
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
)

// minGrantTTL is the shortest lease TTL at which workers get grants, which are jobs that they queue locally. A shorter
// lease would leave too little time to start them.
const minGrantTTL = 2 * time.Second

// grant adds jobs to a claim for the worker to queue locally.
func (a *Actor) grant(c *es.Context, cl *claim) {
	a.send(c, cl, a.plan.Grant(cl.Worker, entropy.MaxBatch-len(cl.offered), a.cfg.Now()))
}

// recall asks workers to give back the jobs that they have queued locally, if the planner no longer wants those jobs to
// start there.
func (a *Actor) recall() {
	idle := func(yield func(entropy.WorkerID) bool) {
		for _, cl := range a.waiting {
			if !yield(cl.Worker) {
				return
			}
		}
	}
	for _, w := range a.plan.Recalls(idle) {
		if a.cfg.Recall != nil {
			a.cfg.Recall(w)
		}
	}
}
