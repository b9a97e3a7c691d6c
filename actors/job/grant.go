package job

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// defersEnd reports whether a command that ends the lease must be postponed. That is so while the worker has a grant
// for the job, which lets it start the job without asking. The timer ends the lease once the grant has expired, unless
// the worker reports on the job first.
//
// Invariant: a job without a lease does not start, so it can be canceled or held at once.
func (a *Actor) defersEnd(cmd jobs.JobCommand) bool {
	end, ok := cmd.(jobs.EndLease)
	if !ok || !a.job.Granted() || end.AssignmentID != a.assignment || a.ackBy <= a.cfg.Listening() {
		return false
	}
	// Remember only the first cause, so that a later registration does not overwrite the report of a reboot.
	if _, known := a.presumed[a.assignment]; !known && (end.Before == 0 || a.job.Lease.Incarnation < end.Before) {
		a.presumed = map[entropy.AssignmentID]jobs.EndLease{a.assignment: end}
	}
	return true
}
