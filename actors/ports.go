package actors

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/action"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/actions"
	"github.com/entropy-fabric/entropy/actors/internal/checkpoints"
	"github.com/entropy-fabric/entropy/actors/internal/content"
	"github.com/entropy-fabric/entropy/actors/internal/disk"
	apiactions "github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/analysis/brake"
	"github.com/entropy-fabric/entropy/internal/format/sealed"
)

// Journal is the durable event log that the system runs on. Its methods are safe for concurrent use.
type Journal interface {
	// Append writes the changes atomically, and returns once they are durable.
	Append(ctx context.Context, changes ...core.Change) (entropy.Position, error)
	// AppendThen is an asynchronous Append. It takes ownership of the change, and invokes the callback once with
	// the outcome. The callback must not block.
	AppendThen(change core.Change, then func(error))
	// Tap registers f, called with every committed batch in commit order, before
	// the appends of the batch return. F must not block.
	Tap(f func(batch []core.Change))

	Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error)
	Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error)
	Events(ctx context.Context, f entropy.EventFilter) (entropy.EventPage, error)
	Counts(ctx context.Context) (map[entropy.State]int64, error)
	Workers(ctx context.Context) ([]*jobs.Worker, error)
	// Retried returns, by queue, how many jobs count against the limit on concurrent retries.
	Retried(ctx context.Context) (map[string]int, error)
	// Waiting returns the number of unfinished jobs that are not on a worker, by tenant.
	Waiting(ctx context.Context) (map[string]int, error)
	// EachPast calls f for every job that ended at or after since, and for those that have started and not ended.
	// If gpus is true, it selects only jobs that request GPUs.
	EachPast(ctx context.Context, since time.Time, gpus bool, f func(*entropy.Job) error) error
	// Document returns the state of an entity such as the policy, an array, a schedule or an action, or CodeNotFound.
	Document(ctx context.Context, entity string) (core.Document, error)
	// Documents calls f with every document of a kind, by ID.
	Documents(ctx context.Context, kind string, f func(core.Document) error) error
	// Actions lists actions with all their fields, newest first.
	Actions(ctx context.Context, f entropy.ActionFilter) (entropy.ActionPage, error)
	// Leases returns the assignments that hold a lease at a worker.
	Leases(ctx context.Context, w entropy.WorkerID) ([]entropy.Held, error)
	// LastClaim identifies a worker's newest claim (request for jobs), and returns the assignments that answered it.
	LastClaim(ctx context.Context, w entropy.WorkerID) (incarnation, seq uint64, items []entropy.Held, err error)
	// Operation returns the record of a completed operation, or nil.
	Operation(ctx context.Context, principal, id string) (*core.OperationRecord, error)

	// EachQueued calls f for every pending job. Only the fields that the scheduler
	// needs are set: ID, EligibleAt, Excluded, and in Spec Priority, Require, Handler.
	// F must not keep the job: the next call gets the same memory.
	EachQueued(ctx context.Context, f func(*entropy.Job) error) error
	// EachLeased calls f for every job that holds a lease.
	EachLeased(ctx context.Context, f func(*entropy.Job) error) error
	// EachWake calls f for every job whose WakeAt is set. It also does so, with the zero time or a distant one, for each
	// named actor whose record is unsettled.
	EachWake(ctx context.Context, f func(id entropy.JobID, at time.Time) error) error

	// CountJobs returns how many jobs a filter selects, whatever its Limit and Cursor.
	CountJobs(ctx context.Context, f entropy.JobFilter) (int64, error)
	// States returns the state of each of the jobs that exist.
	States(ctx context.Context, ids []entropy.JobID) (map[entropy.JobID]entropy.State, error)
	// Members counts an array's members by state. It returns the zero tally if there are none.
	Members(ctx context.Context, array entropy.JobID) (jobs.ArrayTally, error)
	// Dependents returns up to limit jobs whose Spec.After lists the given job or array, oldest first.
	Dependents(ctx context.Context, id entropy.JobID, limit int) ([]entropy.JobID, error)
	// EachBlocked calls f for every job that is waiting for its dependencies. The job's ID and Spec are set.
	EachBlocked(ctx context.Context, f func(*entropy.Job) error) error
	// EachOpenArray calls f for every array with unfinished members, and passes their count.
	EachOpenArray(ctx context.Context, f func(id entropy.JobID, open int) error) error
	// UnmadeArrays returns the arrays with members that have not been created yet, sorted by ID.
	UnmadeArrays(ctx context.Context) ([]*jobs.Array, error)

	SaveLiveness(ctx context.Context, l Liveness) error
	LoadLiveness(ctx context.Context) (Liveness, error)

	ClusterID() string
	Position() entropy.Position
	ReadOnly() bool
	// Fatal is closed when the journal can no longer be trusted: stop and recover.
	Fatal() <-chan struct{}
}

