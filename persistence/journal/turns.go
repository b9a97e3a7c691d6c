package journal

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// wakeOf returns a job's wake_ms. A named actor with messages, undelivered effects or unfinished children always has one,
// even after its end, so that the index finds it for a restart and for the queries below.
func wakeOf(j *entropy.Job) timeColumn {
	at := j.WakeAt()
	switch {
	case !at.IsZero():
		return milli(&at)
	case j.Actor.Unsettled():
		return timeColumn{never, true}
	}
	return timeColumn{}
}

const (
	// neededSenders selects the finished actors whose outboxes or mailboxes are not empty yet.
	neededSenders = "SELECT ordinal FROM job WHERE wake_ms IS NOT NULL AND +finished_ms IS NOT NULL"
	// unsettledCommits restricts events to the commits that may hold the spec of a child that is not started yet.
	unsettledCommits = " v WHERE v.entity IN (SELECT ordinal FROM job WHERE wake_ms IS NOT NULL) AND +v.type = '" + jobs.JobTurnsCommitted + "'"
)

// never is a wake_ms that is not reached: the start of the year 2200.
const never int64 = 7_258_118_400_000
