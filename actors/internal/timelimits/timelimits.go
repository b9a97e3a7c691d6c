// Package timelimits tracks the new time limits that workers have not answered yet.
package timelimits

import (
	"cmp"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Pending indexes the unanswered limits by worker. The zero value is empty. It is safe for concurrent use.
type Pending struct {
	mu      sync.Mutex
	workers map[entropy.WorkerID]map[entropy.AssignmentID]request
}

type request struct {
	job   entropy.JobID
	limit jobs.TimeLimit
}

// Changed applies a committed change, and returns the workers that have a request for the job. before may be nil.
func (p *Pending) Changed(before, j *entropy.Job) (asked []entropy.WorkerID) {
	if len(j.Edits) == 0 {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range cmp.Or(before, j).PendingLimits() {
		delete(p.workers[cmp.Or(before, j).Holder(l.AssignmentID)], l.AssignmentID)
	}
	for _, l := range j.PendingLimits() {
		w := j.Holder(l.AssignmentID)
		if p.workers == nil {
			p.workers = make(map[entropy.WorkerID]map[entropy.AssignmentID]request)
		}
		if p.workers[w] == nil {
			p.workers[w] = make(map[entropy.AssignmentID]request)
		}
		p.workers[w][l.AssignmentID], asked = request{j.ID, l}, append(asked, w)
	}
	return asked
}

// Of returns the limits to send to a worker.
func (p *Pending) Of(w entropy.WorkerID) (limits []jobs.TimeLimit) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.workers[w] {
		limits = append(limits, r.limit)
	}
	slices.SortFunc(limits, func(a, b jobs.TimeLimit) int { return cmp.Compare(a.AssignmentID, b.AssignmentID) })
	return limits
}

// Job returns the job of an assignment about which a worker was asked, or "".
func (p *Pending) Job(w entropy.WorkerID, id entropy.AssignmentID) entropy.JobID {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.workers[w][id].job
}
