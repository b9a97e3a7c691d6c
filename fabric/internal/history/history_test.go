package history

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

var day = time.Date(2026, 3, 12, 0, 0, 0, 0, time.UTC)

// run returns a job with one attempt, which may still be running.
func run(id, worker string, from, to time.Duration, end jobs.AttemptEnd) *entropy.Job {
	j := &entropy.Job{ID: entropy.JobID(id), Spec: entropy.JobSpec{Name: "train"}}
	return attempt(j, worker, from, to, end)
}

// attempt returns a copy of j with one more attempt.
func attempt(j *entropy.Job, worker string, from, to time.Duration, end jobs.AttemptEnd) *entropy.Job {
	c := j.Clone()
	a := entropy.Attempt{Number: len(c.Attempts) + 1, AssignmentID: entropy.AssignmentID(fmt.Sprint(j.ID, "-", len(c.Attempts)+1)), WorkerID: entropy.WorkerID(worker), StartedAt: new(day.Add(from)), End: end}
	if end != "" {
		a.EndedAt = new(day.Add(to))
	}
	c.Attempts = append(c.Attempts, a)
	return c
}

func keeper(now *time.Duration) *Keeper { return New(func() time.Time { return day.Add(*now) }) }

func of(h jobs.History, worker string) jobs.WorkerHistory {
	i := slices.IndexFunc(h.Workers, func(w jobs.WorkerHistory) bool { return string(w.ID) == worker })
	if i < 0 {
		return jobs.WorkerHistory{}
	}
	return h.Workers[i]
}

// proves O-2: a lost attempt is linked to its retry on another host, even if the loss happened before the Keeper started.
func TestTornAndTiedOn(t *testing.T) {
	now := 10 * time.Hour
	k := keeper(&now)
	lost := run("a", "lab-2", time.Hour, 3*time.Hour, entropy.EndLost)
	k.Follow([]core.Change{{Before: lost, State: attempt(lost, "lab-4", 3*time.Hour+time.Minute, 0, "")}}) // arrives before Load
	k.Load([]*entropy.Job{lost, run("b", "lab-2", time.Hour, 2*time.Hour, entropy.EndSucceeded)}, nil, nil)
	h := k.History(day)
	from, to := of(h, "lab-2"), of(h, "lab-4")
	if from.Lanes != 2 || len(from.Stints) != 2 || len(to.Stints) != 1 || to.Stints[0].To != nil {
		t.Fatalf("%+v", h)
	}
	if to.Stints[0].After != from.Stints[slices.IndexFunc(from.Stints, func(s jobs.Stint) bool { return s.End == entropy.EndLost })].ID {
		t.Errorf("%+v does not go on from %+v", to, from)
	}
}

// proves O-2: thousands of short jobs are merged into a few stints (bars on the timeline), and none is counted twice.
func TestBriefJobsAreOneStint(t *testing.T) {
	now := time.Hour
	k := keeper(&now)
	k.Load(nil, nil, nil)
	for i := range 5000 {
		from := time.Duration(i) * 100 * time.Millisecond
		id := fmt.Sprint("j", i)
		begun := run(id, "w", from, 0, "")
		done := run(id, "w", from, from+90*time.Millisecond, entropy.EndSucceeded)
		k.Follow([]core.Change{{State: begun}})
		k.Follow([]core.Change{{Before: begun, State: done}})
		k.Follow([]core.Change{{Before: done, State: done}}) // an unrelated change to the finished job
	}
	w := of(k.History(day), "w")
	total := 0
	for _, s := range w.Stints {
		total += s.Jobs
	}
	if len(w.Stints) > 12 || total != 5000 || w.Lanes != 1 {
		t.Errorf("%d stints of %d jobs in %d lanes", len(w.Stints), total, w.Lanes)
	}
}

// proves O-2: the history has a bounded size, and reports the time from which it is complete.
func TestForgets(t *testing.T) {
	now := 20 * time.Hour
	k := keeper(&now)
	k.Load(nil, nil, nil)
	for i := range maxStints + 10_000 {
		from := time.Duration(i) * time.Second
		k.Follow([]core.Change{{State: run(fmt.Sprint("j", i), fmt.Sprint("w", i%50), from, from+time.Second, jobs.EndFailed)}})
	}
	h := k.History(day)
	n := 0
	for _, w := range h.Workers {
		n += len(w.Stints)
	}
	if n > maxStints || n < maxStints/4 || !h.From.After(day) {
		t.Errorf("%d stints since %s", n, h.From)
	}
}

func TestAbsences(t *testing.T) {
	now := time.Hour
	k := keeper(&now)
	k.Load(nil, []*jobs.Worker{{ID: "w", State: jobs.WorkerAlive, BootID: "1"}}, nil)
	k.Follow([]core.Change{{State: &jobs.Worker{ID: "w", State: jobs.WorkerLost, BootID: "1", LostAt: new(day.Add(time.Hour))}}})
	now = 2 * time.Hour
	k.Follow([]core.Change{{State: &jobs.Worker{ID: "w", State: jobs.WorkerAlive, BootID: "2"}}})
	a := of(k.History(day), "w").Away
	if len(a) != 1 || a[0].To == nil || a[0].To.Sub(a[0].From) != time.Hour || a[0].Reason != "started anew" {
		t.Errorf("%+v", a)
	}
}

func TestRates(t *testing.T) {
	now := 10 * time.Minute
	k := keeper(&now)
	k.Follow([]core.Change{{Events: []entropy.Event{{Type: entropy.JobSubmitted}, {Type: entropy.JobFailed}}}})
	now = 13 * time.Minute
	k.Follow([]core.Change{{Events: []entropy.Event{{Type: entropy.JobSucceeded}}}})
	r := k.Rates()
	if r["1m"] != (jobs.Rates{Succeeded: 1}) || r["5m"] != (jobs.Rates{Submitted: 1, Succeeded: 1, Failed: 1}) || r["1h"] != r["5m"] {
		t.Errorf("%+v", r)
	}
	if now = 3 * time.Hour; k.Rates()["1h"] != (jobs.Rates{}) {
		t.Errorf("%+v", k.Rates())
	}
}

// proves O-2: an attempt that was declared lost, but had kept running, is one stint that has not ended.
func TestReturnedAttemptIsOneStint(t *testing.T) {
	now := 3 * time.Hour
	k := keeper(&now)
	k.Load(nil, nil, nil)
	running, lost := run("a", "w", time.Hour, 0, ""), run("a", "w", time.Hour, 2*time.Hour, entropy.EndLost)
	for _, back := range []*entropy.Job{running, run("a", "w", time.Hour, now, entropy.EndSucceeded)} {
		k.Follow([]core.Change{{State: running}, {Before: running, State: lost}, {Before: lost, State: back}})
		if s := of(k.History(day), "w").Stints; len(s) != 1 || s[0].End != back.Attempts[0].End || s[0].After != 0 {
			t.Errorf("%+v", s)
		}
	}
}
