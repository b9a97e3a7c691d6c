package job

import (
	"context"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/claims"
	"github.com/entropy-fabric/entropy/actors/internal/dirwait"
	"github.com/entropy-fabric/entropy/actors/internal/leases"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// Journal is the subset of the journal that the actor uses.
type Journal interface {
	AppendThen(change core.Change, then func(error))
	Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error)
}

// Fleet gives the actor access to the workers. Its methods do not block.
type Fleet interface {
	// Eligible returns how many workers could run the spec now.
	Eligible(spec *entropy.JobSpec) int
	// NobodyLeft reports whether every known worker that could run the job is excluded from it. The worker
	// passed as the second argument counts as excluded.
	NobodyLeft(j *entropy.Job, also entropy.WorkerID) bool
	// Needed returns the workers of a multi-node job's members that cannot be excluded without leaving too few
	// to run it.
	Needed(j *entropy.Job) []entropy.WorkerID
	// Stop asks a worker to end an assignment.
	Stop(w entropy.WorkerID, d jobs.StopDirective)
	// Silence returns how long ago a worker was last heard from, not counting the control plane's downtime, or 0 if its
	// heartbeat is not overdue. The listening argument is the current value of Config.Listening.
	Silence(w entropy.WorkerID, listening time.Duration) time.Duration
}

// Retries limits the number of concurrent retries. Its methods do not block.
type Retries interface {
	// RetrySlot tries to grant a slot to a job whose backoff has elapsed. If none is free, it returns false and
	// the job is woken when one is.
	RetrySlot(j *entropy.Job) bool
}

// Config is shared by all job actors. Every field is required except Outage, MinTTL, Extended and Events. Only
// mailboxes need Events.
type Config struct {
	Journal   Journal
	Fleet     Fleet
	Retries   Retries
	Now       func() time.Time
	Settled   func() bool          // reports whether Now can be trusted for start times and deadlines (H-12)
	Listening func() time.Duration // the clock that measures leases; it stops while the control plane is down
	TTL       time.Duration        // TTL of a reattached lease
	Policy    func() *entropy.Policy
	Backlog   func() bool // reports whether the queue is so long that a new job will not be assigned soon
	Logger    *slog.Logger

	// Events reads a job's events whose versions are in the range [first, last].
	Events func(ctx context.Context, id entropy.JobID, first, last uint64) ([]entropy.Event, error)

	// NumberJump is the highest job number that was skipped after a restore or promotion, or 0. Numbers are skipped
	// because lost events may have used them.
	NumberJump uint64

	// Outage returns the workers that went down recently.
	Outage func() *jobs.Outage

	// MinTTL returns the shortest lease that a job may be granted now.
	MinTTL func(*entropy.JobSpec) time.Duration

	// Extended returns the value of Listening at which a lease counts as renewed, if the lease was extended to outlast
	// a restart. Otherwise it returns 0. Only members of multi-node jobs get extensions.
	Extended func(entropy.AssignmentID) time.Duration

	keys keyFilters
}

// journalRetryDelay is the retry delay after a journal error.
const journalRetryDelay = 2 * time.Second

// Actor is the actor of one job.
type Actor struct {
	cfg    *Config
	id     entropy.JobID
	entity string // its name in the journal

	job  *entropy.Job // nil until it is loaded
	step step         // the command whose append is under way

	// The following fields describe the live lease.
	assignment entropy.AssignmentID
	renewedAt  time.Duration // the last renewal, by Config.Listening
	ackBy      time.Duration // the ACK deadline, by the same clock; 0 once ACKed
	timer      *time.Timer
	presumed   map[entropy.AssignmentID]jobs.EndLease // the cause to record if the lease expires; see presume
	seen       map[entropy.AssignmentID]sighting      // the last heartbeats of each assignment

	multiNode multiNodeState // only for a multi-node job
	mail      *mailIndex     // nil until it is needed
	claims    *claims.Table  // nil until it is needed
	// delivered is the last message that the running attempt may have received, or nil if unknown.
	delivered *uint64
	unsaved   bool             // the attempt has received messages since it last saved its state
	timeouts  *claims.Timeouts // nil until it is needed

	turns *turnState // only for a named actor

	loadFailed bool // the state is unknown after a journal error, so the actor stays in memory and retries
}

