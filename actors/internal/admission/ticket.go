package admission

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Ticket proves that a job, or an array with its members, has passed the checks of a [Request].
type Ticket struct {
	owner    string
	lineage  *jobs.Lineage
	refused  error
	extra    int  // additional queue quota that the job needs; see restartGrowth
	reserved bool // the job is within its tenant's limits, and this is not a dry run
}

// OfArray returns the ticket for the members of a large array that are created after its admission.
func OfArray(a *jobs.Array) *Ticket {
	return &Ticket{owner: a.Principal, lineage: a.Lineage, reserved: true}
}

// Err returns the error that rejects this particular job, or nil.
func (t *Ticket) Err() error { return t.refused }

// Submit returns the command that creates a job. It panics unless [Request.Reserve] has accepted the ticket.
func (t *Ticket) Submit(j *jobs.GroupJob, number uint64) jobs.Submit {
	t.mustBeValid()
	return jobs.Submit{Spec: j.Spec, SpecHash: j.Hash, Hold: j.Hold, Inherited: j.Inherited, Number: number, Principal: t.owner, Lineage: t.lineage}
}

// Own sets the array's owner and lineage from the ticket. It panics unless [Request.Reserve] has accepted the ticket.
func (t *Ticket) Own(a *jobs.Array) {
	t.mustBeValid()
	a.Principal, a.Lineage = t.owner, t.lineage
}

func (t *Ticket) mustBeValid() {
	if t == nil || !t.reserved || t.refused != nil {
		panic("admission: a job is being created that was not admitted")
	}
}

// Tickets are the tickets of a group, by the ID of the job or array.
type Tickets map[entropy.JobID]*Ticket

// Of returns the ticket of a job, or else of its array.
func (ts Tickets) Of(j *jobs.GroupJob) *Ticket {
	if t := ts[j.ID]; t != nil || j.Spec.Array == nil {
		return t
	}
	return ts[j.Spec.Array.Of]
}
