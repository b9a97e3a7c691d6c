package activity

import (
	"cmp"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/telemetry"
	"github.com/entropy-fabric/entropy/internal/analysis/accounting"
)

// Describe returns j with its activity and progress filled in, without modifying j itself. j may be nil.
func (w *Watcher) Describe(j *entropy.Job) *entropy.Job {
	var a jobs.Activity
	var progress *jobs.Progress
	switch {
	case j == nil:
	case j.State == entropy.Running && j.Lease != nil:
		a, progress = w.current(j)
	case j.State == entropy.Succeeded && j.RunnerOf() == "": // a runner's usage follows its messages
		if i := slices.IndexFunc(j.Attempts, func(t entropy.Attempt) bool { return t.End == entropy.EndSucceeded }); i >= 0 {
			a.Notices = sizing(&j.Attempts[i])
		}
	}
	if a.Total == nil && len(a.Notices) == 0 {
		a.Members = nil
	}
	known := a.Total != nil || len(a.Notices) > 0 || !a.PreparedAt.IsZero()
	if !known && progress == nil {
		return j
	}
	c := *j
	if c.Progress = cmp.Or(j.Progress, progress); known {
		c.Activity = new(a)
	}
	return &c
}

func (w *Watcher) current(j *entropy.Job) (a jobs.Activity, progress *jobs.Progress) {
	now := w.now()
	w.mu.Lock()
	defer w.mu.Unlock()
	r := w.runs[j.ID]
	if r == nil || r.job.Lease.AssignmentID != j.Lease.AssignmentID {
		return a, nil
	}
	if a.Total, a.Notices, a.PreparedAt = r.total(now), r.notices, r.prepared.UTC(); len(r.members) > 1 {
		a.Members = r.samples(now)
	}
	if i := slices.IndexFunc(r.members, func(m member) bool { return m.progress != jobs.Progress{} }); i >= 0 {
		progress = new(r.members[i].progress)
	}
	return a, progress
}

// Series returns a running job's resource usage over time, for plotting.
func (w *Watcher) Series(id entropy.JobID) jobs.SampleSeries {
	w.mu.Lock()
	defer w.mu.Unlock()
	points := []jobs.SamplePoint{}
	if r := w.runs[id]; r != nil {
		points = append(points, r.series.points...)
	}
	return jobs.SampleSeries{Points: points}
}

// idleNotices returns the job's notices without the "stuck" notice, which is reported as an alarm instead.
func (r *run) idleNotices() []jobs.JobNotice {
	return slices.DeleteFunc(slices.Clone(r.notices), func(n jobs.JobNotice) bool { return n.Kind == kindStuck })
}

// Notes returns sentences about a job's activity, to be added to the job's explanation.
func (w *Watcher) Notes(id entropy.JobID) (notes []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r := w.runs[id]; r != nil {
		for _, n := range r.idleNotices() {
			notes = append(notes, n.Text)
		}
	}
	return notes
}

// Idle returns the running jobs that show no activity or leave a GPU idle, oldest first. Each job's Activity holds the
// notices that say so.
func (w *Watcher) Idle() (all []*entropy.Job) {
	w.each(func(r *run) {
		if notices := r.idleNotices(); len(notices) > 0 {
			j := r.job.Summary()
			j.Activity, all = &jobs.Activity{Notices: notices}, append(all, j)
		}
	})
	slices.SortFunc(all, func(a, b *entropy.Job) int { return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.ID, b.ID)) })
	return all
}

// Stats returns the metrics of the running jobs.
func (w *Watcher) Stats() (st telemetry.ActivityStats) {
	now := w.now()
	st.Notices = map[string]int{kindStuck: 0, kindQuiet: 0, kindIdleGPU: 0}
	w.each(func(r *run) {
		for _, n := range r.notices {
			st.Notices[n.Kind]++
		}
		s := cmp.Or(r.total(now), new(jobs.Sample))
		if s.CPUs == nil || s.Memory == nil {
			st.Unmeasured++
		} else {
			st.CPUs, st.Memory = st.CPUs+*s.CPUs, st.Memory+*s.Memory
		}
		samples := r.samples(now)
		for rank, host := range r.attempt().PerHost()[:len(samples)] {
			held, busy := accounting.MeasuredGPUs(host.GPUs, samples[rank].GPUs)
			st.GPUs, st.BusyGPUs = st.GPUs+held, st.BusyGPUs+busy
		}
	})
	return st
}
