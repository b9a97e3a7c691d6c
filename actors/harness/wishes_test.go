package harness

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/actors/internal/invariant"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// This file holds the client's scheduling requests: dependencies, holds, priorities, preemption and concurrency keys.

// tie adds random dependencies among the submissions of one call.
func (cl *client) tie(subs []entropy.Submission) {
	w := cl.w
	for i := 1; i < len(subs); i++ {
		up := subs[w.rng.IntN(i)].ID
		if up == "" || !w.chance(w.shape.after) {
			continue
		}
		on := jobs.OnSuccess
		if w.rng.IntN(2) == 0 {
			on = jobs.OnEnd
		}
		subs[i].Spec.After = []entropy.Dependency{{Job: up, On: on}}
	}
}

// drawWishes adds random scheduling options to a spec.
func (w *world) drawWishes(s *entropy.JobSpec) {
	if w.chance(w.shape.needing) {
		s.Resources = entropy.Resources{"cpu": entropy.Amount(1+w.rng.IntN(4)) * entropy.Unit / 2}
	}
	if w.chance(w.shape.keyed) {
		s.ConcurrencyKey = []string{"red", "blue"}[w.rng.IntN(2)]
		s.Disconnect.Worker, s.Grace = jobs.DisconnectStop, entropy.Duration(w.shape.ttl/10)
	}
	s.Preemptible = w.chance(w.shape.preemptible) && !s.Retry.NoRetry
	if w.chance(.1) {
		s.Priority = 10
	}
}

// hold holds a job and releases it later. It releases only once, so a duplicate hold that took effect after the release
// would block the job forever (J-5).
func (cl *client) hold(id entropy.JobID) {
	if cl.held[id] { // the release of one hold would end the other
		return
	}
	cl.held[id] = true
	back, people := cl.w.name("release"), 1+cl.w.rng.IntN(2)
	for range people {
		op := cl.w.name("hold")
		cl.treat("hold", id, func(ctx context.Context, s *actors.System) (*entropy.Job, error) {
			return s.Hold(ctx, id, entropy.Operation{ID: op})
		}, func(j *invariant.Job) bool { return j.Fold.Held }, func() {
			cl.w.check.Withdrawn(cl.w.check.Job(id))
			if people--; people > 0 { // release only after both holds are answered
				return
			}
			cl.w.tally[HeldBack]++
			cl.begin(cl.w.between(0, 10*time.Second), func() { cl.release(id, back) })
		})
	}
}

func (cl *client) release(id entropy.JobID, op string) {
	cl.treat("release", id, func(ctx context.Context, s *actors.System) (*entropy.Job, error) {
		return s.Release(ctx, id, entropy.Operation{ID: op})
	}, func(j *invariant.Job) bool { return !j.Fold.Held }, func() {})
}

// prioritize gives a job another priority.
func (cl *client) prioritize(id entropy.JobID) {
	op, priority := cl.w.name("prioritize"), cl.w.rng.IntN(20)
	cl.treat("prioritize", id, func(ctx context.Context, s *actors.System) (*entropy.Job, error) {
		return s.Prioritize(ctx, id, priority, entropy.Operation{ID: op})
	}, func(j *invariant.Job) bool { return j.Fold.Priority() == priority }, func() {})
}

// treat runs an operation on a job. Once the operation is acknowledged, it checks that the job's durable state
// satisfies the predicate `so`, unless the job has ended.
func (cl *client) treat(verb string, id entropy.JobID, do func(ctx context.Context, s *actors.System) (*entropy.Job, error), so func(j *invariant.Job) bool, then func()) {
	cl.call(verb+" "+string(id), func(ctx context.Context, s *actors.System) (any, error) {
		return do(ctx, s)
	}, func(_ any, err error) {
		j := cl.w.check.Job(id)
		switch entropy.ErrorCode(err) {
		case entropy.CodeNotFound: // the job's submission has not arrived yet
			cl.begin(time.Second, func() { cl.treat(verb, id, do, so, then) })
		case "":
			cl.w.check.Promised("the "+verb+" of "+string(id), so(j) || j.Ended != "")
			then()
		case entropy.CodeConflict:
			cl.w.check.Promised("the end of "+string(id), j.Ended != "")
		default:
			cl.w.fail("J-14", "%s of %s: %v", verb, id, err)
		}
	})
}

// govern changes the policy: how many retries may be queued or run at once, and which jobs may preempt others.
func (cl *client) govern() {
	op, retrying, urgent := cl.w.name("policy"), 1+cl.w.rng.IntN(3), 5
	cl.call("policy", func(ctx context.Context, s *actors.System) (any, error) {
		p, err := s.Policy(ctx)
		if err != nil {
			return nil, err
		}
		p.MaxRetrying, p.PreemptPriority = retrying, &urgent
		return s.SetPolicy(ctx, p, entropy.Operation{ID: op})
	}, func(v any, err error) {
		switch entropy.ErrorCode(err) {
		case "":
			cl.w.check.Promised("the policy", cl.w.check.policy.Version >= v.(entropy.Policy).Version)
			cl.w.tally[PolicyChanged]++
		case entropy.CodeConflict: // another update came first
		default:
			cl.w.fail("J-7", "the policy: %v", err)
		}
	})
}

// hasCPUs checks an assignment against the CPUs that the host really has. Unlike the
// shared check of capacity, it also counts leases that were reattached.
func (k *checker) hasCPUs(j *invariant.Job, w entropy.WorkerID) {
	h := k.w.host(w)
	if h == nil || j.Spec.Resources == nil {
		return
	}
	used := j.Spec.Resources["cpu"]
	for _, o := range k.Jobs() {
		if o != j && o.Live != nil && o.Live.Worker == w && !o.Live.Vacated && !o.Live.Granted && o.Depth() == j.Depth() {
			used += o.Spec.Resources["cpu"]
		}
	}
	if used > h.cpu {
		k.w.fail("INV-12", "%s is assigned to %s, whose leases then take %s of its %s CPUs", j.ID, w, used, h.cpu)
	}
}

// retryLimit returns the policy's limit on concurrent retries. It returns 0, which disables the check, while the limit
// may legitimately be exceeded.
func (k *checker) retryLimit() int {
	if k.w.now()-k.governed < 5*time.Second || !k.settled() {
		return 0 // lowering the limit does not stop retries in progress
	}
	return k.policy.MaxRetrying
}

// settled reports whether every job that counts against the limit on concurrent retries was admitted under that limit.
// A preempted, released or reattached job continues without being admitted again, and so may exceed the limit.
func (k *checker) settled() bool {
	for _, o := range k.Jobs() {
		if o.Fold.Retried() && (o.Fold.PreemptRequested || o.Assignments[len(o.Assignments)-1] != o.Live && o.Live != nil) {
			return false
		}
	}
	return true
}

// waits reports whether other jobs may block j for an unpredictable time.
func (k *checker) waits(j *invariant.Job) bool {
	return len(j.Spec.After) > 0 || j.Spec.ConcurrencyKey != "" || j.Spec.Resources != nil || j.Fold.Held || k.policy.MaxRetrying > 0 || k.w.forest != nil ||
		k.w.shape.maxRunning > 0
}