// Liveness is the heartbeat state that must survive a restart.
type Liveness struct {
	Listening time.Duration                      // total time for which the control plane could receive heartbeats
	Heard     map[entropy.WorkerID]time.Duration // the value of Listening at each worker's last heartbeat
	Seen      map[entropy.WorkerID]time.Time     // each worker's last heartbeat, by the wall clock
	Away      []jobs.Absence                     // the control plane's downtimes, oldest first
	SavedAt   time.Time                          // wall clock time, set by LoadLiveness; zero if unknown

	// Extended holds the leases that were extended to outlast a restart. Each counts as renewed at the given value of
	// Listening, which may be in the future.
	Extended map[entropy.AssignmentID]time.Duration
}

// The stores. Their methods are safe for concurrent use.
type (
	// Store keeps inputs, artifacts and logs.
	Store = content.Store
	// CheckpointStore keeps the parts of jobs' checkpoints.
	CheckpointStore = checkpoints.Store
	// DiskStore measures and frees disk space.
	DiskStore = disk.Store
)

// ErrDeadLettersFull means that the limit on unprocessable messages is reached.
var ErrDeadLettersFull = actions.ErrFull

// Config configures a [System]. Journal and Store are required.
type Config struct {
	Journal Journal
	Store   Store
	// Numbers lets the system give jobs and arrays numbers. Nil means that they get none.
	Numbers JobNumbers
	// Checkpoints keeps the checkpoints of jobs. Nil means that none are saved.
	Checkpoints CheckpointStore
	// Disk lets the system measure and free the disk space of tenants. Nil means that it cannot,
	// and that TenantPolicy.MaxDisk is not enforced.
	Disk DiskStore
	// Orders sends actions to the executors that run them; an order is the message for one attempt. Nil means that
	// there are no executors: actions wait until they expire.
	Orders action.Orders
	// OnlyCommands limits Orders to these commands. Nil means all.
	OnlyCommands []string
	// User returns the current role and tenant of a recorded principal such as "person:alice", or the zero value
	// if it is not a user. It reports false for a removed user or a revoked token. It must not block. Nil means
	// that owners keep the permissions with which they created their jobs and schedules.
	User func(principal string) (core.Principal, bool)
	// UsersAdded returns when each user with the given name was added, oldest first, including removed users. It must
	// not block. Nil means that names are never reused.
	UsersAdded func(name string) []time.Time
	// CheckSecrets returns an error if a job's stored secrets do not exist. Nil means that they are not checked.
	CheckSecrets func(ctx context.Context, spec *entropy.JobSpec) error
	// Variables seals the variables of jobs that have their submitter's environment. Nil stores them as plain text.
	Variables *sealed.Box
	// Heard is called with the assignments that each heartbeat lists. It returns the members of multi-node jobs that
	// may now start (HeartbeatReply.Proceed). It must not block. If it is nil, workers are told to send no usage
	// samples.
	Heard func(w entropy.WorkerID, held []entropy.Held) []entropy.AssignmentID
	// CheckNotify returns an error if the notification target in spec.Notify cannot be used. Nil means that the control
	// plane sends no notifications.
	CheckNotify func(ctx context.Context, spec *entropy.JobSpec) error
	// Waits returns a human-readable note on which executor an action's order will wait for, or "" if no note is
	// needed. The action's actor calls it. It may be nil.
	Waits func(a *apiactions.Action) string
	// MayAsk returns an error if a principal may not request a command. Nil allows all requests.
	MayAsk func(who core.Principal, command string) error
	// CheckArgs returns an error if no executor accepts an action's arguments and target. Nil means that they
	// are not checked.
	CheckArgs func(ctx context.Context, spec *apiactions.ActionSpec, target string) error
	// ResolveSend returns the scope of the caller's idempotency keys and the actor's tenant, if an action is the built-in
	// send_actor, and otherwise two empty strings. It returns the scope also with an error. It may be nil.
	ResolveSend func(ctx context.Context, spec *apiactions.ActionSpec, target string) (requester, tenant string, err error)

	// MayExecute reports whether an executor, identified by the name of its credential, may report on actions of
	// a command. It must not block. Nil allows all reports.
	MayExecute func(executor, command string) bool
	// Attending returns the number of executors that are polling for orders and could take this action, and all
	// commands that have an executor. It may be nil.
	Attending func(ctx context.Context, a *apiactions.Action) (free int, commands []string, err error)

	// MaxActions limits the number of unfinished actions. Further requests fail with CodeOverloaded, which applies
	// backpressure to their source. 0 means 100,000.
	MaxActions int

	// LeaseTTL is how long a worker may be silent before its jobs are lost. 0
	// means 15 s.
	LeaseTTL time.Duration
	// Heartbeat is the interval at which workers report. 0 means a third of LeaseTTL.
	Heartbeat time.Duration
	// MaxResident is how many idle jobs may stay in memory. 0 means 20,000.
	MaxResident int

	// Shards is the number of independently locked shards in the directory of job actors. 0 means 32.
	Shards int
	// Conductor schedules goroutines deterministically, so that a test run can be repeated from a seed. Nil means none.
	// If the conductor also runs the timers, as entropytest's does, the system starts no background goroutine, and
	// leases and ACKs never expire.
	Conductor es.Conductor

	Version string
	Now     func() time.Time // nil means time.Now
	Logger  *slog.Logger     // nil discards
	// Alarms returns the alarms of other parts of the control plane, for the status. It may be nil.
	Alarms func(ctx context.Context) []string
	// Expired reports whether retention has pruned a job's output and its artifacts. If it is nil, nothing expires.
	Expired func(j *entropy.Job) (output, files bool)
	// Released reports whether retention has released the content of a job's project. If it is nil, none is released.
	Released func(j *entropy.Job) bool
	// TakenOver holds the assignments that the journal showed as running when it was last restored from a backup or
	// promoted from standby. They may have ended since, in events that this copy of the journal lacks.
	TakenOver map[entropy.AssignmentID]bool
	// Brakes returns the current brakes. A brake keeps a kind of job off a worker on which that kind keeps failing. The
	// result must reflect every commit so far. The function must not block. If it is nil, there are no brakes.
	Brakes func() *brake.Set
	// Resumed is called after a worker or its GPU was resumed, even if that recorded nothing. It may be nil.
	Resumed func(w entropy.WorkerID, gpu *jobs.Device) // gpu is nil for the whole worker
	// Deaf reports whether the control plane is temporarily not answering workers. Their silence does not count against
	// their leases meanwhile. The function must return quickly. A nil function counts as false.
	Deaf func() bool
	// Paired reports whether a standby may take over. Jobs that must not run twice then get leases that outlast a
	// failover. The function must return quickly. A nil function counts as false.
	Paired func() bool
}

