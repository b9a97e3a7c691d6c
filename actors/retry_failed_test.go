package actors_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// tick is long enough to resolve dependencies and give jobs distinct timestamps, but too short for a lease to expire.
const tick = 10 * time.Millisecond

// failedNumbers returns the numbers of all jobs that have run and failed, whether retried or not.
func (l *lab) failedNumbers() (numbers []uint64) {
	page, err := l.sys.Jobs(l.t.Context(), entropy.JobFilter{States: []entropy.State{entropy.Failed}, Limit: entropy.MaxBatch})
	l.wantCode(err, "")
	for _, j := range page.Jobs {
		if j.Reason != entropy.ReasonDependency {
			numbers = append(numbers, j.Number)
		}
	}
	return numbers
}

// recover retries all jobs that have run and failed, and returns the items of the reply.
func (l *lab) recover() []jobs.BulkItem { return l.retryFailed(l.t.Context(), l.failedNumbers()...) }

func (l *lab) retryFailed(ctx context.Context, numbers ...uint64) []jobs.BulkItem {
	l.t.Helper()
	if l.pass(tick); len(numbers) == 0 {
		return nil
	}
	reply, err := l.sys.Bulk(ctx, entropy.BulkRequest{Verb: entropy.VerbRetry, Failed: numbers, Dependents: true, Operation: entropy.Operation{ID: entropy.NewID()}})
	l.wantCode(err, "")
	l.pass(tick)
	return reply.Items
}

func (l *lab) wantRecovered(n int) []jobs.BulkItem {
	l.t.Helper()
	items := l.recover()
	for _, it := range items {
		l.wantCode(it.Err(), "")
	}
	if len(items) != n {
		l.t.Fatalf("retried %v, want %d jobs", items, n)
	}
	return items
}

func TestRetryFailedSkipsAJobWhoseOriginalRanAgain(t *testing.T) {
	for _, original := range []entropy.JobID{"job", "job.0"} {
		inLab(t, func(l *lab) {
			w, sub := l.worker("w"), entropy.Submission{ID: "job", Spec: once()}
			if original != sub.ID {
				sub.Array = &entropy.ArraySpec{}
			}
			l.all(sub)
			w.end(1)
			l.wantRecovered(1)
			w.end(1)
			_, err := l.sys.Retry(l.t.Context(), original, entropy.Operation{})
			l.wantCode(err, "")
			l.wantRecovered(0)
			done := w.end(0)
			l.wantRecovered(0)

			// A rerun of a successful job counts as a new job, so it is retried if it fails.
			_, err = l.sys.Retry(l.t.Context(), done, entropy.Operation{})
			if sub.Array != nil { // a repaired member keeps its result
				l.wantCode(err, entropy.CodeConflict)
				return
			}
			l.wantCode(err, "")
			w.end(1)
			l.wantRecovered(1)
		})
	}
}

func TestRetryFailedTwiceAtOnce(t *testing.T) {
	inLab(t, func(l *lab) {
		w, t := l.worker("w"), l.t
		for range 10 {
			l.submit(once())
			w.end(1)
		}
		var both sync.WaitGroup
		for range 2 {
			both.Go(func() {
				if _, err := l.sys.Bulk(t.Context(), entropy.BulkRequest{Verb: entropy.VerbRetry, Failed: l.failedNumbers()}); err != nil {
					t.Error(err)
				}
			})
		}
		if both.Wait(); l.states()[entropy.Pending] != 10 {
			t.Errorf("jobs by state: %v", l.states())
		}
	})
}

func TestRetryFailedKeepsAnArraysLimit(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.worker("w")
		l.all(entropy.Submission{ID: "sweep", Spec: once(), Array: &entropy.ArraySpec{Last: 2, MaxRunning: 1}})
		w.end(1)
		w.end(1)
		if items := l.recover(); len(items) != 1 || entropy.ErrorCode(items[0].Err()) != entropy.CodeConflict {
			l.t.Fatalf("while the array runs: %v", items)
		}
		w.end(0)
		if again := l.job(l.wantRecovered(1)[0].New); again.Array.Count != 2 || len(w.claim(4)) != 1 {
			t.Errorf("the retry should run its two members one at a time: %+v", again.Array)
		}
	})
}

