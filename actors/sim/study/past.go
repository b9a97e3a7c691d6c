package study

import (
	"cmp"
	"encoding/csv"
	"io"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Past converts a real cluster's finished jobs to a workload, with the same results and summary as a study. Times are
// relative to the given start time; jobs created earlier are omitted.
func Past(list []*entropy.Job, from time.Time) (Workload, []Result, Summary) {
	list = slices.DeleteFunc(slices.Clone(list), func(j *entropy.Job) bool {
		return !j.State.Terminal() || j.FinishedAt == nil || j.CreatedAt.Before(from)
	})
	slices.SortStableFunc(list, func(a, b *entropy.Job) int {
		return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.ID, b.ID))
	})
	w, results := make(Workload, len(list)), make([]Result, len(list))
	number := make(map[entropy.JobID]int, len(list))
	sum := Summary{Policy: "the lab"}
	var silence time.Duration
	for i, j := range list {
		r := j.Spec.Resources
		w[i] = Job{ID: string(j.ID), Submit: j.CreatedAt.Sub(from), Estimate: j.Spec.RunTimeout.D(),
			CPUs: r[entropy.ResourceCPU], GPUs: r[jobs.ResourceGPU], Memory: r[jobs.ResourceMemory],
			Priority: j.Spec.Priority, Tenant: j.Spec.Tenant, Queue: j.Spec.Queue}
		if len(j.Spec.After) > 0 {
			w[i].After = number[j.Spec.After[len(j.Spec.After)-1].Job]
		}
		number[j.ID] = i + 1
		res := &results[i]
		*res = Result{Submitted: w[i].Submit, End: j.FinishedAt.Sub(from), State: j.State}
		if up := w[i].After; up > 0 {
			res.Submitted = max(res.Submitted, results[up-1].End)
		}
		for k := range j.Attempts {
			if a := &j.Attempts[k]; a.StartedAt != nil && a.EndedAt != nil {
				silence += res.attempt(a, from, &w[i], &sum)
			}
		}
	}
	sum.summarize(w, results)
	if sum.Struck > 0 {
		sum.Notice = silence / time.Duration(sum.Struck)
	}
	sum.Available = 1
	return w, results, sum
}

// attempt adds a finished attempt to r. If the attempt was lost, it returns how long that went undetected.
func (r *Result) attempt(a *entropy.Attempt, from time.Time, j *Job, sum *Summary) (silence time.Duration) {
	start, end := a.StartedAt.Sub(from), a.EndedAt.Sub(from)
	if r.Attempts++; r.Attempts == 1 {
		r.Start = start
	}
	r.Last = start
	if r.struck > 0 {
		sum.recoveries = append(sum.recoveries, start-r.struck)
		r.struck = 0
	}
	switch a.End {
	case entropy.EndSucceeded:
		j.Runtime = end - start
		return 0
	case entropy.EndLost:
		if a.SilentSince != nil {
			silence, end = end-a.SilentSince.Sub(from), a.SilentSince.Sub(from)
		}
		sum.Struck++
		sum.strikes = append(sum.strikes, max(0, end-start))
		r.struck = end
	case jobs.EndPreempted:
		sum.Preemptions++
	}
	r.Lost += max(0, end-start)
	j.Runtime = max(j.Runtime, end-start)
	return silence
}

// Outages reconstructs worker outages from a real cluster's events. Each starts one detection delay (the notice
// argument) before the worker was declared lost, and ends when the worker returned.
func Outages(events []entropy.Event, from, until time.Time, notice time.Duration) (all []Outage) {
	open := map[string]time.Time{}
	add := func(name string, since, end time.Time) {
		if since.Before(from) {
			since = from
		}
		if end.After(since) {
			all = append(all, Outage{since.Sub(from), end.Sub(since), name, ""})
		}
	}
	for i := range events {
		e := &events[i]
		_, name := entropy.SplitEntity(e.EntityID)
		since, lost := open[name]
		switch e.Type {
		case jobs.WorkerWentLost:
			open[name] = e.TS.Add(-notice)
		case jobs.WorkerReturned, jobs.WorkerRegistered:
			if lost {
				add(name, since, e.TS)
				delete(open, name)
			}
		case jobs.WorkerDeparted:
			delete(open, name)
		}
	}
	for name, since := range open {
		add(name, since, until)
	}
	slices.SortFunc(all, func(a, b Outage) int { return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.What, b.What)) })
	return all
}

// WriteOutages writes a table that [ReadOutages] reads.
func WriteOutages(w io.Writer, all []Outage) error {
	out := csv.NewWriter(w)
	if err := out.Write([]string{"at", "for", "what"}); err != nil {
		return err
	}
	for _, o := range all {
		if err := out.Write([]string{decimal(o.At), decimal(o.For), o.What}); err != nil {
			return err
		}
	}
	out.Flush()
	return out.Error()
}
