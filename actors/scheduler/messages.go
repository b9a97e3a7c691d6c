package scheduler

import (
	"context"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/scheduler/planner"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/brake"
)

// Jobs is the scheduler's interface to the job actors. Offer and Preempt must not block; Look may, because it is called
// on another goroutine.
type Jobs interface {
	// Offer offers a job a lease. The answer comes as an [Answer].
	Offer(id entropy.JobID, lease jobs.Assign, claim uint64, replyTo es.Ref)
	// Preempt asks a job to release its resources. There is no reply; the outcome arrives as a state change.
	Preempt(id entropy.JobID, cmd jobs.Preempt)
	// Look reads a job from the journal.
	Look(ctx context.Context, id entropy.JobID) (*entropy.Job, error)
}

// Snapshot is the scheduler's initial state.
type Snapshot struct {
	Policy  *entropy.Policy
	Workers []*jobs.Worker
	// GPUTime is the GPU time that each tenant's finished leases have used this week.
	GPUTime map[string]time.Duration
	// Lenders are the actor jobs that have unfinished descendants, and therefore lend their slots.
	Lenders []entropy.JobID
	// Each calls f with every job that is queued or has a lease.
	Each func(f func(*entropy.Job)) error
}

// Config configures the [Actor]. Every field but Recall and Brakes is required.
type Config struct {
	Jobs Jobs
	// Load returns the current state. It is called when the actor starts.
	Load     func() (Snapshot, error)
	LeaseTTL time.Duration
	Now      func() time.Time
	Logger   *slog.Logger
	// Recall asks a worker to give back the jobs that it has queued locally but not started; see [jobs.Grant]. It
	// must not block. If it is nil, workers get no jobs to queue.
	Recall func(entropy.WorkerID)
	// Brakes returns the current brakes. A brake keeps a kind of job off a worker on which that kind keeps failing. The
	// result must reflect every commit so far. The function must not block. If it is nil, there are no brakes.
	Brakes func() *brake.Set
}

// Commit notifies the scheduler of committed changes, in commit order. Jobs lists the jobs that entered or left the
// queue, or gained or lost a lease. It omits leases that result from the scheduler's own offers, which an [Answer]
// reports.
type Commit struct {
	Jobs    []*entropy.Job
	Workers []*jobs.Worker
	Policy  *entropy.Policy // nil if unchanged
	Loans   []Loan
}

// Park frees a worker's capacity for an attempt whose result is being uploaded, or waits for disk space.
type Park struct {
	Worker  entropy.WorkerID
	Attempt entropy.Held
}

// Loan reports that an actor job now has unfinished descendants and lends them its slot, or no longer does.
type Loan struct {
	Actor entropy.JobID
	Lends bool
}

// Blockers asks which running jobs keep a queued job from starting. Hurdle is the code of one reason why the job waits,
// such as planner.QueueLimit. The reply is a sorted []entropy.JobID.
type Blockers struct {
	ID     entropy.JobID
	Hurdle string
}

// Concerns reports whether the scheduler must be notified of a job's change. The outcome of an offer needs no
// notification, because the [Answer] reports it.
func Concerns(before, after *entropy.Job) bool {
	was, is := queued(before), queued(after)
	switch {
	case len(after.Edits) > 0 && before != nil && (before.SpecVersion() != after.SpecVersion() || len(before.PendingLimits()) > 0):
		return true
	case is:
		return !was || before.Priority() != after.Priority() || len(before.Excluded) != len(after.Excluded) || !before.EligibleAt.Equal(*after.EligibleAt)
	case was && after.State != entropy.Assigned:
		return true
	case after.Granted() && !was: // a job in a worker's local queue was canceled, held or reprioritized
		return true
	case after.Spec.Nodes != nil && after.Lease != nil && savedSince(before, after): // a new checkpoint allows a restart on more hosts
		return true
	case before != nil && before.Lease != nil:
		return after.Lease == nil || after.Lease.AssignmentID != before.Lease.AssignmentID
	}
	return after.Lease != nil && after.State == entropy.Running // a worker that reconnected got its lease back
}