func TestRetryFailedRunsEachDependentOnce(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.worker("w")
		l.all(entropy.Submission{ID: "sweep", Spec: once(), Array: &entropy.ArraySpec{Last: 1}}, entropy.Submission{ID: "single", Spec: once()})
		l.all(entropy.Submission{ID: "one", Spec: once("sweep.1")}, entropy.Submission{ID: "merge", Spec: once("sweep", "single")},
			entropy.Submission{ID: "report", Spec: once("merge", "one")})
		for range 2 {
			for range 3 {
				w.end(1)
			}
			l.wantRecovered(5)
		}
		for range 6 {
			w.end(0)
			l.pass(time.Second)
		}
		if l.wantRecovered(0); l.states()[entropy.Succeeded] != 6 || l.states()[entropy.Pending] > 0 {
			t.Errorf("jobs by state: %v", l.states())
		}
	})
}

// Retrying a dependency creates a copy of its dependent. The copy fails as long as another dependency is still failed,
// so the dependent runs only once.
func TestADependentOfSeveralRetriesRunsOnce(t *testing.T) {
	for _, order := range [][]entropy.JobID{{"sweep", "prep", "fetch"}, {"prep", "fetch", "sweep"}, {"fetch", "sweep", "prep"}} {
		for _, array := range []*entropy.ArraySpec{nil, {}} {
			inLab(t, func(l *lab) {
				w := l.worker("w")
				l.all(entropy.Submission{ID: "sweep", Spec: once(), Array: &entropy.ArraySpec{}},
					entropy.Submission{ID: "prep", Spec: once()}, entropy.Submission{ID: "fetch", Spec: once()})
				l.all(entropy.Submission{ID: "publish", Spec: once(order...), Array: array}, entropy.Submission{ID: "mail", Spec: once("publish", "prep")})
				for range order {
					w.end(1)
				}
				for i, id := range order {
					l.pass(time.Second)
					if i == 1 { // add a dependent of the original "publish", which already has a retry
						l.all(entropy.Submission{ID: "late", Spec: once("publish")})
						l.pass(time.Second)
					}
					_, err := l.sys.Bulk(l.t.Context(), entropy.BulkRequest{Verb: entropy.VerbRetry, IDs: []entropy.JobID{id}, Dependents: true})
					l.wantCode(err, "")
					l.pass(time.Second)
					w.end(0)
				}
				for range 3 {
					l.pass(time.Second)
					w.end(0)
				}
				l.pass(time.Second)
				if s := l.states(); s[entropy.Succeeded] != 6 || s[entropy.Pending]+s[entropy.Scheduled] > 0 {
					t.Errorf("order %v, array %v: jobs by state: %v", order, array != nil, s)
				}
			})
		}
	}
}

func TestAMultiNodeJobBlamesTheMemberThatFailed(t *testing.T) {
	inLab(t, func(l *lab) {
		id, nodes := l.running(2)
		nodes[1].complete(nodes[1].held[0], jobs.OutcomeFailed)
		l.pass(time.Second)
		nodes[0].complete(nodes[0].held[0], jobs.OutcomeFailed)
		if got := l.job(id).FailedOn(); len(got) != 1 || string(got[0]) != nodes[1].reg.Hostname {
			t.Errorf("it failed on %v, want %s", got, nodes[1].reg.Hostname)
		}
	})
}

