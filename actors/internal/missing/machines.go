// Package missing raises the alarms about what a cluster once had: workers, GPUs, and jobs that a restore has lost.
package missing

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/presence"
)

// maxAlarms limits the alarms that one call returns. One more counts the rest.
const maxAlarms = 200

func limit(all []service.Alarm, kind, format string) []service.Alarm {
	if len(all) <= maxAlarms {
		return all
	}
	return append(all[:maxAlarms], alarms.New(kind, "", format, len(all)-maxAlarms))
}

// Machines finds the workers and GPUs that are missing, although no admin has retired them. The zero value is ready for
// concurrent use.
type Machines struct {
	enrollments sync.Map // entropy.WorkerID to *auth.Enrollment
}

// EnrollmentChanged records whether a worker was revoked or removed.
func (m *Machines) EnrollmentChanged(e *auth.Enrollment) { m.enrollments.Store(e.ID, e) }

func (m *Machines) retired(id entropy.WorkerID) (revoked, removed bool) {
	v, _ := m.enrollments.Load(id)
	e, ok := v.(*auth.Enrollment)
	return ok && e.Revoked, ok && e.Freed
}

// MarkRemoved shows the absent workers that an admin has removed as having left, and returns workers.
func (m *Machines) MarkRemoved(workers []entropy.WorkerInfo) []entropy.WorkerInfo {
	for i := range workers {
		w := &workers[i]
		if _, removed := m.retired(w.ID); removed && w.State != jobs.WorkerAlive {
			w.State, w.LostAt, w.Reason = jobs.WorkerLeft, nil, reasons.Removed.String()
		}
	}
	return workers
}

// Alarms returns an alarm for each worker that is missing or lacks GPUs. saved has the times of the last heartbeats
// before the control plane's start.
func (m *Machines) Alarms(workers []entropy.WorkerInfo, saved map[entropy.WorkerID]time.Time, now time.Time) []service.Alarm {
	var gpus, absent []service.Alarm
	for i := range workers {
		w := &workers[i]
		since := lastSeen(w, saved[w.ID])
		switch revoked, _ := m.retired(w.ID); {
		case revoked:
		case presence.Missing(&w.Worker, now.Sub(since)):
			a := alarms.New(alarms.WorkerMissing, string(w.ID), "worker %s has been missing since %s", w.ID, since.UTC().Format(time.DateOnly))
			a.Hint = "start it, or if it is gone for good, run: entropy worker rm " + string(w.ID)
			absent = append(absent, a)
		case len(w.MissingDevices) > 0 && (w.State == jobs.WorkerAlive || !presence.Temporary(&w.Worker)):
			gpus = append(gpus, gpuAlarm(&w.Worker))
		}
	}
	return limit(append(gpus, absent...), alarms.WorkerMissing, "%d more workers are missing or lack GPUs")
}

func lastSeen(w *entropy.WorkerInfo, saved time.Time) time.Time {
	switch {
	case w.LostAt != nil:
		return *w.LostAt
	case w.LastHeartbeat != nil:
		return *w.LastHeartbeat
	case saved.After(w.RegisteredAt):
		return saved
	}
	return w.RegisteredAt
}

func gpuAlarm(w *jobs.Worker) service.Alarm {
	var names, indexes []string
	for i := range w.MissingDevices {
		d := &w.MissingDevices[i]
		names, indexes = append(names, d.String()), append(indexes, strconv.Itoa(d.Index))
	}
	a := alarms.New(alarms.GPUMissing, string(w.ID), "worker %s is missing %s", w.ID, strings.Join(names, ", "))
	a.Hint = fmt.Sprintf("check the driver with entropy worker doctor on that host, or if this is intended, run: entropy worker rm %s --gpu %s",
		w.ID, strings.Join(indexes, ","))
	return a
}
