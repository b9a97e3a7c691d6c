package harness

import (
	"bytes"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/invariant"
	"github.com/entropy-fabric/entropy/actors/internal/tally"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// beforeJobEvent traces an event, and checks it against the true state of the hosts,
// the artifact store and the clock.
func (k *checker) beforeJobEvent(at invariant.Place, j *invariant.Job, d jobs.JobEvent) {
	a, notes := &d.Attrs, k.notesOf(j.ID)
	k.w.note("  %d %s v%d %s %s %s %s%s", at.Seq, at.Entity, at.Version, d.Type, k.w.trace.short(string(a.AssignmentID)), a.WorkerID, a.Counted, a.Cause)
	notes.moved = k.w.now()
	k.reached(j, &d)
	if d.Type == entropy.JobSubmitted {
		notes.submitted = k.w.now()
	}
	if k.w.forest != nil {
		k.w.forest.event(j, &d)
	}
	live := j.Live != nil && j.Live.ID == a.AssignmentID
	switch d.Type {
	case entropy.JobAssigned:
		k.hasCPUs(j, a.WorkerID)
	case jobs.JobStarted:
		if live {
			k.renewals[j.Live] = append(k.renewals[j.Live], &renewal{at: k.w.now(), promised: true})
		}
	case entropy.JobLost, jobs.JobAttemptFailed, jobs.JobPreempted:
		if live && a.Cause == jobs.CauseLeaseExpired {
			k.expired(j)
		}
	case jobs.JobRetrying:
		if a.Operation != "" {
			notes.givenAway = append(notes.givenAway, a.Operation)
		}
	case jobs.JobReattached, entropy.JobSucceeded, entropy.JobFailed, entropy.JobCanceled:
		if j.Live != nil && !live && a.AssignmentID != "" {
			k.w.tally[tally.SuccessorRevoked]++
		}
		k.published(j, a.Artifacts)
		if d.Type == entropy.JobSucceeded {
			k.w.acceptedOutput(a.AssignmentID)
		}
	}
}

// published checks that the artifacts of a result are in the store.
func (k *checker) published(j *invariant.Job, artifacts []entropy.Artifact) {
	for _, art := range artifacts {
		if !bytes.Equal(k.w.stored.blob(art.SHA256), contentOf(j.ID)) {
			k.w.fail("W-7", "%s succeeded and its artifact is not published", j.ID)
		}
	}
}

// expired checks that a lease did not expire early. A full TTL must have passed since each renewal, counting only the
// time in which the control plane could receive messages.
func (k *checker) expired(j *invariant.Job) {
	decided := k.notesOf(j.ID).ticked
	for _, r := range k.renewals[j.Live] {
		if r.at > decided || !r.promised {
			continue // the renewal arrived while the expiry was being written, or the worker was never told of it
		}
		// The control plane measures leases with a clock that advances in ticks. Allow two ticks plus the journal's
		// rounding to milliseconds, and two more ticks for each time that the control plane was down or paused.
		tolerance := 250*time.Millisecond + time.Duration(k.gaps(r.at, decided))*200*time.Millisecond
		if since := k.listening(r.at, decided); since < k.w.shape.ttl-r.less-tolerance {
			k.w.fail("L-3", "the lease of %s %s ended %s of listening time after its renewal at %s; the TTL is %s",
				j.ID, j.Live.ID, since, r.at, k.w.shape.ttl)
		}
	}
	if k.Executing(j.Live.ID) {
		k.w.tally[tally.ExpiredAlive]++
	}
}

// reached counts the hard-to-reach states that an event shows.
func (k *checker) reached(j *invariant.Job, d *jobs.JobEvent) {
	t, a := k.w.tally, &d.Attrs
	switch {
	case d.Type == entropy.JobEvidence && a.Answer == jobs.VerdictSuperseded:
		t[tally.StaleRefused]++
	case d.Type == jobs.JobLateFailure, d.Type == entropy.JobFailed && a.Late:
		t[tally.LateFailure]++
	case a.Late:
		t[tally.LateAccepted]++
	case d.Type == jobs.JobReattached:
		t[tally.Reattached]++
	case d.Type == jobs.JobPreempted:
		t[tally.PreemptedGone]++
	case d.Type == jobs.JobEligible && len(j.Spec.After) > 0:
		t[Unblocked]++
	case d.Type == entropy.JobFailed && a.Reason == entropy.ReasonDependency:
		t[tally.DependencyFailed]++
	case d.Type == entropy.JobReleased && a.Cause == jobs.CauseNoAck:
		t[NoAck]++
	case d.Type == entropy.JobLost && a.Cause == jobs.CauseRebooted:
		t[tally.HostRebooted]++
	case d.Type == entropy.JobFailed && a.Reason == entropy.ReasonPolicy:
		t[tally.RefusedByAll]++
	case d.Type == entropy.JobFailed && a.Reason == entropy.ReasonLost && j.Spec.Retry.NoRetry && a.AssignmentID == "":
		t[tally.NoRetryWaited]++
	case d.Type == entropy.JobCanceled && j.CancelAsked && a.Outcome == "":
		t[tally.CanceledByLease]++
	case d.Type == entropy.JobCanceled && j.CancelAsked:
		t[tally.CanceledRunning]++
	}
}
