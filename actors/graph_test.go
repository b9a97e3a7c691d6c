package actors_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// once returns the spec of a job that has the given dependencies and is not retried.
func once(after ...entropy.JobID) entropy.JobSpec {
	spec := entropy.JobSpec{Command: []string{"true"}, Retry: entropy.RetryPolicy{MaxAttempts: 1}}
	for _, id := range after {
		spec.After = append(spec.After, entropy.Dependency{Job: id})
	}
	return spec
}

// all submits subs in one call.
func (l *lab) all(subs ...entropy.Submission) []entropy.JobID {
	l.t.Helper()
	res, err := l.sys.Submit(context.Background(), subs)
	if err != nil {
		l.t.Fatal(err)
	}
	ids := make([]entropy.JobID, len(res))
	for i := range res {
		ids[i] = res[i].ID
	}
	return ids
}

// end runs the next job of the queue to its end.
func (n *node) end(code int) entropy.JobID {
	n.l.t.Helper()
	h := n.run()
	outcome := jobs.OutcomeSucceeded
	if code != 0 {
		outcome = jobs.OutcomeFailed
	}
	r, err := n.l.sys.Complete(n.ctx, jobs.CompleteRequest{Incarnation: n.incarnation, Items: []jobs.Completion{{JobID: h.JobID, AssignmentID: h.AssignmentID,
		SpoolID: "spool", Outcome: outcome, Reason: entropy.ReasonExit, ExitCode: &code}}})
	if err != nil || r[0].Verdict != jobs.VerdictAccepted {
		n.l.t.Fatal(err, r)
	}
	return h.JobID
}

// states counts the journal's jobs by state.
func (l *lab) states() map[entropy.State]int64 {
	l.t.Helper()
	counts, err := l.journal.Counts(context.Background())
	if err != nil {
		l.t.Fatal(err)
	}
	return counts
}

// proves J-10: 10,000 dependents of one job start when it ends, without a goroutine for each and without quadratic
// work.
func TestFanOut(t *testing.T) {
	testenv.Integration(t)
	inLab(t, func(l *lab) {
		n := l.worker("w1")
		up := l.all(entropy.Submission{ID: "up", Spec: once()})[0]
		l.all(entropy.Submission{ID: "fan", Spec: once(up), Array: &entropy.ArraySpec{Last: 9_999}})
		l.pass(time.Second)
		if got := l.states(); got[entropy.Scheduled] != 10_000 {
			t.Fatalf("%v", got)
		}
		var most atomic.Int64
		l.journal.watch(func() { most.Store(max(most.Load(), int64(runtime.NumGoroutine()))) })
		n.end(0)
		l.pass(time.Second)
		if got := l.states(); got[entropy.Pending] != 10_000 {
			t.Fatalf("%v", got)
		}
		if most.Load() > 4_000 {
			t.Errorf("%d goroutines at once", most.Load())
		}
		if j := l.want("fan", entropy.Pending); j.Array.States[entropy.Pending] != 10_000 {
			t.Errorf("the array: %v", j.Array)
		}
	})
}

// proves J-10: a failure propagates through a whole chain of 1,000 dependents.
func TestChain(t *testing.T) {
	inLab(t, func(l *lab) {
		n := l.worker("w1")
		subs := []entropy.Submission{{ID: "j0", Spec: once()}}
		for i := 1; i < 1000; i++ {
			subs = append(subs, entropy.Submission{ID: entropy.JobID(fmt.Sprint("j", i)), Spec: once(entropy.JobID(fmt.Sprint("j", i-1)))})
		}
		l.all(subs...)
		n.end(1)
		l.pass(time.Second)
		if j := l.want("j999", entropy.Failed); j.Reason != entropy.ReasonDependency || !strings.Contains(j.Message, "j998") {
			t.Errorf("the last: %s %q", j.Reason, j.Message)
		}
		if got := l.states(); got[entropy.Failed] != 1000 {
			t.Errorf("%v", got)
		}
	})
}

// proves J-10, H-2: the dependency graph is rebuilt at startup. If a crash interrupted the handling of a finished job
// or array, its dependents are still resolved.
func TestDependentsSurviveACrash(t *testing.T) {
	inLab(t, func(l *lab) {
		n := l.worker("w1")
		l.all(entropy.Submission{ID: "up", Spec: once()}, entropy.Submission{ID: "arr", Spec: once("up"), Array: &entropy.ArraySpec{Last: 1}},
			entropy.Submission{ID: "down", Spec: once("arr")}, entropy.Submission{ID: "later", Spec: once("down")})
		stop := func(of ...string) {
			l.journal.set(func(ch core.Change) error {
				for _, e := range of {
					if len(ch.Events) > 0 && ch.Events[0].Type == e {
						return entropy.Errorf(entropy.CodeUnavailable, "the process died here")
					}
				}
				return nil
			})
		}
		stop(jobs.JobEligible)
		n.end(0)
		l.want("arr.0", entropy.Scheduled)
		l.crash()
		l.want("arr.0", entropy.Pending)
		l.want("arr.1", entropy.Pending)
		l.want("down", entropy.Scheduled)
		n.register()
		n.end(0)
		l.crash() // the array's count of unfinished members is rebuilt too
		n.register()
		stop(entropy.JobFailed)
		n.end(0)
		l.want("down", entropy.Pending)
		n.end(0)
		l.want("later", entropy.Pending)
	})
}