// New returns the actor of a job. The actor loads the job's state when it receives its first message.
func New(cfg *Config, id entropy.JobID) *Actor {
	return &Actor{cfg: cfg, id: id, entity: core.Entity(entropy.KindJob, string(id))}
}

// tick is the lease timer's message.
type tick struct{ assignment entropy.AssignmentID }

// retryLoad is the timer message that retries a failed load.
type retryLoad struct{}

// Receive handles one message.
func (a *Actor) Receive(c *es.Context) {
	switch m := c.Message().(type) {
	case *Command:
		if ack, ok := m.Cmd.(jobs.Ack); !ok || !a.onJoin(c, ack) {
			a.onCommand(c, m)
		}
	case *FindMail, FindReply, jobs.PutMail, jobs.ReplyToMail, jobs.FinishMail, claims.Save:
		a.onMail(c, m)
	case turnbox.Lend, turnbox.Await, turnbox.Change:
		a.onTurns(c, m)
	case turnbox.Peek:
		a.onPeek(c)
	case flushTurns:
		a.onFlush(c)
	case *claims.Claim:
		a.onClaim(c, m)
	case claims.Received:
		a.onReceived(c, m)
	case *claims.Replay:
		c.Reply(a.onReplay(c, m))
	case *es.Resumed:
		a.onAppended(c, m.Err)
	case *Offer:
		a.onOffer(c, m)
	case *Preview:
		c.Reply(a.onPreview(c, m))
	case *Renew:
		a.onRenew(c, m)
	case *MayAccept:
		c.Reply(nil, a.onMayAccept(c, m))
	case *Revive:
		a.onRevive(c, m)
	case leases.Query:
		c.Reply(a.memberLeases(), nil)
	case tick:
		a.onTick(c, m)
	case joinOver:
		m.reply.Send(nil, errJoining(a.id))
	case retryLoad:
		a.loadFailed = false
		_ = a.reload(c) // on error, reload schedules another retry
	case es.Started:
		if m.Again {
			a.onRevive(c, &Revive{RenewedAt: a.cfg.Listening()})
		}
	case es.Stopped:
		a.stopTimer()
	}
}

// Idle reports whether the actor may be evicted, which it may if the job has no lease. It is evicted immediately if the
// job has ended, is likely to wait in a long queue, or is sleeping and its mailbox is cheap to reload. A job whose
// state is unknown may hold a lease, so its actor stays.
func (a *Actor) Idle() (idle, now bool) {
	if a.turns != nil && a.turns.busy() {
		return false, false
	}
	if a.job == nil {
		gone := !a.loadFailed && a.assignment == ""
		return gone, gone
	}
	cheap := a.job.Sleeping() && a.job.Version < mailPiece && a.job.Spec.Named == nil
	return a.job.Lease == nil && !a.loadFailed, a.job.State.Terminal() || a.cfg.Backlog() || cheap
}

// forgetAbsence drops a cached "not found" result. The job may since have been created as part of a group, which
// bypasses this actor.
func (a *Actor) forgetAbsence() {
	if a.job != nil && a.job.State == "" {
		a.job = nil
	}
}

func (a *Actor) onCommand(c *es.Context, m *Command) {
	if !m.Fresh {
		a.forgetAbsence()
	}
	if m.Fresh && a.job == nil {
		a.job = &entropy.Job{ID: a.id}
	}
	a.execute(c, step{cmd: m.Cmd, op: m.Operation, then: func(c *es.Context, out *Outcome, err error) { c.Reply(out, err) }})
}

