package jobs

import (
	"cmp"
	"time"
)

// Elapsed returns the time from the job's first start to its end, or to now while it runs. The value does not advance
// while the job is lost or waits for another attempt, and is 0 before the first start.
func (j *Job) Elapsed(now time.Time) time.Duration {
	if j.StartedAt == nil {
		return 0
	}
	end := j.FinishedAt
	if a := j.representativeAttempt(); end == nil && a != nil && j.State != Running {
		end = cmp.Or(a.SilentSince, a.EndedAt, &a.AssignedAt)
	}
	return max(0, cmp.Or(end, &now).Sub(*j.StartedAt))
}