// The dependents of the original job are retried even if an earlier plain retry, which did not include them, has also failed.
func TestRetryFailedRunsTheDependentsOfEarlierRuns(t *testing.T) {
	for _, retried := range []entropy.JobID{"prep", "train"} {
		for _, array := range []*entropy.ArraySpec{nil, {}} {
			inLab(t, func(l *lab) {
				w := l.worker("w")
				l.all(entropy.Submission{ID: "prep", Spec: once(), Array: array})
				l.all(entropy.Submission{ID: "train", Spec: once("prep"), Array: array}, entropy.Submission{ID: "mail", Spec: once("train")})
				w.end(1)
				l.pass(time.Second)
				_, err := l.sys.Retry(l.t.Context(), retried, entropy.Operation{})
				if l.wantCode(err, ""); retried == "prep" {
					w.end(1)
				}
				l.wantRecovered(3)
				for range 3 {
					w.end(0)
					l.pass(time.Second)
				}
				if s := l.states(); s[entropy.Succeeded] != 3 || s[entropy.Pending]+s[entropy.Scheduled] > 0 {
					t.Errorf("after a retry of %s, array %t: jobs by state: %v", retried, array != nil, s)
				}
			})
		}
	}
}

// A user has cloned a dependent so that the clone waits for a retry, and that retry fails too. A bulk retry must then
// rerun the clone, but not the original dependent as well.
func TestAClonedDependentRunsOnce(t *testing.T) {
	inLab(t, func(l *lab) {
		w, other := l.worker("w"), once("prep")
		other.Name = "other"
		l.all(entropy.Submission{ID: "prep", Spec: once()}, entropy.Submission{ID: "publish", Spec: once("prep")}, entropy.Submission{ID: "other", Spec: other})
		w.end(1)
		l.pass(time.Second)
		retry, err := l.sys.Retry(t.Context(), "prep", entropy.Operation{})
		l.wantCode(err, "")
		l.all(entropy.Submission{ID: "clone", Spec: once(retry.ID)})
		w.end(1)
		if items := l.wantRecovered(3); slices.ContainsFunc(items, func(it jobs.BulkItem) bool { return it.ID == "publish" }) {
			t.Errorf("retried %v", items)
		}
	})
}

func TestRetryFailedRevivesNoCanceledArray(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.worker("w")
		l.all(entropy.Submission{ID: "sweep", Spec: once(), Array: &entropy.ArraySpec{Last: 2}})
		w.end(1)
		l.cancel("sweep")
		if items := l.recover(); len(items) != 1 || items[0].Error == nil || l.states()[entropy.Pending] > 0 {
			t.Errorf("items %v, jobs by state %v", items, l.states())
		}
	})
}

func TestRetryFailedRunsOnlyTheListedJobsAndOnlyOnce(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.worker("w")
		l.all(entropy.Submission{ID: "sweep", Spec: once(), Array: &entropy.ArraySpec{Last: 1}},
			entropy.Submission{ID: "listed", Spec: once()}, entropy.Submission{ID: "pay", Spec: once()})
		for range 4 {
			w.end(1)
		}
		numbers := []uint64{l.job("sweep.1").Number, l.job("listed").Number, l.job("listed").Number}
		if items := l.retryFailed(l.t.Context(), numbers...); l.states()[entropy.Pending] != 2 {
			l.t.Fatalf("items %v, jobs by state %v", items, l.states())
		}
		w.end(1)
		w.end(1)
		l.crash()
		if items := l.retryFailed(l.t.Context(), numbers...); len(items) > 0 {
			t.Errorf("the second time: %v", items)
		}
	})
}

func TestRetryFailedLeavesAnotherUsersDependentFailed(t *testing.T) {
	for _, array := range []*entropy.ArraySpec{nil, {}} {
		inLab(t, func(l *lab) {
			w, admin := l.worker("w"), core.WithPrincipal(l.t.Context(), core.Principal{Role: core.RoleAdmin, Name: "other"})
			l.all(entropy.Submission{ID: "prep", Spec: once(), Array: array}, entropy.Submission{ID: "publish", Spec: once("prep"), Array: array})
			w.end(1)
			items := l.retryFailed(admin, l.failedNumbers()...)
			if len(items) != 2 || items[0].ID != "publish" || items[1].ID != "prep" || l.states()[entropy.Pending] != 1 {
				l.t.Fatalf("items %v, jobs by state %v", items, l.states())
			}
			l.wantCode(items[0].Err(), entropy.CodeConflict)
		})
	}
}
