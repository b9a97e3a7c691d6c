package job

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// presume remembers that the job's worker seems to have rebooted, if that did not end the lease because the report may
// come from a clone of the worker. If the lease then expires, the reboot is recorded as the cause, so that the job uses
// no more of its retry budget than after a proven reboot. A restart of the control plane forgets this, and the lease
// expires like any other.
func (a *Actor) presume(cmd jobs.JobCommand) {
	end, ok := cmd.(jobs.EndLease)
	if !ok || !end.Unproven || end.Cause != jobs.CauseRebooted || !a.job.Holds(end.AssignmentID) {
		return
	}
	if a.presumed == nil {
		a.presumed = make(map[entropy.AssignmentID]jobs.EndLease)
	}
	end.Unproven, end.Before = false, 0
	a.presumed[end.AssignmentID] = end
}

// expiry returns the command that ends an assignment whose lease has expired.
func (a *Actor) expiry(id entropy.AssignmentID, worker entropy.WorkerID) jobs.EndLease {
	if end, ok := a.presumed[id]; ok {
		return end
	}
	return jobs.EndLease{AssignmentID: id, Cause: jobs.CauseLeaseExpired, Message: "no heartbeat from " + string(worker) + " since " + a.heardAt(id, worker)}
}
