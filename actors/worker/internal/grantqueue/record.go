package grantqueue

import (
	"errors"
	"time"

	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
)

var errLate = errors.New("the start deadline has passed")

// Record is like [spool.Spool.Start], with a deadline on the boot clock; 0 means none. If the write ends after the
// deadline, the jobs may have been canceled or reassigned, so Record removes them again and returns an error.
func Record(s *spool.Spool, starts []spool.Start, startBy time.Duration) (fresh []bool, err error) {
	if fresh, err = s.Start(starts); err != nil || startBy == 0 || boottime.Now() < startBy {
		return fresh, err
	}
	var late []spool.Decision
	for i := range starts {
		if fresh[i] {
			late = append(late, spool.Decision{AssignmentID: starts[i].AssignmentID, Verdict: jobs.VerdictStop})
		}
	}
	if s.Decide(late) == nil {
		return nil, errLate
	}
	return fresh, nil // a job that stays in the spool must run, or it would never end
}