// timekeeper is an [es.Conductor] that runs the actors' timers.
type timekeeper interface {
	AfterFunc(d time.Duration, f func()) *time.Timer
}

// DefaultLeaseTTL is the lease TTL when none is configured.
const DefaultLeaseTTL = 15 * time.Second

func (c Config) withDefaults() Config {
	c.LeaseTTL = cmp.Or(c.LeaseTTL, DefaultLeaseTTL)
	c.Heartbeat = cmp.Or(c.Heartbeat, c.LeaseTTL/3)
	c.MaxActions = cmp.Or(c.MaxActions, 100_000)
	if c.Now == nil {
		c.Now = time.Now
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

func (c Config) validate() error {
	switch {
	case c.Journal == nil || c.Store == nil:
		return entropy.Errorf(entropy.CodeInvalid, "actors: Journal and Store are required")
	case c.LeaseTTL < 500*time.Millisecond || c.LeaseTTL > 24*time.Hour:
		return entropy.Errorf(entropy.CodeInvalid, "lease TTL %s must be between 500ms and 24h", c.LeaseTTL)
	case c.Heartbeat <= 0 || 2*c.Heartbeat > c.LeaseTTL:
		return entropy.Errorf(entropy.CodeInvalid, "heartbeat interval %s must be at most half of the lease TTL %s", c.Heartbeat, c.LeaseTTL).
			WithHint("shorten the heartbeat interval or lengthen the lease TTL, so that a lease survives one lost heartbeat")
	}
	return nil
}
