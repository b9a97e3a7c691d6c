package actors_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
)

func TestResultsStayInTheirTenant(t *testing.T) {
	for tenant, want := range map[string]entropy.Code{"alice": "", "bob": entropy.CodeInvalid} {
		inLab(t, func(l *lab) {
			w := l.worker("w")
			w.reg.Labels = map[string]string{entropy.LabelTrees: "yes"}
			w.register()
			source := l.submit(entropy.JobSpec{Tenant: "alice"})
			w.end(0)
			l.submit(entropy.JobSpec{Tenant: tenant, After: []entropy.Dependency{{Job: source, Into: "x"}}})
			_, err := l.sys.JobResults(w.ctx, w.run())
			l.wantCode(err, want)
		})
	}
}

func TestTooManyMembersToFollowARetry(t *testing.T) {
	inLab(t, func(l *lab) {
		ctx := context.Background()
		l.all(entropy.Submission{ID: "sweep", Spec: once(), Array: &entropy.ArraySpec{Last: entropy.MaxAfter}})
		l.cancel("sweep.0")
		_, err := l.sys.Retry(ctx, "sweep.0", entropy.Operation{})
		l.wantCode(err, "")
		r, err := l.sys.Submit(ctx, []entropy.Submission{{Spec: once("sweep")}})
		if err == nil {
			err = r[0].Err()
		}
		l.wantCode(err, entropy.CodeTooLarge)
	})
}

// proves P-4 (retention): a retry of a pruned array does not stand for a newer array with that ID.
func TestResultsOfARetryIgnoreANewerArray(t *testing.T) {
	inLab(t, func(l *lab) {
		w := l.worker("w")
		w.reg.Labels = map[string]string{entropy.LabelTrees: "yes"}
		w.register()
		retry := once()
		retry.RetryOf, retry.Labels = "sweep", map[string]string{entropy.LabelRetryOf: "sweep"}
		for _, sub := range []entropy.Submission{{ID: "again", Spec: retry}, {ID: "sweep", Spec: once()}} {
			sub.Array = &entropy.ArraySpec{}
			l.all(sub)
			synctest.Wait()
			w.end(0)
			<-time.After(time.Second)
		}
		l.submit(entropy.JobSpec{After: []entropy.Dependency{{Job: "again", Into: "x"}}})
		synctest.Wait()
		_, err := l.sys.JobResults(w.ctx, w.run())
		l.wantCode(err, entropy.CodeInvalid)
	})
}
