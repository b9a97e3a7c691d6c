package actors

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
)

const (
	// limitTimeout is how long an edit waits for workers to answer a new time limit.
	limitTimeout = 8 * time.Second
	// maxLimitProblems bounds EditResult.Problems.
	maxLimitProblems = 10
)

// followLimits passes a job's new time limit to its workers.
func (s *System) followLimits(before, j *entropy.Job) {
	for _, w := range s.limits.Changed(before, j) {
		s.registry.Notify(w)
	}
}

// recordLimits records a worker's answers. The worker repeats an answer until the request is gone.
func (s *System) recordLimits(w entropy.WorkerID, answers []jobs.TimeLimit) {
	for _, l := range answers {
		if id := s.limits.Job(w, l.AssignmentID); id != "" {
			s.jobs.Tell(string(id), &job.Command{Cmd: l})
		}
	}
}

// awaitLimits waits for the workers of the jobs' running attempts to answer, and describes the attempts that do not have
// the new time limit.
func (s *System) awaitLimits(ctx context.Context, edited []*entropy.Job) (problems []string, err error) {
	limited, cancel := context.WithTimeout(ctx, limitTimeout)
	defer cancel()
	for _, j := range edited {
		if t := j.Awaited(); t != nil {
			problems = append(problems, limitProblem(j, t.WorkerID, "is unreachable; it gets the limit if it reconnects"))
		}
		if j.State != entropy.Running && !j.Granted() {
			continue
		}
		id, assignment := j.ID, j.Lease.AssignmentID
		_, err := s.bell.Wait(limited, func() (_ bool, err error) {
			if j, err = s.cfg.Journal.Job(ctx, id); err != nil {
				return false, err
			}
			return len(j.PendingLimits()) == 0, nil
		}, bell.JobKey(id))
		if err != nil {
			return nil, err
		}
		problems = append(problems, s.limitProblems(j, assignment)...)
	}
	if more := len(problems) - maxLimitProblems; more > 0 {
		problems = append(problems[:maxLimitProblems], fmt.Sprintf("%d more attempts do not have the new time limit", more))
	}
	return problems, nil
}

func (s *System) limitProblems(j *entropy.Job, assignment entropy.AssignmentID) (problems []string) {
	for _, l := range j.PendingLimits() {
		problems = append(problems, limitProblem(j, j.Holder(l.AssignmentID), "has not confirmed it yet, and gets it as soon as possible"))
	}
	i := slices.IndexFunc(j.Attempts, func(t entropy.Attempt) bool { return t.AssignmentID == assignment })
	if i < 0 || len(problems) > 0 {
		return problems
	}
	switch t := &j.Attempts[i]; {
	case t.End == "":
		for _, l := range t.Limits {
			if l.Refused != "" {
				problems = append(problems, limitProblem(j, j.Holder(l.AssignmentID), "refused: "+l.Refused))
			}
		}
	case t.End == entropy.EndLost:
		return []string{limitProblem(j, t.WorkerID, "is unreachable; it gets the limit if it reconnects")}
	case t.Reason == entropy.ReasonTimeout && isLonger(j.Spec.RunTimeout, j.SpecOf(t).RunTimeout):
		return []string{limitProblem(j, t.WorkerID, "had already stopped it")}
	}
	return problems
}

// isLonger compares two time limits, of which 0 means none.
func isLonger(a, b entropy.Duration) bool { return b != 0 && (a == 0 || a > b) }

func limitProblem(j *entropy.Job, w entropy.WorkerID, why string) string {
	return fmt.Sprintf("the current attempt of job %s does not have the new time limit: worker %s %s", shipped.Name(j), w, why)
}
