package admission

import (
	"cmp"
	"maps"
	"math"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// applyLimits gives a new job the policy's default time limit and memory, and checks it against the maximums. It modifies
// no map of the spec. A job's hash must be computed first, so that a repeated submission matches after the policy has changed.
func (r *Request) applyLimits(policy *entropy.Policy, spec *entropy.JobSpec) error {
	l := policy.Limits
	if l == nil || r.who.Role == core.RoleWorker { // a worker submits only its test job, which must fit anywhere
		return nil
	}
	spec.RunTimeout = cmp.Or(spec.RunTimeout, l.DefaultRunTimeout, l.MaxRunTimeout)
	if l.DefaultMemory > 0 && spec.Resources[jobs.ResourceMemory] == 0 {
		resources := entropy.Resources{}
		maps.Copy(resources, spec.Resources)
		resources[jobs.ResourceMemory], spec.Resources = l.DefaultMemory, resources
	}
	return cmp.Or(checkTime(policy, spec), checkMemory(policy, spec))
}

// checkEditedLimits checks the values that an edit changes. A job from before a maximum was lowered keeps its others.
func checkEditedLimits(policy *entropy.Policy, old, spec *entropy.JobSpec) (err error) {
	if policy.Limits == nil {
		return nil
	}
	if spec.RunTimeout != old.RunTimeout || spec.Grace > old.Grace {
		err = checkTime(policy, spec)
	}
	if memoryOf(spec) != memoryOf(old) {
		err = cmp.Or(err, checkMemory(policy, spec))
	}
	return err
}

// freeGrace is how far a grace period may extend beyond the maximum time limit. A job can ignore the signal that starts it.
const freeGrace = 10 * time.Minute

func checkTime(policy *entropy.Policy, spec *entropy.JobSpec) error {
	most, what := policy.Limits.MaxRunTimeout, "a time limit of "+spec.RunTimeout.String()
	switch {
	case most == 0:
		return nil
	case spec.RunTimeout == 0:
		what = "no time limit"
	case spec.RunTimeout > most:
	case spec.Grace.D() > (most-spec.RunTimeout).D()+freeGrace:
		return entropy.Errorf(entropy.CodeForbidden, "the job's time limit and grace period together exceed the cluster's maximum of %s by more than %s",
			most, entropy.Duration(freeGrace)).WithHint("lower --grace or --run-timeout")
	default:
		return nil
	}
	return entropy.Errorf(entropy.CodeForbidden, "the job has %s, but the cluster's maximum is %s", what, most).
		WithHint("lower --run-timeout (--time for sbatch), or ask an admin to raise the policy's --max-run-timeout")
}

func checkMemory(policy *entropy.Policy, spec *entropy.JobSpec) error {
	most, wanted := policy.Limits.MaxMemory, memoryOf(spec)
	what := human.Size(int64(wanted / entropy.Unit))
	switch {
	case most == 0 || wanted <= most:
		return nil
	case wanted == unlimited:
		what = "an unlimited amount"
	}
	return entropy.Errorf(entropy.CodeForbidden, "the job requests %s of memory, but the cluster's maximum is %s", what, human.Size(int64(most/entropy.Unit))).
		WithHint("lower --mem, or ask an admin to raise the policy's --max-mem")
}

const unlimited entropy.Amount = math.MaxInt64

// memoryOf returns the most memory that a job may get on one node.
func memoryOf(spec *entropy.JobSpec) (most entropy.Amount) {
	ranks := 1
	if n := spec.Nodes; n != nil {
		ranks = min(len(n.Members)+1, n.Most)
	}
	for rank := range ranks {
		for _, need := range spec.ForMember(rank).Needs() {
			most = max(most, cmp.Or(need.Resources[jobs.ResourceMemory], unlimited))
		}
	}
	return most
}
