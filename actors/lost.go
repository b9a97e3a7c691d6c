package actors

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// lostByWorker indexes lost assignments by the unresponsive worker that held them. If that worker registers again
// without one of those jobs, the job can be reassigned at once. The index is updated in commit order, and is safe for
// concurrent use.
type lostByWorker struct {
	mu      sync.Mutex
	workers map[entropy.WorkerID]map[entropy.JobID]entropy.AssignmentID
}

// loadLost indexes the jobs that are already lost at startup.
func (s *System) loadLost(ctx context.Context) error {
	s.lost.workers = make(map[entropy.WorkerID]map[entropy.JobID]entropy.AssignmentID)
	for j, err := range pages.Jobs(ctx, s.cfg.Journal.Jobs, entropy.JobFilter{States: []entropy.State{entropy.Lost}}) {
		if err != nil {
			return err
		}
		s.lost.changed(nil, j)
	}
	return nil
}

// changed applies a committed change. before is nil for a new job.
func (a *lostByWorker) changed(before, j *entropy.Job) {
	if j.State != entropy.Lost && (before == nil || before.State != entropy.Lost) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if before != nil {
		if t := before.Awaited(); t != nil {
			delete(a.workers[t.WorkerID], j.ID)
			if len(a.workers[t.WorkerID]) == 0 {
				delete(a.workers, t.WorkerID)
			}
		}
	}
	if t := j.Awaited(); t != nil {
		if a.workers[t.WorkerID] == nil {
			a.workers[t.WorkerID] = make(map[entropy.JobID]entropy.AssignmentID)
		}
		a.workers[t.WorkerID][j.ID] = t.AssignmentID
	}
}

// of returns the lost assignments of a worker, sorted by job ID.
func (a *lostByWorker) of(w entropy.WorkerID) (lost []entropy.Held) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, assignment := range a.workers[w] {
		lost = append(lost, entropy.Held{JobID: id, AssignmentID: assignment})
	}
	slices.SortFunc(lost, func(x, y entropy.Held) int { return strings.Compare(string(x.JobID), string(y.JobID)) })
	return lost
}
