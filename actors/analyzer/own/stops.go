package own

import (
	"encoding/json"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// After a deliberate stop, no event is due until a person or a set time ends it. This file recognizes such stops.

// schedule appends the observations for a schedule's event.
func (m *Mapper) schedule(all []analyzer.Observation, e *entropy.Event) []analyzer.Observation {
	o := analyzer.Observation{Entity: e.EntityID, Step: "fired"}
	switch e.Type {
	case schedules.ScheduleFired:
		if m.pausedSchedules.get(e.EntityID) { // a user fired it, which does not resume it
			return all
		}
	case schedules.SchedulePaused:
		m.pausedSchedules.put(e.EntityID, true)
		o.Hold = true
	case schedules.ScheduleResumed:
		m.pausedSchedules.remove(e.EntityID)
		o.Resume = true
	case schedules.ScheduleDeleted:
		m.pausedSchedules.remove(e.EntityID)
		o.Hold, o.Last = true, true
	case schedules.ScheduleUpdated:
		var attrs struct{ Mark string } // only an update of its times moves a schedule's mark
		if json.Unmarshal(e.Attrs, &attrs) != nil || attrs.Mark == "" {
			return all
		}
		o.Hold, o.Last = true, true
	default:
		return all
	}
	return append(all, o)
}

// takesOutOfService lists the events after which a worker need not come back.
var takesOutOfService = map[string]bool{jobs.WorkerDeparted: true, jobs.WorkerDrained: true, jobs.WorkerWasQuarantined: true}

// worker appends the observations for a worker's event.
func worker(all []analyzer.Observation, e *entropy.Event, id string) []analyzer.Observation {
	if e.Type == jobs.WorkerRestricted || e.Type == jobs.WorkerUnrestricted { // restrictions are responses to anomalies
		return all
	}
	o := analyzer.Observation{Entity: e.EntityID, Step: tail(e.Type), Case: "life/" + id}
	if all = append(all, o); takesOutOfService[e.Type] {
		o.Hold, o.Alone = true, true
		all = append(all, o)
	}
	return all
}

// notePausedQueues reads the paused queues from a new policy.
func (m *Mapper) notePausedQueues(e *entropy.Event) {
	before := len(m.pausedQueues)
	m.pausedQueues = map[string]bool{}
	for _, name := range skim.PausedQueues(e.Attrs) {
		m.pausedQueues[core.Entity(Queue, name)] = true
	}
	if len(m.pausedQueues) < before {
		m.freed = e.TS // the time in a paused queue is not measured
	}
}

// followHold notes whether a job is on hold, and pauses its case if the hold applies at once.
func (j *job) followHold(all []analyzer.Observation, typ string) []analyzer.Observation {
	j.held = typ == jobs.JobHeld || j.held && typ != jobs.JobUnheld
	if typ != jobs.JobHeld || j.name == "" || j.untimed || j.running {
		return all
	}
	return append(all, analyzer.Observation{Entity: j.name, Step: tail(typ), Case: j.caseID, Hold: true, Alone: true})
}

// waitsOnPurpose reports whether an event leaves a job waiting for its start time, its dependencies, or the end of a hold or a pause.
func (m *Mapper) waitsOnPurpose(j *job, e *entropy.Event, attrs *skim.JobAttrs) bool {
	switch e.Type {
	case jobs.JobSnoozed:
		return true
	case entropy.JobAssigned, jobs.JobStarted, jobs.JobReattached:
		return false
	}
	return j.held || m.pausedQueues[j.queue] || e.Type == entropy.JobSubmitted && attrs.State == entropy.Scheduled
}
