package results

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// transitPolls bounds a worker's request to about two seconds, within its time to ACK. The worker then gives the job
	// back, so that a long wait takes no slot.
	transitPolls = 8
	// senderGrace is how long after an unsuccessful attempt its files are awaited from a worker that is not sending.
	senderGrace = 10 * time.Minute
	// successGrace is the same for a successful attempt, whose dependents then fail.
	successGrace = 24 * time.Hour
)

// awaitResults is like results, but waits briefly for files in transit.
func (s *Service) awaitResults(ctx context.Context, j *entropy.Job, id entropy.AssignmentID) (jobs.JobResults, error) {
	for poll := 0; ; poll++ {
		results, err := s.results(ctx, j, id)
		if err == nil || !reasons.TransitWait.In(err.Error()) || poll == transitPolls || retry.Sleep(ctx, 8*time.Millisecond<<poll) != nil {
			return results, err
		}
		if j, err = s.jobs.Journal.Job(ctx, j.ID); err != nil {
			return results, err
		}
		if !j.Holds(id) {
			return results, entropy.Errorf(entropy.CodeSuperseded, "the assignment %.64s has ended", id)
		}
	}
}

// checkArrived returns an error while the job must wait for files of j. It notes those that were not stored.
func (d *directory) checkArrived(j *entropy.Job) error {
	for _, t := range shipped.SinceSaved(j) {
		for _, files := range t.Deliveries {
			if files.Problem != "" {
				d.notef("job %s: %s", shipped.Name(j), files.Problem)
			}
			if !j.AwaitsFiles(files.AssignmentID) {
				continue
			}
			sender := shipped.WorkerOf(&t, files.AssignmentID)
			if d.worthWaiting(&t, sender) {
				return entropy.Errorf(entropy.CodeConflict, "%s: those of job %s, from worker %s", reasons.TransitWait, shipped.Name(j), sender)
			}
			d.notef("files of job %s have not arrived from worker %s", shipped.Name(j), sender)
		}
	}
	return nil
}

// worthWaiting reports whether an attempt's pending files are still awaited. If not, they count as lost with their host.
func (s *Service) worthWaiting(t *entropy.Attempt, sender entropy.WorkerID) bool {
	grace := senderGrace
	if t.End == entropy.EndSucceeded {
		grace = successGrace
	}
	if t.EndedAt == nil || s.cluster.Now().Sub(*t.EndedAt) < grace {
		return true
	}
	w, ok := s.cluster.Worker(sender)
	return ok && w.State == jobs.WorkerAlive && (w.Spooled > 0 || w.LastHeartbeat == nil)
}
