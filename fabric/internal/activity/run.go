package activity

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/accounting"
)

// run holds what the watcher knows about the current attempt of a running job.
type run struct {
	job     *entropy.Job
	since   time.Time // when the watcher first saw the attempt, or last saw it in setup
	members []member  // one entry per host, by rank; nil before the first heartbeat

	moved   time.Time     // when the job's progress report last changed
	longest time.Duration // the longest interval between two such changes
	active  time.Time     // time of the last sign of progress, such as a report, checkpoint or new phase

	prepared time.Time // the last heartbeat that showed a download or a setup; zero if none did

	series  series
	notices []jobs.JobNotice
	queued  []string // the kinds of notices that were already queued for sending
}

// member holds the latest heartbeat data for one host of a running attempt.
type member struct {
	at       time.Time
	phase    jobs.Phase
	sample   jobs.Sample
	progress jobs.Progress
	reports  int64 // number of progress reports, as counted by the worker
	changes  int64 // heartbeats that had a new report

	due     time.Duration // the next heartbeat is on time if it arrives within this interval
	stalled time.Duration // time since the run's last progress, counting only periods covered by heartbeats
}

func (r *run) attempt() *entropy.Attempt {
	all := r.job.Attempts
	return &all[slices.IndexFunc(all, func(t entropy.Attempt) bool { return t.AssignmentID == r.job.Lease.AssignmentID })]
}

// hear records a heartbeat. Any change in the progress report counts as progress, because a job may restart its counter
// in each training epoch, or report its progress only in the note.
func (r *run) hear(h *entropy.Held, now time.Time) {
	t := r.attempt()
	if r.members == nil {
		r.members = make([]member, max(1, len(t.Members)))
	}
	m := &r.members[max(0, t.Member(h.AssignmentID))]
	before := *m
	m.count(now.Sub(cmp.Or(m.at, r.since)))
	m.at, m.phase, m.sample = now, h.Phase, jobs.Sample{}
	if h.Spooled {
		m.phase = jobs.PhaseSent
	}
	if s := h.Sample; s != nil && len(s.GPUs) <= jobs.MaxDevices {
		m.sample, m.reports = *s, s.Reports
	}
	if h.Progress != nil {
		m.progress = h.Progress.Bounded()
	}
	if m.phase == jobs.PhaseInputs || m.phase == jobs.PhaseSetup || m.phase == jobs.PhaseReady {
		r.prepared = now
	}
	switch {
	case m.phase == jobs.PhaseInputs && m.sample.Read != nil && (before.sample.Read == nil || *before.sample.Read != *m.sample.Read):
		r.since = now
		r.advance(now) // its download has received more
	case m.phase == jobs.PhaseSetup || m.phase == jobs.PhaseReady:
		r.since = now // the first pause between reports starts after the setup
	case m.progress != before.progress || m.reports > max(1, before.reports):
		r.longest, r.moved = max(r.longest, min(now.Sub(r.moved), now.Sub(r.since))), now
		m.changes++
		r.advance(now)
	case m.phase != before.phase:
		r.advance(now)
	}
}

func (r *run) ended(rank int) bool {
	all := r.attempt().Members
	return len(all) > 0 && all[rank].End != ""
}

// allSetUp reports whether a multi-node job has finished its setup on every host. A host whose process has already
// exited counts only once its success is recorded.
func (r *run) allSetUp() bool {
	for rank, t := range r.attempt().Members {
		m := &r.members[rank]
		if t.End != entropy.EndSucceeded && (t.End != "" || m.at.IsZero() || m.phase != "" && m.phase != jobs.PhaseReady) {
			return false
		}
	}
	return true
}

// samples returns the latest usage sample of each of the job's hosts, by rank. An entry is the zero value if the job
// has ended on that host, or its worker has sent no heartbeat within the lease TTL.
func (r *run) samples(now time.Time) []jobs.Sample {
	all := make([]jobs.Sample, len(r.members))
	for rank, m := range r.members {
		if !r.ended(rank) && now.Sub(m.at) <= r.job.Lease.TTL.D() {
			all[rank] = m.sample
		}
	}
	return all
}

// total returns the job's resource usage, summed over its hosts. It returns nil if no host has been measured.
func (r *run) total(now time.Time) *jobs.Sample {
	all := r.samples(now)
	if !slices.ContainsFunc(all, func(s jobs.Sample) bool { return s.Output != nil }) {
		return nil
	}
	for rank, t := range r.attempt().PerHost() {
		if r.ended(rank) {
			all[rank] = accounting.Summary(&t)
			all[rank].CPUs, all[rank].Memory, all[rank].GPUs = new(0.0), new(int64(0)), nil
		} else if len(all[rank].GPUs) == 0 {
			all[rank].GPUs = accounting.Summary(&t).GPUs // list the assigned GPUs, with unknown usage
		}
	}
	sum := accounting.Sum(all)
	sum.Quiet = r.quiet(now)
	return &sum
}

// quiet returns how long the job has been inactive on all of its hosts, or nil if that is unknown for any host.
func (r *run) quiet(now time.Time) (shortest *entropy.Duration) {
	for rank, s := range r.samples(now) {
		m := &r.members[rank]
		switch {
		case r.ended(rank), m.phase == jobs.PhaseReady, m.phase == jobs.PhaseSetup && m.sample.Output == nil: // the member has no process
		case s.Quiet == nil:
			return nil
		case shortest == nil || *s.Quiet < *shortest:
			shortest = s.Quiet
		}
	}
	if c := r.job.Checkpoints; shortest != nil && len(c) > 0 {
		return new(min(*shortest, entropy.Duration(max(0, now.Sub(c[len(c)-1].At)))))
	}
	return shortest
}
