package activity

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/peers"
)

const (
	// leastDue is the lower limit of member.due. A heartbeat within this time of the previous one never counts as late.
	leastDue = 6 * time.Second
	// leastReports is how many progress reports are needed to know a job's usual pauses.
	leastReports = 3
)

// count adds gap, the time since the previous heartbeat, to m.stalled. It ignores the gap if the heartbeat is late,
// because then the job may not be at fault: its host may have been suspended, or unable to deliver a checkpoint. The
// threshold for lateness adapts to the worker's heartbeat interval.
func (m *member) count(gap time.Duration) {
	due := max(m.due, leastDue)
	if gap <= due {
		m.stalled += gap
	}
	m.due = max(leastDue, min(gap, due)*3/2)
}

// advance records that the attempt made progress at the given time, unless later progress is already recorded.
func (r *run) advance(at time.Time) {
	if at.After(r.active) {
		r.active = at
		for i := range r.members {
			r.members[i].stalled = 0
		}
	}
}

// observe returns the attempt's data for stuck-job detection. The time without progress grows only when heartbeats
// arrive, never from the clock alone.
func (r *run) observe(l limits, now time.Time) peers.Observation {
	if c := r.job.Checkpoints; len(c) > 0 {
		r.advance(c[len(c)-1].At)
	}
	if slices.ContainsFunc(r.members, func(m member) bool {
		return m.phase == jobs.PhaseSetup && (m.sample.Quiet == nil || m.sample.Quiet.D() < l.quiet)
	}) {
		r.advance(now)
	}
	o := peers.Observation{Moved: r.active, OutsideCommand: !r.commandRuns()}
	var stalls []time.Duration
	for rank, m := range r.members {
		switch {
		case r.ended(rank), m.phase == jobs.PhaseSent: // the member has no process
		case now.Sub(m.at) > m.due:
			return o
		default:
			stalls = append(stalls, m.stalled)
		}
	}
	if len(stalls) == 0 {
		return o
	}
	pause, known := r.rhythm()
	o.Fresh, o.Stalled, o.NoRhythm = true, max(0, slices.Min(stalls)-2*pause), !known
	return o
}

// commandRuns reports whether the latest heartbeat of any of the job's hosts showed its command running.
func (r *run) commandRuns() bool {
	for rank, m := range r.members {
		if !r.ended(rank) && !m.at.IsZero() && m.phase == "" {
			return true
		}
	}
	return false
}

// rhythm returns the longest pause between the job's progress reports, and whether there were enough reports to trust
// that value. For a job that has never reported progress, it returns 0 and true.
func (r *run) rhythm() (pause time.Duration, known bool) {
	switch {
	case r.moved.IsZero(), slices.ContainsFunc(r.members, func(m member) bool { return m.changes >= leastReports }):
		return r.longest, true
	case slices.ContainsFunc(r.members, func(m member) bool { return m.reports >= leastReports }):
		// The watcher missed the reports, for example before a restart. Use the time since the attempt's start as an upper bound.
		return max(r.longest, r.moved.Sub(*cmp.Or(r.attempt().StartedAt, &r.since))), true
	}
	return r.longest, false
}
