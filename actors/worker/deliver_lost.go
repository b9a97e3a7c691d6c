package worker

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/undeclared"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/host/system"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// lostInterval is how often the agent looks for copies that a new supervisor has set aside.
const lostInterval = 2 * time.Second

// deliverLost sends the files of runs that died with the machine or the supervisor, until the session ends. They bypass the
// spool: an entry there would renew the lease, and keep the loss from counting.
func (s *session) deliverLost() {
	var waiting map[entropy.AssignmentID]changesWait
	for {
		refused := map[entropy.AssignmentID]changesWait{}
		for _, ex := range s.n.executors() {
			for _, lost := range undeclared.FindLost(s.n.rootOf(ex)) {
				wait := waiting[lost.Assignment]
				if err := s.deliverLostCopy(&lost, &wait); noRoom(err) {
					refused[lost.Assignment] = wait
				} else if err != nil && !errors.Is(err, errInterrupted) {
					s.n.log.Warn("cannot remove the copy of a lost attempt", slog.String("directory", lost.Files), slog.Any("error", err))
				}
			}
		}
		waiting = refused
		if retry.Sleep(s.ctx, lostInterval) != nil {
			return
		}
	}
}

func (s *session) deliverLostCopy(lost *undeclared.Lost, wait *changesWait) error {
	if err := s.offerAgain(wait, undeclared.MayWait(lost.KeptAt)); err != nil {
		return err
	}
	files := &jobs.FileDelivery{AssignmentID: lost.Assignment, Recovered: true, Pending: true}
	c := jobs.Completion{JobID: lost.Job, AssignmentID: lost.Assignment, Outcome: jobs.OutcomeStopped, Delivery: files}
	verdict := s.reportLost(&c)
	if verdict == jobs.VerdictAccepted {
		list := lost.List()
		problem := s.stagePacked(list.Pack(s.ctx, lost.Files), new(shipped.State), &c, wait)
		if noRoom(problem) && wait.allowed {
			return problem
		}
		if s.ctx.Err() != nil || errors.Is(problem, errInterrupted) || system.Shortage(problem) {
			return errInterrupted
		}
		if files.Pending = false; problem != nil {
			files.Problem = fmt.Sprintf("some files were not stored (%.400s); they stay on the worker in %s for %d days, unless its disk fills up",
				problem.Error(), lost.Files, shipped.KeptDays)
		}
		verdict = s.reportLost(&c)
	}
	if !final(verdict) && verdict != jobs.VerdictNotFound {
		return errInterrupted
	}
	if verdict == jobs.VerdictNotFound { // the attempt's result, if it has one, gets a record of its own
		owner := lost.Owner()
		s.n.recordUnknown(&jobs.UnknownJob{JobID: lost.Job, AssignmentID: lost.Assignment + "-copy", Outcome: c.Outcome,
			Name: owner.JobName, Tenant: owner.Tenant, Submitter: owner.Submitter, Directory: lost.Files}, nil)
	}
	stored := verdict == jobs.VerdictAccepted && files.Problem == ""
	s.n.log.Info("recovered the files of a lost attempt", slog.String("job_id", string(lost.Job)),
		slog.Bool("stored", stored), slog.String("directory", lost.Files))
	return lost.Finish(stored)
}

// reportLost offers or delivers a lost run's files, and returns the verdict.
func (s *session) reportLost(c *jobs.Completion) jobs.Verdict {
	replies, err := s.n.conf.Service.Complete(s.ctx, jobs.CompleteRequest{Incarnation: s.reg.Incarnation, Items: []jobs.Completion{*c}})
	if len(replies) != 1 {
		s.endIfStale(err)
		return jobs.VerdictRetry
	}
	return replies[0].Verdict
}
