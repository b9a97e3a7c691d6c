package accounting

import (
	"cmp"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Key identifies one hour of one user's work on one worker.
type Key struct {
	Hour                             int64 // the start of the hour, in Unix seconds
	Principal, Tenant, Queue, Worker string
}

// Totals are the figures of an [service.UsageRow] that can be added; times are in seconds.
// The journal stores them in the order of [Columns].
type Totals [len(Columns)]float64

// Columns names the elements of [Totals].
var Columns = [...]string{"attempts", "wait", "cpu", "cpu_measured", "cpu_used", "cpu_lost", "gpu", "gpu_measured", "gpu_used", "gpu_lost"}

const (
	attempts = iota
	wait
	cpu
	cpuMeasured
	cpuUsed
	cpuLost
	gpu
	gpuMeasured
	gpuUsed
	gpuLost
)

// Plus returns the sum of t and o.
func (t Totals) Plus(o Totals) Totals {
	for i := range t {
		t[i] += o[i]
	}
	return t
}

// NeedsEvents reports whether a job's record lacks something that [Past] needs: old attempts,
// or the checkpoints of failed ones.
func NeedsEvents(j *entropy.Job) bool {
	return len(j.Attempts) >= jobs.MaxAttemptsKept-1 || j.Spec.Named != nil && len(j.Attempts) > 0 ||
		j.Spec.Checkpoint != nil && slices.ContainsFunc(j.Attempts, wasted)
}

func wasted(t entropy.Attempt) bool {
	return t.End == jobs.EndFailed || t.End == entropy.EndLost || t.End == jobs.EndPreempted && t.Stuck
}

// History reconstructs, from a job's events, the attempts and checkpoint times that the job's record no longer holds.
// The zero value is empty.
type History struct {
	job      entropy.Job
	attempts map[entropy.AssignmentID]entropy.Attempt
	saved    map[entropy.AssignmentID]time.Time // the last checkpoint of each attempt
}

// Add processes the job's next event. If an earlier release has pruned the job's first events, the remaining ones are ignored.
func (h *History) Add(event entropy.Event) error {
	if event.Version != h.job.Version+1 {
		return nil
	}
	e, err := jobs.DecodeJobEvent(event)
	if err != nil {
		return err
	}
	switch e.Type {
	case entropy.JobSubmitted:
		h.attempts, h.saved = make(map[entropy.AssignmentID]entropy.Attempt), make(map[entropy.AssignmentID]time.Time)
	case entropy.JobAssigned: // a new attempt may evict an old one from the job's record
		for _, t := range h.job.Attempts {
			h.attempts[t.AssignmentID] = t
		}
	case jobs.JobCheckpointed:
		h.saved[jobs.AttemptOf(e.Attrs.AssignmentID)] = e.TS
	}
	return h.job.Apply(e)
}

// allAttempts returns all of a job's attempts in order, including the old ones that its record no longer holds.
func (h *History) allAttempts(j *entropy.Job) []entropy.Attempt {
	all := slices.Clone(j.Attempts)
	for id, t := range h.attempts {
		if !slices.ContainsFunc(j.Attempts, func(o entropy.Attempt) bool { return o.AssignmentID == id }) {
			all = append(all, t)
		}
	}
	slices.SortFunc(all, func(a, b entropy.Attempt) int { return a.Number - b.Number })
	return all
}

// Past calls add with a job's resource use in each hour, except for the time of an attempt that is still running.
func Past(j *entropy.Job, h *History, add func(Key, Totals)) {
	all := h.allAttempts(j)
	for i := range all {
		if t := &all[i]; t.StartedAt != nil {
			if chargeStart(j, all[:i], t, add); t.EndedAt != nil {
				chargeTime(j, t, h.saved[t.AssignmentID], *t.EndedAt, add)
			}
		}
	}
}

// Running calls add with the use that [Past] omits, up to now.
func Running(j *entropy.Job, now time.Time, add func(Key, Totals)) {
	for i := range j.Attempts {
		if t := &j.Attempts[i]; t.StartedAt != nil && t.EndedAt == nil {
			chargeTime(j, t, time.Time{}, now, add)
		}
	}
}

func keyOf(j *entropy.Job, t *entropy.Attempt) Key {
	return Key{Principal: j.Principal, Tenant: j.TenantName(), Queue: cmp.Or(j.SpecOf(t).Queue, jobs.DefaultQueue), Worker: string(t.WorkerID)}
}

// chargeStart counts a started attempt and its wait.
func chargeStart(j *entropy.Job, earlier []entropy.Attempt, t *entropy.Attempt, add func(Key, Totals)) {
	ready := &j.CreatedAt // when the attempt began to wait; nil if the job itself requested the delay
	for _, e := range slices.Backward(earlier) {
		if e.StartedAt != nil {
			if ready = e.EndedAt; e.End == jobs.EndSnoozed || j.Spec.Actor && !wasted(e) {
				ready = nil
			}
			break
		}
	}
	start, first := *t.StartedAt, Totals{attempts: 1}
	if e := j.EligibleAt; ready != nil && e != nil && e.After(*ready) && !e.After(start) {
		ready = e
	}
	if ready != nil {
		first[wait] = max(0, start.Sub(*ready).Seconds())
	}
	spread(keyOf(j, t), start, start, first, add)
}

// chargeTime counts the time of a started attempt. saved is the time of its last checkpoint, or zero.
func chargeTime(j *entropy.Job, t *entropy.Attempt, saved, now time.Time, add func(Key, Totals)) {
	key, start := keyOf(j, t), *t.StartedAt
	if len(t.Members) == 0 && !wasted(*t) { // the common case, without allocating a list of hosts
		end := endOf(t, t, 0, now)
		spread(key, start, end, totalsOf(t, end.Sub(start)), add)
		return
	}
	last := lastEnd(t, now)
	if t.EndedAt != nil && last.After(*t.EndedAt) { // idle hosts are not charged beyond the attempt's end
		last = *t.EndedAt
	}
	for rank, host := range t.PerHost() {
		key.Worker = string(host.WorkerID)
		end := endOf(t, &host, rank, now)
		spread(key, start, end, totalsOf(&host, end.Sub(start)), add)
		if host.End != entropy.EndLost && last.After(end) { // a host that finishes early stays allocated, so charge its idle time
			idle := totalsOf(&host, last.Sub(end))
			idle[cpuUsed], idle[gpuUsed], idle[gpuMeasured] = 0, 0, idle[gpu]
			spread(key, end, last, idle, add)
			end = last
		}
		if from := cmp.Or(saved, start); wasted(*t) && end.After(from) {
			lost := totalsOf(&host, end.Sub(from))
			spread(key, from, end, Totals{cpuLost: lost[cpu], gpuLost: lost[gpu]}, add)
		}
	}
}

// lastEnd returns when the last host of an attempt stopped working.
func lastEnd(t *entropy.Attempt, now time.Time) (last time.Time) {
	for rank, host := range t.PerHost() {
		if end := endOf(t, &host, rank, now); end.After(last) {
			last = end
		}
	}
	return last
}

// endOf returns when one host of an attempt stopped working, as far as is known.
func endOf(t, host *entropy.Attempt, rank int, now time.Time) time.Time {
	silent := t.SilentSince
	if len(t.Members) > 0 {
		silent = t.Members[rank].SilentSince
	}
	switch {
	case host.EndedAt == nil:
		return now
	case host.Usage != nil && host.Usage.Wall > 0 && silent != nil: // the host lost contact and may have run past the recorded end
		return t.StartedAt.Add(host.Usage.Wall.D())
	case host.Usage != nil && host.Usage.Wall > 0: // the recorded end is too late if an outage delayed the report
		return t.StartedAt.Add(min(host.EndedAt.Sub(*t.StartedAt), host.Usage.Wall.D()))
	case silent != nil && host.End != entropy.EndSucceeded:
		return *silent
	}
	return *host.EndedAt
}

// Ran returns the duration that is charged for an attempt. A running attempt is charged up to now.
func Ran(t *entropy.Attempt, now time.Time) time.Duration {
	if t.StartedAt == nil {
		return 0
	}
	return max(0, lastEnd(t, now).Sub(*t.StartedAt))
}

func totalsOf(host *entropy.Attempt, held time.Duration) (t Totals) {
	seconds, s := max(0, held.Seconds()), Summary(host)
	t[cpu] = seconds * Units(cmp.Or(host.Resources[entropy.ResourceCPU], entropy.Unit))
	if s.CPUTime != nil {
		t[cpuMeasured], t[cpuUsed] = t[cpu], s.CPUTime.D().Seconds()
	}
	for _, share := range host.GPUs {
		t[gpu] += seconds * Units(share.Amount)
	}
	measured, busy := MeasuredGPUs(host.GPUs, s.GPUs)
	t[gpuMeasured], t[gpuUsed] = seconds*measured, seconds*busy
	return t
}

// spread divides totals evenly over the time from start to end.
func spread(key Key, start, end time.Time, t Totals, add func(Key, Totals)) {
	if !end.After(start) {
		end = start.Add(time.Nanosecond)
	}
	for at := start; at.Before(end); {
		hour, part := at.Truncate(time.Hour), t
		length := min(end.Sub(at), time.Hour-at.Sub(hour))
		share := float64(length) / float64(end.Sub(start))
		for i := range part {
			part[i] *= share
		}
		key.Hour, at = hour.Unix(), at.Add(length)
		add(key, part)
	}
}
