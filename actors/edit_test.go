package actors_test

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

func (l *lab) sweep(tenant string) {
	l.all(entropy.Submission{ID: entropy.JobID(tenant), Array: &entropy.ArraySpec{Last: 2, MaxFailures: 1, MaxRunning: 1},
		Spec: entropy.JobSpec{Tenant: tenant, Command: []string{"false"}, Retry: entropy.RetryPolicy{MaxAttempts: 1}}})
}

// proves J-14: while one tenant's edit takes long, another tenant's sweep stops and can be canceled.
func TestEditDelaysOnlyItsTenant(t *testing.T) {
	inLab(t, func(l *lab) {
		l.sweep("a")
		l.sweep("b")
		w := l.worker("w")
		unlock := l.sys.LockEdits("a")
		for _, h := range []entropy.Held{w.run(), w.run()} {
			w.complete(h, jobs.OutcomeFailed)
		}
		if l.pass(time.Second); l.job("a").Stopped || !l.job("b").Stopped {
			l.t.Error("only the other tenant's sweep should have stopped")
		}
		l.cancel("b")
		unlock()
		if l.pass(time.Second); !l.job("a").Stopped {
			l.t.Error("the sweep did not stop after the edit")
		}
	})
}

func TestEditRespectsTheFloor(t *testing.T) {
	inLab(t, func(l *lab) {
		l.sweep("a")
		l.parts.room = 0
		for size, want := range map[int]entropy.Code{10: "", 3000: entropy.CodeDiskFull} {
			change := entropy.SpecChange{Set: entropy.JobSpec{Command: []string{strings.Repeat("x", size)}}}
			if _, err := l.sys.Edit(l.t.Context(), "a", entropy.EditRequest{Change: change}); entropy.ErrorCode(err) != want {
				l.t.Errorf("an edit of %d bytes: %v", size, err)
			}
		}
	})
}
