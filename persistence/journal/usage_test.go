package journal

import (
	"math"
	"path/filepath"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

func TestUsageEqualsTheEventsAfterCutsAndRepair(t *testing.T) {
	t.Parallel()
	path, now := filepath.Join(t.TempDir(), "journal.db"), func() time.Time { return epoch0.Add(20 * 24 * time.Hour) }
	j, claim := open(t, Config{Path: path, Now: now, unsafe: true}), uint64(0)
	for i, failures := range []int{0, 2, 2 * jobs.MaxAttemptsKept, 1, 40} {
		k, s := newTracker(name("job-%d", i)), spec()
		s.Retry.MaxAttempts = 100
		must(t, j, k.submit(t, s))
		for n := range failures + 1 {
			claim++
			must(t, j, k.assign(t, "w", claim))
			must(t, j, k.ack(t))
			if k.now = k.now.Add(time.Duration(n+17) * time.Minute); n < failures {
				must(t, j, k.change(t, jobs.Complete{WorkerID: "w", JobID: k.job.ID,
					AssignmentID: k.lease().AssignmentID, Outcome: jobs.OutcomeFailed, Reason: entropy.ReasonExit}))
				must(t, j, k.requeue(t))
			}
		}
		must(t, j, k.succeed(t))
	}
	for i := range tailBatches + 2 { // the newest batches are never cut
		must(t, j, newTracker(name("waiting-%d", i)).submit(t, spec()))
	}
	var want service.UsageRow
	var last time.Time
	for _, e := range allEvents(t, j, 1000) {
		switch hours := e.TS.Sub(last).Hours(); e.Type {
		case entropy.JobSubmitted:
		case jobs.JobStarted:
			want.Attempts, want.WaitHours = want.Attempts+1, want.WaitHours+hours
		case jobs.JobAttemptFailed:
			want.CPUHours, want.CPULostHours = want.CPUHours+hours, want.CPULostHours+hours
		case entropy.JobSucceeded:
			want.CPUHours += hours
		default:
			continue
		}
		last = e.TS
	}
	check := func(j *Journal, when string) {
		r, err := j.Usage(t.Context(), service.UsageQuery{Tenant: jobs.DefaultTenant})
		got := r.Total
		if off := math.Abs(got.CPUHours-want.CPUHours) + math.Abs(got.CPULostHours-want.CPULostHours) + math.Abs(got.WaitHours-want.WaitHours); err != nil || got.Attempts != want.Attempts || off > 1e-8 {
			t.Errorf("%s: %+v, want %+v: %v", when, got, want, err)
		}
		if r, err := j.Usage(t.Context(), service.UsageQuery{Tenant: "o'ther"}); err != nil || len(r.Rows) > 0 {
			t.Errorf("%s: another tenant has %+v: %v", when, r.Rows, err)
		}
	}
	check(j, "at first")
	for _, jobs := range []int{3, 2} {
		c := Cut{Upto: j.Seq(), Gone: make(map[int64]bool)}
		wantCode(t, j.EachEnded(t.Context(), now(), func(e Ended) error {
			if e.ID <= "job-2" || jobs == 2 {
				c.Gone[e.No] = true
			}
			return nil
		}), "")
		if report, err := j.Cut(t.Context(), c); err != nil || report.Jobs != jobs {
			t.Fatalf("cut: %+v, %v", report, err)
		}
		check(j, "after a cut")
	}
	_, err := Repair(t.Context(), path, path+".new")
	wantCode(t, err, "")
	check(open(t, Config{Path: path + ".new", Now: now}), "after a repair")
}

func TestUsageOfAnAttemptThatOutlivesItsJob(t *testing.T) {
	t.Parallel()
	j, k := open(t, Config{Now: func() time.Time { return epoch0.Add(24 * time.Hour) }, unsafe: true}), newTracker("job")
	must(t, j, k.submit(t, spec()))
	must(t, j, k.assign(t, "w", 1))
	must(t, j, k.ack(t))
	id, started := k.lease().AssignmentID, k.now
	k.now = k.now.Add(time.Minute)
	must(t, j, k.change(t, jobs.EndLease{AssignmentID: id, Cause: jobs.CauseWorkerLost, Silence: time.Second}))
	must(t, j, k.change(t, jobs.Cancel{}))
	k.now = started.Add(10 * time.Hour)
	must(t, j, k.change(t, jobs.Complete{WorkerID: "w", JobID: k.job.ID, AssignmentID: id,
		Outcome: jobs.OutcomeStopped, Usage: &jobs.Usage{Wall: entropy.Duration(10 * time.Hour)}}))
	cut := started.Add(5 * time.Hour)
	before, err := j.Usage(t.Context(), service.UsageQuery{Until: cut})
	wantCode(t, err, "")
	after, err := j.Usage(t.Context(), service.UsageQuery{Since: cut})
	if sum := before.Total.CPUHours + after.Total.CPUHours; err != nil || math.Abs(sum-10) > 1e-6 {
		t.Errorf("two periods have %g of its 10 hours: %v", sum, err)
	}
}

// BenchmarkUsage measures a usage report over 100,000 jobs that are not pruned.
func BenchmarkUsage(b *testing.B) {
	const jobs, batch = 100_000, 500
	j := open(b, Config{Now: func() time.Time { return epoch0.Add(24 * time.Hour) }, unsafe: true})
	for first := 0; first < jobs; first += batch {
		var steps [4][]core.Change
		for i := first; i < first+batch; i++ {
			k := newTracker(name("job-%d", i))
			for step, c := range []core.Change{k.submit(b, spec()), k.assign(b, "w", uint64(i+1)), k.ack(b), k.succeed(b)} {
				steps[step] = append(steps[step], c)
			}
		}
		for _, changes := range steps {
			must(b, j, changes...)
		}
	}
	for b.Loop() {
		if r, err := j.Usage(b.Context(), service.UsageQuery{}); err != nil || r.Total.Attempts != jobs {
			b.Fatalf("%+v: %v", r.Total, err)
		}
	}
}

func TestRepairKeepsReadableUsage(t *testing.T) {
	t.Parallel()
	cfg := Config{unsafe: true, Now: func() time.Time { return epoch0.Add(time.Hour) }}
	j := open(t, cfg)
	runJob(t, j, "readable", "a", 1)
	runJob(t, j, "lost", "w1500", 1)
	noError(t, j.Close())
	raw(t, j.path, `WITH RECURSIVE n(i) AS (SELECT 1000 UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
		INSERT OR IGNORE INTO usage SELECT hour, principal, tenant, queue, 'w' || i, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0 FROM n, usage WHERE worker = 'a'`, "VACUUM")
	corruptPages(t, j.path, "defaultw1500")
	cfg.Path = j.path + ".new"
	if r, err := Repair(bg, j.path, cfg.Path); err != nil || r.Lost == 0 {
		t.Fatalf("%+v: %v", r, err)
	}
	report, err := open(t, cfg).Usage(bg, service.UsageQuery{By: "worker"})
	noError(t, err)
	got := map[string]int{}
	for _, row := range report.Rows {
		got[row.Name] = int(row.Attempts)
	}
	for worker, want := range map[string]int{"a": 1, "w1000": 7, "w1500": 1, "w2000": 7} {
		if got[worker] != want {
			t.Errorf("%s has %d attempts, want %d", worker, got[worker], want)
		}
	}
}
