package own

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/analyzer"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/skim"
)

// Once many jobs with the same name have succeeded quickly, the steps of the next one add no information. That job is
// deferred: its steps are held back, and the analyzer sees only the end of its attempt. If the job does anything
// unusual, the held-back steps are passed on after all.

// shortRun is the number of consecutive quick successes after which the steps of jobs with that name are held back. The
// analyzer then misses many normal jobs and overestimates the share of unusual ones. The error is at most 1/shortRun,
// because every unusual job resets the count.
const shortRun = 500

// routine reports whether e is a normal next event for a short job.
func (j *job) routine(e *entropy.Event, attrs *skim.JobAttrs) bool {
	switch e.Type {
	case entropy.JobSubmitted, entropy.JobAssigned:
		return true
	case entropy.JobReleased:
		return attrs.Cause == entropy.CauseReturned
	case jobs.JobStarted:
		return j.granted || e.TS.Sub(j.assigned) < minAnomalousWait
	case entropy.JobSucceeded:
		return j.running && e.TS.Sub(j.started) < minAnomalousWait
	}
	return false
}

// followRun counts consecutive short jobs and decides whether to hold back (defer) the steps of j. Call it before
// applying e to the job. If e is unusual for a short job, followRun appends the steps held back so far.
func (m *Mapper) followRun(all []analyzer.Observation, j *job, e *entropy.Event, attrs *skim.JobAttrs) []analyzer.Observation {
	switch {
	case j.name == "", j.untimed:
	case !j.routine(e, attrs):
		m.runs.remove(j.name)
		return j.catchUp(all, e.TS, e.Source.System)
	case e.Type == entropy.JobSubmitted:
		j.deferred = attrs.State == entropy.Pending && m.crowded() && m.runs.get(j.name) >= shortRun
	case e.Type == entropy.JobSucceeded:
		m.runs.put(j.name, m.runs.get(j.name)+1)
	case e.Type == entropy.JobAssigned && j.deferred:
		if len(m.underWay) == cap(m.underWay) {
			m.dropFollowed()
			m.underWay = slices.Grow(m.underWay, len(m.underWay))
		}
		m.underWay, m.source = append(m.underWay, j), e.Source.System
	}
	return all
}

// Overdue appends the steps, with their original times, of jobs that were expected to be short but have not ended.
// Call it every few seconds; otherwise a short job that hangs is never detected.
func (m *Mapper) Overdue(all []analyzer.Observation, now time.Time) []analyzer.Observation {
	for _, j := range m.underWay {
		if now.Sub(j.assigned) >= minAnomalousWait {
			all = j.catchUp(all, now, m.source)
		}
	}
	m.dropFollowed()
	return all
}

func (m *Mapper) dropFollowed() {
	m.underWay = slices.DeleteFunc(m.underWay, func(j *job) bool { return !j.deferred })
}

// catchUp appends the job's steps that were held back. Time in the queue must not be learned, so the "submitted" step
// is dated at the job's assignment, or now if it is still queued.
func (j *job) catchUp(all []analyzer.Observation, now time.Time, source string) []analyzer.Observation {
	if !j.deferred {
		return all
	}
	j.deferred = false
	if j.assigned.IsZero() {
		return j.step(all, entropy.JobSubmitted, now, source, true)
	}
	all = j.step(all, entropy.JobSubmitted, j.assigned, source, true)
	all = j.step(all, entropy.JobAssigned, j.assigned, source, j.granted)
	if j.running {
		all = j.step(all, jobs.JobStarted, j.started, source, false)
	}
	return all
}
