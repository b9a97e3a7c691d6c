package jobs

import (
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/runnerid"
)

// A runner is retried like any persistent actor until its program has asked for loans, so a failed start backs off and
// prefers another worker. From then on, the end of its attempt ends the job, and the control plane starts another runner.

// RunnerOf returns the kind of named actors whose turns j runs, or "" if j is not a runner.
func (j *Job) RunnerOf() string {
	if !runnerid.Is(j.ID) {
		return ""
	}
	return strings.TrimSuffix(j.Spec.Name, "/")
}

// Serving reports whether j is a runner whose program has asked for loans.
func (j *Job) Serving() bool { return j.Actor != nil && j.Actor.Stateful && runnerid.Is(j.ID) }

// normalizeRunner interprets a runner's snooze or exit with status 0.
func (c *Complete) normalizeRunner(j *Job) {
	switch {
	case c.Outcome != OutcomeSucceeded && !c.snoozes(j):
	case j.Serving():
		c.Outcome, c.ExitCode, c.Snooze = OutcomeSucceeded, nil, false
	default:
		c.Outcome, c.Reason, c.Snooze, c.RetryAfter = OutcomeFailed, ReasonExit, false, 0
		c.Message = "the program exited without asking for messages; it must call current().serve"
	}
}

// endRunner rewrites a decision that ends the attempt of a serving runner, so that it also ends the job.
func endRunner(events []JobEvent) []JobEvent {
	switch last := &events[len(events)-1]; last.Type {
	case JobAttemptFailed:
		last.Type, last.Attrs.RetryAt = JobFailed, nil
	case JobLost, JobRetrying, JobPreempted:
		return append(events, JobEvent{JobCanceled, last.TS, JobAttrs{Reason: ReasonCancel, Message: "it was stopped or lost, and is not retried"}})
	}
	return events
}