// savedSince reports whether a job has a checkpoint that it did not have before.
func savedSince(before, after *entropy.Job) bool {
	n := len(after.Checkpoints)
	return n > 0 && (before == nil || len(before.Checkpoints) == 0 || before.Checkpoints[len(before.Checkpoints)-1] != after.Checkpoints[n-1])
}

func queued(j *entropy.Job) bool { return j != nil && j.State == entropy.Pending && !j.Held }

// Claim requests up to Want assignments. The reply is a [Granted], sent as soon as there is an assignment or Wait
// has elapsed.
type Claim struct {
	Worker      entropy.WorkerID
	Incarnation uint64
	Seq         uint64
	Want        int
	Ahead       int  // number of additional jobs that the worker wants to prefetch
	Grants      bool // the worker can queue jobs locally; see jobs.Grant
	Wait        time.Duration
	Idle        bool // the worker may not get jobs, so the request only waits out its time
}

// Granted is the answer to a [Claim].
type Granted struct {
	Jobs  []*entropy.Job
	Ahead []planner.Earmark
}

// Confirm asks to assign and start jobs that a worker has prefetched, using the capacity of assignments that have
// ended. The reply only means that the offers were sent; ask the job actors for the outcome.
type Confirm struct {
	Worker entropy.WorkerID
	jobs.AckRequest
}

// Unsuited reports that one of the jobs chosen for a worker to prefetch cannot be prefetched after all.
type Unsuited struct{ Worker entropy.WorkerID }

// Withdraw answers a worker's pending claims with the assignments made so far.
type Withdraw struct{ Worker entropy.WorkerID }

// Depth asks how many jobs are queued; the answer is an int, or an error while
// the queue could not be loaded.
type Depth struct{}

// Waits asks why jobs are queued; the answer is a []jobs.Waiting.
type Waits struct{}

// Uses asks for each tenant's resource usage. The reply is a map[string]service.TenantUse.
type Uses struct{}

// Explain asks what keeps a queued job from running; the answer is an [*Explained].
type Explain struct{ ID entropy.JobID }

// Explained is the answer to [Explain].
type Explained struct {
	Hurdles []jobs.Hurdle
	Never   bool // no worker in the current fleet could ever run the job
}

// Answer is a job's answer to an offer: Err is nil when it took the lease. Job
// is the job now, nil if that is unknown.
type Answer struct {
	Claim uint64
	ID    entropy.JobID
	Job   *entropy.Job
	Err   error
}

type (
	// closeClaim is the timer message sent when Claim.Wait has elapsed.
	closeClaim struct{ number uint64 }
	// abandon is the timer message that fails a claim if a job has still not answered its lease offer after
	// answerTimeout.
	abandon struct{ number uint64 }
	// reload rebuilds the plan from the journal.
	reload struct{}
	// rereadJob rereads a job whose offer had an unknown outcome.
	rereadJob struct{ id entropy.JobID }
	// rereadResult is the result of rereading a job.
	rereadResult struct {
		id  entropy.JobID
		job *entropy.Job
		err error
	}
	// round is the timer message that triggers reservations and preemptions.
	round struct{}
)

const (
	// answerTimeout is how long a worker's request for jobs, once closed, still waits for the chosen jobs to accept
	// their leases. They may never answer if an actor has crashed or the journal is stuck.
	answerTimeout = 10 * time.Second
	// reloadDelay and lookDelay prevent a tight retry loop while the journal is unreadable or full.
	reloadDelay = time.Second
	lookDelay   = time.Second
	// roundInterval is how often reservations and preemptions are evaluated.
	roundInterval = time.Second
)

// Rivals asks for whose places queued jobs wait. The reply maps the IDs of those runners to a lender.Rival.
type Rivals struct{}
