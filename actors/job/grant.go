package job

import "github.com/entropy-fabric/entropy"

// defersEnd reports whether a command must be deferred because it would end a grant that the worker may still start.
// The timer then ends the grant once the deadline for starting it has passed, unless the worker reports on it first.
//
// Invariant: a job without a lease does not start, so it can be canceled or held at once.
func (a *Actor) defersEnd(cmd entropy.JobCommand) bool {
	end, ok := cmd.(entropy.EndLease)
	if !ok || !a.job.Granted() || end.AssignmentID != a.assignment || a.ackBy <= a.cfg.Listening() {
		return false
	}
	// The first cause stays, so that a later registration does not hide a reboot.
	if _, known := a.presumed[a.assignment]; !known && (end.Before == 0 || a.job.Lease.Incarnation < end.Before) {
		a.presumed = map[entropy.AssignmentID]entropy.EndLease{a.assignment: end}
	}
	return true
}
