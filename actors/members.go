package actors

import (
	"cmp"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy"
)

// memberLeases indexes the members of multi-node jobs by worker. It omits member 0, which holds the job's own
// lease. It is updated in commit order, and is safe for concurrent use.
type memberLeases struct {
	mu      sync.Mutex
	workers map[entropy.WorkerID]map[entropy.AssignmentID]memberLease
}

type memberLease struct {
	job                   entropy.JobID
	incarnation, claimSeq uint64
}

// changed applies a committed change. before is nil for a new job.
func (l *memberLeases) changed(before, j *entropy.Job) {
	if j.Spec.Nodes == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if before != nil {
		for _, m := range before.Members() {
			delete(l.workers[m.WorkerID], m.AssignmentID)
			if len(l.workers[m.WorkerID]) == 0 {
				delete(l.workers, m.WorkerID)
			}
		}
	}
	for rank, m := range j.Members() {
		if rank == 0 || m.End != "" {
			continue
		}
		if l.workers == nil {
			l.workers = make(map[entropy.WorkerID]map[entropy.AssignmentID]memberLease)
		}
		if l.workers[m.WorkerID] == nil {
			l.workers[m.WorkerID] = make(map[entropy.AssignmentID]memberLease)
		}
		l.workers[m.WorkerID][m.AssignmentID] = memberLease{j.ID, m.Incarnation, m.ClaimSeq}
	}
}

// of returns the assignments of multi-node job members that run on worker w.
func (l *memberLeases) of(w entropy.WorkerID) (held []entropy.Held) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, m := range l.workers[w] {
		held = append(held, entropy.Held{JobID: m.job, AssignmentID: id})
	}
	slices.SortFunc(held, func(a, b entropy.Held) int { return cmp.Compare(a.AssignmentID, b.AssignmentID) })
	return held
}

// lastClaim returns a worker's latest claim (request for jobs) and the assignments that answered it. The arguments are
// what the journal knows, which omits the members of multi-node jobs that l indexes. lastClaim adds those.
func (l *memberLeases) lastClaim(w entropy.WorkerID, incarnation, seq uint64, items []entropy.Held) (uint64, uint64, []entropy.Held) {
	for _, h := range l.of(w) {
		l.mu.Lock()
		m := l.workers[w][h.AssignmentID]
		l.mu.Unlock()
		switch newer := cmp.Or(cmp.Compare(m.incarnation, incarnation), cmp.Compare(m.claimSeq, seq)); {
		case newer > 0:
			incarnation, seq, items = m.incarnation, m.claimSeq, []entropy.Held{h}
		case newer == 0:
			items = append(items, h)
		}
	}
	return incarnation, seq, items
}
