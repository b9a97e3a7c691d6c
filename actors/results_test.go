package actors_test

import (
	"context"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestResultsStayInTheirTenant(t *testing.T) {
	for tenant, want := range map[string]entropy.Code{"alice": "", "bob": entropy.CodeInvalid} {
		inLab(t, func(l *lab) {
			w := l.worker("w")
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
		l.all(entropy.Submission{ID: "sweep", Spec: once(), Array: &entropy.ArraySpec{Last: jobs.MaxAfter}})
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
