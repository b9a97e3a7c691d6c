package actors

import (
	"fmt"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// refusals remembers which workers keep refusing jobs, for the status. It is safe for concurrent use.
type refusals struct {
	mu      sync.Mutex
	workers map[entropy.WorkerID]refusal
}

// refusal is a worker's latest refusal of a job, and its number of refusals since it last started one.
type refusal struct {
	count           int
	at              time.Time
	tenant, message string
}

const (
	alarmingRefusals = 3               // in a row
	refusalsKept     = 2 * time.Minute // several times a refused job's longest backoff
)

// changed updates the refusals after a commit.
func (r *refusals) changed(before, j *entropy.Job) {
	if before == nil || before.State != entropy.Assigned && (before.State != entropy.Pending || j.State != entropy.Running) || j.State == entropy.Assigned {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch a := j.LastAttempt(); {
	case a == nil, j.ActorHeld(), reasons.OnlyWaits(a.Message):
	case a.End == "", a.End == entropy.EndSucceeded:
		delete(r.workers, a.WorkerID)
	case a.End == jobs.EndReleased && a.Message != "" && len(a.Members) == 0 && !j.State.Terminal() && !j.Excludes(a.WorkerID):
		if r.workers == nil {
			r.workers = make(map[entropy.WorkerID]refusal)
		}
		r.workers[a.WorkerID] = refusal{r.workers[a.WorkerID].count + 1, *a.EndedAt, j.TenantName(), a.Message}
	}
}

// alarm returns why a worker keeps refusing jobs, or "". The reason may mention a job's files, so it is hidden from
// callers who are restricted to another tenant.
func (r *refusals) alarm(w entropy.WorkerID, within string, now time.Time) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.workers[w]
	if last.count < alarmingRefusals || now.Sub(last.at) > refusalsKept || within != "" && within != last.tenant {
		return ""
	}
	return fmt.Sprintf("worker %s keeps refusing jobs: %s", w, last.message)
}
