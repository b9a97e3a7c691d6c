package invariant

import (
	"cmp"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// budgets recounts a job's failures and losses, and checks them against its retry limits.
func (k *Checker) budgets(j *Job, d *jobs.JobEvent) {
	var failed, lost int
	for _, a := range j.Assignments {
		switch a.counted {
		case jobs.CountFailure:
			failed++
		case jobs.CountLoss:
			lost++
		}
	}
	if j.Fold.Failures != failed || j.Fold.Losses != lost {
		k.fail(budgets, "%s has spent %d failures and %d losses, its record says %d and %d", j.ID, failed, lost, j.Fold.Failures, j.Fold.Losses)
	}
	failures, losses := limits(&j.Spec)
	holds := j.Spec.Array != nil && j.Spec.Array.MaxFailures > 0 // its last failure holds it
	again := !holds && (d.Type == jobs.JobAttemptFailed || d.Type == jobs.JobLateFailure) || d.Type == entropy.JobAssigned && holds
	if failed > failures || again && failed == failures {
		k.fail(budgets, "%s: %s with %d failures of %d", j.ID, d.Type, failed, failures)
	}
	// One extra attempt on another worker is allowed, to show whether the job or the first worker is at fault.
	if lost > losses+1 || d.Type == jobs.JobRetrying && lost > losses {
		k.fail(budgets, "%s: %s with %d losses of %d", j.ID, d.Type, lost, losses)
	}
	switch {
	case d.Type == jobs.JobRetrying && lost == losses:
		k.conf.Reached(tally.PoisonGuard)
	case d.Type == entropy.JobFailed && lost >= losses:
		k.conf.Reached(tally.LossesSpent)
	case d.Type == entropy.JobFailed && failed == failures:
		k.conf.Reached(tally.FailuresSpent)
	}
}

// followHold applies a hold or a release. Releasing a member that was held for failures forgives them.
func (j *Job) followHold(d *jobs.JobEvent) {
	j.Held = d.Type == jobs.JobHeld
	for _, a := range j.Assignments {
		if !j.Held && (j.Fold.Stopped || j.Fold.Reason != "") && a.counted == jobs.CountFailure {
			a.counted = ""
		}
	}
}

func limits(s *entropy.JobSpec) (failures, losses int) {
	p := &s.Retry
	if failures, losses = p.MaxAttempts, p.MaxLosses; s.Handler != "" && !s.Actor {
		failures = cmp.Or(failures, 10)
	}
	failures = cmp.Or(failures, jobs.DefaultMaxAttempts)
	losses = cmp.Or(losses, jobs.DefaultMaxLosses)
	if p.NoRetry {
		failures = 1
	}
	return failures, losses
}

// retries checks that the number of concurrent retries is within the limit (J-7).
func (k *Checker) retries(j *Job) {
	limit := k.conf.RetryLimit()
	if limit == 0 || !j.Fold.Retried() {
		return
	}
	n := 0
	for _, o := range k.order {
		if o.Fold.Retried() && o.Depth() == j.Depth() {
			n++
		}
	}
	if n > limit {
		k.fail(noRetryAbsolute, "%s is the retry number %d at once, %d are allowed", j.ID, n, limit)
	}
	if n == limit {
		k.conf.Reached(tally.RetriesFull)
	}
}
