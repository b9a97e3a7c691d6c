package actors_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// rerun retries a job or an array, and returns the new ID.
func (l *lab) rerun(id entropy.JobID) entropy.JobID {
	l.t.Helper()
	l.pass(tick)
	j, err := l.sys.Retry(l.t.Context(), id, entropy.Operation{})
	l.wantCode(err, "")
	l.pass(tick)
	return j.ID
}

// wantListed checks a listing, with pages of several sizes.
func (l *lab) wantListed(ctx context.Context, f entropy.JobFilter, want ...entropy.JobID) {
	l.t.Helper()
	for _, f.Limit = range []int{1, 2, 100} {
		var got []entropy.JobID
		for j, err := range pages.Jobs(ctx, l.sys.Jobs, f) {
			l.wantCode(err, "")
			got = append(got, j.ID)
		}
		if !slices.Equal(got, want) {
			l.t.Errorf("%+v lists %v, want %v", f, got, want)
		}
	}
}

func TestAMemberMeansItsLatestRun(t *testing.T) {
	inLab(t, func(l *lab) {
		ctx, w, failed := l.t.Context(), l.worker("w"), []entropy.State{entropy.Failed}
		l.all(entropy.Submission{ID: "sweep", Spec: once(), Array: &entropy.ArraySpec{Last: 3}})
		for _, code := range []int{0, 1, 1, 1} {
			w.end(code)
		}
		repaired := l.rerun("sweep.1")
		w.end(0)
		first := l.rerun("sweep.2")
		w.end(1)
		second := l.rerun("sweep.2") // beside the first retry, not after it
		w.end(1)

		l.wantListed(ctx, entropy.JobFilter{Array: "sweep"}, "sweep.3", second, repaired, "sweep.0")
		l.wantListed(ctx, entropy.JobFilter{Array: "sweep", States: failed}, "sweep.3", second)
		l.wantListed(ctx, entropy.JobFilter{}, second, repaired, "sweep.3", "sweep.0")
		original := jobs.WithOriginal(ctx, true)
		l.wantListed(original, entropy.JobFilter{Array: "sweep", States: failed}, "sweep.3", "sweep.2", "sweep.1")
		l.wantListed(original, entropy.JobFilter{States: failed}, second, first, "sweep.3", "sweep.2", "sweep.1")
		if j, err := l.sys.Job(original, "sweep"); err != nil || j.Array.States[entropy.Failed] != 3 || l.job("sweep").Array.States[entropy.Failed] != 2 {
			l.t.Errorf("the original array is %+v, %v, and the latest %+v", j.Array, err, l.job("sweep").Array)
		}
		l.want("sweep.1", entropy.Failed) // an ID names one run

		for _, f := range []entropy.JobFilter{{States: failed}, {Array: "sweep"}} {
			if reply, err := l.sys.Bulk(ctx, entropy.BulkRequest{Verb: entropy.VerbRetry, Filter: f, DryRun: true}); err != nil || reply.Matched != 2 {
				l.t.Errorf("%+v selects %d jobs, %v; want 2", f, reply.Matched, err)
			}
		}
		for _, id := range []entropy.JobID{"sweep.1", repaired} {
			_, err := l.sys.Retry(ctx, id, entropy.Operation{})
			l.wantCode(err, entropy.CodeConflict)
		}
		reply, err := l.sys.Bulk(original, entropy.BulkRequest{Verb: entropy.VerbRetry, Filter: entropy.JobFilter{States: failed}})
		if err != nil || len(reply.Items) != 2 || reply.Items[0].ID != second || reply.Items[1].ID != "sweep.3" {
			l.t.Fatalf("retried %+v, %v", reply.Items, err)
		}
	})
}

func TestAnArrayEndsWithItsLatestRuns(t *testing.T) {
	for _, anyOne := range []bool{false, true} {
		inLab(t, func(l *lab) {
			w, wait, ids := l.worker("w"), l.sys.Wait, []entropy.JobID{"sweep"}
			if anyOne {
				wait = l.sys.WaitAny
			}
			l.all(entropy.Submission{ID: "sweep", Spec: once(), Array: &entropy.ArraySpec{Last: 1}})
			w.end(1)
			w.end(1)
			l.rerun("sweep")
			if ended, err := wait(jobs.WithOriginal(l.t.Context(), true), ids, 0); err != nil || len(ended) != 1 || ended[0].State != entropy.Failed {
				l.t.Errorf("the original members: %v, %v", ended, err)
			}
			result := make(chan []*entropy.Job)
			go func() {
				ended, _ := wait(l.t.Context(), ids, time.Hour)
				result <- ended
			}()
			l.pass(tick)
			w.end(0)
			w.end(0)
			began := time.Now()
			if ended := <-result; len(ended) != 1 || ended[0].State != entropy.Succeeded || time.Since(began) > time.Minute {
				l.t.Errorf("after %v: %v", time.Since(began), ended)
			}
		})
	}
}

// A retry by filter repeats only the latest run of a job, and gives the same answer when it is sent again.
func TestABulkRetrySkipsRetriedJobs(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.worker("w")
		l.all(entropy.Submission{ID: "mended", Spec: once()}, entropy.Submission{ID: "broken", Spec: once()})
		w.end(1)
		w.end(1)
		l.rerun("mended")
		w.end(0)
		again := l.rerun("broken")
		w.end(1)
		r := entropy.BulkRequest{Verb: entropy.VerbRetry, Filter: entropy.JobFilter{States: []entropy.State{entropy.Failed}}, Operation: entropy.Operation{ID: "op"}}
		for _, r.DryRun = range []bool{true, false, false} {
			if reply, err := l.sys.Bulk(l.t.Context(), r); err != nil || reply.Matched != 1 || !r.DryRun && (reply.Items[0].ID != again || reply.Items[0].New == "") {
				l.t.Errorf("dry run %t: %+v, %v", r.DryRun, reply, err)
			}
		}
	})
}