// enrich fills in the fields of a command that depend on the fleet, the policy or the clock.
func (a *Actor) enrich(cmd jobs.JobCommand) jobs.JobCommand {
	fleet := a.cfg.Fleet
	switch m := cmd.(type) {
	case jobs.Assign:
		m.TTL = a.leaseTTL(m.TTL)
		return m
	case jobs.Reattach:
		m.TTL = a.leaseTTL(m.TTL)
		return m
	case jobs.EndLease:
		m.Eligible, m.NobodyLeft, m.Needed = fleet.Eligible(&a.job.Spec), a.nobodyLeft(), a.needed()
		m.ReassignAfter, m.SeenAt = a.cfg.Policy().ReassignAfterIn(a.job.QueueName()), a.seen[m.AssignmentID].running
		if w := a.job.Holder(m.AssignmentID); w != "" {
			m.Silence = fleet.Silence(w, a.cfg.Listening())
		}
		if m.Cause == jobs.CauseWorkerLost { // gossip can report a worker dead before its heartbeat is overdue
			m.Silence = max(m.Silence, a.cfg.TTL/3)
		}
		if a.cfg.Outage != nil && m.Cause != jobs.CauseForgotten {
			m.Outage = a.cfg.Outage()
		}
		return m
	case jobs.Complete:
		if m.Needed = a.needed(); m.Needed == nil && m.Outcome == jobs.OutcomeSucceeded {
			return cmd // returning m would allocate
		}
		if m.Outcome != jobs.OutcomeStopped && m.Reason != entropy.ReasonWorkerError {
			return m // it cannot count as a loss
		}
		m.Eligible, m.NobodyLeft = fleet.Eligible(&a.job.Spec), fleet.NobodyLeft(a.job, m.WorkerID) // use m.WorkerID, because a late result has no lease
		m.SeenAt = a.seen[m.AssignmentID].running
		return m
	case jobs.Wake:
		m.MailFloor = a.mailFloor()
		m.NoRetrySlot = a.job.State == entropy.Retrying && a.job.NeedsRetrySlot() && !a.job.WakeAt().After(a.cfg.Now()) && !a.cfg.Retries.RetrySlot(a.job)
		m.Unsettled = !a.cfg.Settled()
		if t := a.job.Awaited(); t != nil {
			m.Silence = fleet.Silence(t.WorkerID, a.cfg.Listening())
		}
		return m
	case jobs.GiveBack:
		if reasons.DirectoryWait.In(m.Message) && dirwait.Deletion(a.job) != "" { // the directory will not appear on this worker either
			m.Cause, m.Message = jobs.CauseRefused, dirwait.Deletion(a.job)
		}
		m.NobodyLeft = m.Cause == jobs.CauseRefused && a.job.Lease != nil && fleet.NobodyLeft(a.job, m.WorkerID)
		return m
	}
	return cmd
}

// nobodyLeft reports whether excluding the job's current worker would leave none that can run it.
func (a *Actor) nobodyLeft() bool {
	return a.job.Lease != nil && a.cfg.Fleet.NobodyLeft(a.job, a.job.Lease.WorkerID)
}

// reload loads the state if necessary, and resets the timer to match. After an error the actor stays in memory
// and schedules a retry, because the job may hold a lease that nothing else would expire.
func (a *Actor) reload(c *es.Context) error {
	if a.job != nil {
		return nil
	}
	if err := a.load(); err != nil {
		if !a.loadFailed {
			a.loadFailed = true
			c.After(journalRetryDelay, retryLoad{})
		}
		return err
	}
	a.loadFailed = false
	a.follow(c, &jobs.Decision{})
	return nil
}

func (a *Actor) load() error {
	j, err := a.cfg.Journal.Job(context.Background(), a.id)
	switch {
	case err == nil:
		a.job, a.claims = j, nil
	case entropy.ErrorCode(err) == entropy.CodeNotFound:
		a.job = &entropy.Job{ID: a.id}
	default:
		return err
	}
	return nil
}

// follow updates the timer to match the lease, and forwards a stop request to the worker.
func (a *Actor) follow(c *es.Context, d *jobs.Decision) {
	l := a.job.Lease
	if a.job.Spec.Nodes != nil {
		defer a.followMembers(c, d)
	}
	switch {
	case l == nil:
		a.stopTimer()
		a.assignment, a.presumed, a.seen = "", nil, nil
	case l.AssignmentID != a.assignment:
		a.assignment, a.renewedAt = l.AssignmentID, a.cfg.Listening()
		a.ackBy = 0
		if !l.Acked {
			a.ackBy = a.renewedAt + a.job.AckTimeout()
		}
		a.arm(c)
	case l.Acked && a.ackBy != 0:
		// The ACK renews the lease. The timer is not reset: onTick rechecks the deadline, and most jobs have
		// ended by then.
		a.ackBy, a.renewedAt, a.presumed, a.seen = 0, a.cfg.Listening(), nil, nil
		if a.timer == nil {
			a.arm(c)
		}
	}
	if d.Stop != "" && l != nil && a.job.Spec.Nodes == nil {
		a.cfg.Fleet.Stop(l.WorkerID, jobs.StopDirective{AssignmentID: l.AssignmentID, Reason: d.Stop})
	}
}