// proves J-10, H-3: resolving a job's dependencies is retried if the journal was full.
func TestSettleIsRepeated(t *testing.T) {
	inLab(t, func(l *lab) {
		n := l.worker("w1")
		l.all(entropy.Submission{ID: "up", Spec: once()}, entropy.Submission{ID: "down", Spec: once("up")})
		l.journal.set(func(ch core.Change) error {
			if ch.Entity == "job:down" {
				return entropy.Errorf(entropy.CodeDiskFull, "no room")
			}
			return nil
		})
		n.end(0)
		l.pass(20 * time.Second)
		l.want("down", entropy.Scheduled)
		l.journal.set(nil)
		l.pass(10 * time.Second)
		l.want("down", entropy.Pending)
	})
}

// proves J-10: a dependency that ends between the validation of a submission and its commit is not missed, because the
// journal is read again after the commit.
func TestEndDuringSubmission(t *testing.T) {
	inLab(t, func(l *lab) {
		n := l.worker("w1")
		l.all(entropy.Submission{ID: "up", Spec: once()}, entropy.Submission{ID: "other", Spec: once()})
		gate := make(chan struct{})
		l.journal.set(func(ch core.Change) error {
			if ch.Entity == "job:down" && gate != nil {
				g := gate
				gate = nil
				l.journal.mu.Unlock() // let other appends proceed while this one waits
				<-g
				l.journal.mu.Lock()
			}
			return nil
		})
		done := make(chan error, 1)
		g := gate
		go func() {
			_, err := l.sys.Submit(context.Background(), []entropy.Submission{{ID: "down", Spec: once("up", "other")}})
			done <- err
		}()
		l.pass(time.Millisecond)
		n.end(0)
		close(g)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		l.want("down", entropy.Scheduled)
		n.end(0)
		l.want("down", entropy.Pending)
	})
}

// proves J-5: the journal detects a group submission and a single submission with the same ID. An actor that found no
// job before the group created it does not keep reporting the job as missing.
func TestGroupBesideActors(t *testing.T) {
	inLab(t, func(l *lab) {
		n := l.worker("w1")
		// Make the job's actor cache "not found".
		_, _ = l.sys.Ack(n.ctx, jobs.AckRequest{Incarnation: n.incarnation, Items: []entropy.Held{{JobID: "g", AssignmentID: "a"}}})
		l.all(entropy.Submission{ID: "g", Spec: once(), Atomic: true})
		j, err := l.sys.Cancel(context.Background(), "g", entropy.Operation{})
		if err != nil || j.State != entropy.Canceled {
			t.Fatalf("%+v, %v", j, err)
		}
		same := []entropy.Submission{{ID: "same", Spec: once(), Atomic: true}}
		lone := []entropy.Submission{{ID: "same", Spec: once()}}
		results := make(chan entropy.SubmitResult, 20)
		for i := range 20 {
			subs := [][]entropy.Submission{same, lone}[i%2]
			go func() {
				res, err := l.sys.Submit(context.Background(), subs)
				if err != nil {
					t.Error(err)
					res = []entropy.SubmitResult{{}}
				}
				results <- res[0]
			}()
		}
		created := 0
		for range 20 {
			if r := <-results; r.Error != nil {
				t.Error(r.Error)
			} else if r.Created {
				created++
			}
		}
		if created != 1 {
			t.Errorf("it was created %d times", created)
		}
	})
}

// proves J-14: a repeated operation on an array or by filter is carried out once.
func TestBulkOperationOnce(t *testing.T) {
	inLab(t, func(l *lab) {
		ctx := context.Background()
		l.all(entropy.Submission{ID: "arr", Spec: once(), Array: &entropy.ArraySpec{Last: 99}})
		hold := entropy.BulkRequest{Verb: entropy.VerbHold, IDs: []entropy.JobID{"arr"}, Operation: entropy.Operation{ID: "h"}}
		if _, err := l.sys.Bulk(ctx, hold); err != nil {
			t.Fatal(err)
		}
		l.want("arr.99", entropy.Pending)
		if j := l.job("arr.50"); !j.Held {
			t.Fatal("it is not held")
		}
		if _, err := l.sys.Release(ctx, "arr", entropy.Operation{ID: "r"}); err != nil {
			t.Fatal(err)
		}
		if _, err := l.sys.Bulk(ctx, hold); err != nil { // repeat it, as if the reply had been lost
			t.Fatal(err)
		}
		if j := l.job("arr.50"); j.Held {
			t.Error("a repeat held it again")
		}
	})
}

// A request spares the jobs and arrays in Except, with their retries and the members that are not created yet.
func TestBulkExcept(t *testing.T) {
	testenv.Integration(t)
	inLab(t, func(l *lab) {
		ctx := context.Background()
		l.all(entropy.Submission{ID: "retried", Spec: once(), Array: &entropy.ArraySpec{Last: 1}},
			entropy.Submission{ID: "large", Spec: once(), Array: &entropy.ArraySpec{Last: 99_999}},
			entropy.Submission{ID: "spared", Spec: once()}, entropy.Submission{ID: "chosen", Spec: once()})
		if _, err := l.sys.Cancel(ctx, "retried", entropy.Operation{}); err != nil {
			t.Fatal(err)
		}
		if _, err := l.sys.Retry(ctx, "retried", entropy.Operation{}); err != nil {
			t.Fatal(err)
		}
		r := entropy.BulkRequest{Verb: entropy.VerbCancel, Filter: entropy.JobFilter{Queue: "default"}, Except: []entropy.JobID{"retried", "large", "spared"}}
		for _, r.DryRun = range []bool{true, false} {
			var matched int64
			for more := true; more; more = r.Filter.Cursor != "" {
				reply, err := l.sys.Bulk(ctx, r)
				if err != nil {
					t.Fatal(err)
				}
				matched, r.Filter.Cursor = matched+reply.Matched, reply.Next
			}
			if matched != 1 {
				t.Errorf("dry run %v: %d jobs matched", r.DryRun, matched)
			}
		}
		l.want("chosen", entropy.Canceled)
		l.want("large.99999", entropy.Pending)
	})
}
