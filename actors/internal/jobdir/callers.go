package jobdir

import (
	"context"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// Callers caches the actors that hold a lease, because each request with a job token needs its job. It trails the journal
// only until a commit is acknowledged. It is safe for concurrent use.
type Callers struct{ jobs sync.Map }

// JobChanged notes a job's committed state.
func (c *Callers) JobChanged(j *entropy.Job) {
	switch {
	case !j.Spec.Actor:
	case j.Lease == nil:
		c.jobs.Delete(j.ID)
	default:
		c.jobs.Store(j.ID, j)
	}
}

// find returns a copy of a job if its current attempt is the caller, and otherwise nil. The receiver may be nil.
func (c *Callers) find(ctx context.Context, id entropy.JobID) *entropy.Job {
	if who := core.PrincipalFrom(ctx); c != nil && who.Role == core.RoleJob && who.Name == string(id) {
		if v, ok := c.jobs.Load(id); ok && v.(*entropy.Job).Holds(entropy.AssignmentID(who.Token)) {
			return v.(*entropy.Job).Clone()
		}
	}
	return nil
}
