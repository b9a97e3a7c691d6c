package jobs

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// OutageWindow is how close together workers must go down to count as one outage.
const OutageWindow = 2 * time.Minute

// Outage describes the workers that went down within the last [OutageWindow].
type Outage struct {
	Down  []core.WorkerID // workers that stopped responding or rebooted
	Fleet int             // len(Down) plus the number of responding workers
}

// explains reports whether the outage accounts for j's loss on worker w. It does if at least half of the fleet is down,
// and w is not the only worker that is down. Other workers do not count if j is running on them or was recently lost on
// them, because j itself may have crashed them.
func (o *Outage) explains(j *Job, w core.WorkerID, now time.Time) bool {
	if o == nil {
		return false
	}
	others := 0
	for _, down := range o.Down {
		victim := func(t Attempt) bool {
			if t.EndedAt == nil {
				return t.WorkerID == down && len(t.Members) == 0 // the hosts of a multi-node attempt do count toward an outage
			}
			return t.WorkerID == down && t.Counted == CountLoss && now.Sub(*t.EndedAt) < 2*OutageWindow
		}
		if down != w && !slices.ContainsFunc(j.Attempts, victim) {
			others++
		}
	}
	return others > 0 && 2*(others+1) >= o.Fleet
}

// Refund stops counting the loss of an assignment if Outage explains it. Otherwise, or if the loss was not counted, it
// has no effect.
type Refund struct {
	AssignmentID core.AssignmentID
	Outage       *Outage
}

func (c Refund) decide(j *Job, now time.Time) (Decision, error) {
	t := j.attempt(c.AssignmentID)
	if t == nil || t.Counted != CountLoss || j.State.Terminal() || !c.Outage.explains(j, t.WorkerID, now) {
		return Decision{Repeat: true}, nil
	}
	return one(JobRefunded, now, JobAttrs{AssignmentID: t.AssignmentID, WorkerID: t.WorkerID, Cause: CauseOutage}), nil
}

// progressed reports whether a new checkpoint should reset the job's count of lost attempts. It must differ from the
// stored checkpoints. Otherwise a job that saves the same state and then crashes its host would be retried forever.
func (j *Job) progressed(manifest CheckpointPart) bool {
	return j.Losses > 0 && !slices.ContainsFunc(j.Checkpoints, func(c Checkpoint) bool { return c.Manifest == manifest })
}

// applyRefunded stops counting one assignment against the job's retry limits. If id is "", it does so for all lost
// attempts.
func (j *Job) applyRefunded(id core.AssignmentID) {
	if id != "" {
		j.refund(id)
		return
	}
	for i := range j.Attempts {
		if t := &j.Attempts[i]; t.Counted == CountLoss {
			j.refund(t.AssignmentID)
		}
	}
	j.Losses, j.LossOn = 0, nil // this also clears the losses of attempts that were dropped from the record
}
