package missing

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// maxPerWorker limits the unknown jobs that are remembered for one worker.
const maxPerWorker = 1000

// Jobs holds the workers' reports of jobs that the journal lacks. Each heartbeat repeats them, so they need no storage.
// The zero value is ready for concurrent use.
type Jobs struct {
	mu       sync.Mutex
	reported map[entropy.WorkerID][]jobs.UnknownJob
}

// Heard replaces a worker's report with that of its heartbeat.
func (u *Jobs) Heard(w entropy.WorkerID, h *jobs.Heartbeat) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.reported == nil {
		u.reported = make(map[entropy.WorkerID][]jobs.UnknownJob)
	}
	u.reported[w] = slices.Clone(h.Unknown[:min(len(h.Unknown), maxPerWorker)])
}

// Alarms returns an alarm for each unknown job of a tenant, or of all tenants if it is "".
func (u *Jobs) Alarms(workers []entropy.WorkerInfo, tenant string, now time.Time) (all []service.Alarm) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for i := range workers {
		w := &workers[i]
		for k := range u.reported[w.ID] {
			j := &u.reported[w.ID][k]
			outdated := w.State != jobs.WorkerAlive && (now.After(j.Until) || reasons.Removed.In(w.Reason))
			if !outdated && (tenant == "" || tenant == j.Tenant) {
				all = append(all, jobAlarm(w.ID, j))
			}
		}
	}
	return limit(all, alarms.UnknownJob, "the cluster has no record of %d more jobs; the workers' logs name them")
}

func jobAlarm(w entropy.WorkerID, j *jobs.UnknownJob) service.Alarm {
	job := fmt.Sprintf("job %.200s", j.JobID)
	if j.Name != "" {
		job += fmt.Sprintf(" %.100q", j.Name)
	}
	if user, _ := rights.User(j.Submitter); j.Tenant != "" {
		job += fmt.Sprintf(" of %.200s (tenant %.200s)", cmp.Or(user, "an unknown user"), j.Tenant)
	}
	end := "was stopped"
	if j.Outcome == jobs.OutcomeSucceeded || j.Outcome == jobs.OutcomeFailed {
		end = string(j.Outcome)
	}
	a := alarms.New(alarms.UnknownJob, fmt.Sprintf("%s/%.200s/%.200s", w, j.Tenant, j.AssignmentID),
		"%s %s on worker %s, and the cluster has no record of that run, as after a restore", job, end, w)
	a.Hint = fmt.Sprintf("its output and files stay there in %.1000s until %s", j.Directory, j.Until.UTC().Format("2006-01-02 15:04 MST"))
	if j.More > 0 {
		a.Hint += fmt.Sprintf("; the worker's log names %d more of this tenant", j.More)
	}
	return a
}
