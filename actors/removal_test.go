package actors_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// excludesRemoval calls do, and fails the test unless it appends a change of the given kind while pruning is locked out.
func (l *lab) excludesRemoval(kind string, do func()) {
	l.t.Helper()
	lock, excluded := l.sys.RemovalLock().(*sync.RWMutex), false
	l.journal.set(func(ch core.Change) error {
		if k, _ := entropy.SplitEntity(ch.Entity); k != kind {
			return nil
		}
		if excluded = !lock.TryLock(); !excluded {
			lock.Unlock()
		}
		return nil
	})
	do()
	l.journal.set(nil)
	if !excluded {
		l.t.Errorf("a prune can remove jobs while a %s is being recorded", kind)
	}
}

// proves P-4 (retention): a pin is never recorded during a removal, nor for a job that is gone.
func TestPinAndRemovalExcludeEachOther(t *testing.T) {
	inLab(t, func(l *lab) {
		id := l.submit(entropy.JobSpec{})
		l.excludesRemoval(service.KindPolicy, func() {
			l.setPolicy(func(p *entropy.Policy) { p.Retention.Pinned = []entropy.JobID{id} })
		})
		p, err := l.sys.Policy(l.t.Context())
		if err != nil {
			t.Fatal(err)
		}
		p.Retention.Pinned = []entropy.JobID{id, "pruned"}
		_, err = l.sys.SetPolicy(l.t.Context(), p, entropy.Operation{})
		l.wantCode(err, entropy.CodeNotFound)
	})
}

// proves P-4 (retention): no prune removes a dependency between its lookup and the commit of its dependent.
func TestDependentAndRemovalExcludeEachOther(t *testing.T) {
	inLab(t, func(l *lab) {
		up := l.submit(entropy.JobSpec{})
		l.excludesRemoval(entropy.KindJob, func() { l.submit(entropy.JobSpec{After: []entropy.Dependency{{Job: up}}}) })
	})
}

// proves P-4 (retention): if an earlier release pruned some of an array's members, the array's outcome is unknown, so
// it cannot be a new dependency. A dependent job that has already run can still be retried.
func TestDependencyOnPartlyPrunedArray(t *testing.T) {
	inLab(t, func(l *lab) {
		ctx, spec := l.t.Context(), entropy.JobSpec{Command: []string{"true"}}
		dependent := spec
		dependent.After = []entropy.Dependency{{Job: "array"}}
		if _, err := l.sys.Submit(ctx, []entropy.Submission{{ID: "array", Spec: spec, Array: &entropy.ArraySpec{Last: 1}}, {ID: "ran", Spec: dependent}}); err != nil {
			t.Fatal(err)
		}
		w := l.worker("w1")
		for range 3 {
			synctest.Wait()
			h := w.run()
			w.held = nil
			w.complete(h, jobs.OutcomeSucceeded)
		}
		l.want("ran", entropy.Succeeded)
		l.journal.prunedMembers.Store(1)

		_, err := l.sys.Submit(ctx, []entropy.Submission{{Spec: dependent}})
		l.wantCode(err, entropy.CodeConflict)
		if j, err := l.sys.Retry(ctx, "ran", entropy.Operation{}); err != nil || len(j.Spec.After) > 0 {
			t.Errorf("the retry is %+v, %v", j, err)
		}
	})
}

// proves P-4 (retention): a retry does not depend on a newer job that has the ID of a pruned dependency.
func TestRetryAfterDependencyIDIsReused(t *testing.T) {
	inLab(t, func(l *lab) {
		ctx, spec := l.t.Context(), entropy.JobSpec{Command: []string{"true"}}
		dependent := spec
		dependent.After = []entropy.Dependency{{Job: "prep"}}
		subs := []entropy.Submission{{ID: "prep", Spec: spec}, {ID: "ran", Spec: dependent}, {ID: "held", Spec: dependent, Hold: true}}
		if _, err := l.sys.Submit(ctx, subs); err != nil {
			t.Fatal(err)
		}
		w := l.worker("w1")
		for range 2 {
			synctest.Wait()
			h := w.run()
			w.held = nil
			w.complete(h, jobs.OutcomeSucceeded)
		}
		if _, err := l.sys.Cancel(ctx, "held", entropy.Operation{}); err != nil {
			t.Fatal(err)
		}
		l.journal.Store.Forget("job:prep")
		<-time.After(time.Minute) // wait until the pruned job's actor is evicted
		if _, err := l.sys.Submit(ctx, []entropy.Submission{{ID: "prep", Spec: spec, Hold: true}}); err != nil {
			t.Fatal(err)
		}
		if j, err := l.sys.Retry(ctx, "ran", entropy.Operation{}); err != nil || len(j.Spec.After) > 0 {
			t.Errorf("the retry is %+v, %v", j, err)
		}
		_, err := l.sys.Retry(ctx, "held", entropy.Operation{})
		l.wantCode(err, entropy.CodeNotFound)
	})
}

// Members leaves out as many succeeded members as prunedMembers says.
func (m *memory) Members(ctx context.Context, array entropy.JobID) (jobs.ArrayTally, error) {
	t, err := m.Queries.Members(ctx, array)
	if n := m.prunedMembers.Load(); n > 0 && err == nil {
		t.States[entropy.Succeeded] -= n
	}
	return t, err
}
