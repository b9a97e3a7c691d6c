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
)

// Journal is what the system needs of the journal. Its methods are safe for
// concurrent use.
type Journal interface {
	// Append makes all changes durable or none, and returns after that.
	Append(ctx context.Context, changes ...entropy.Change) (entropy.Position, error)
	// AppendThen is Append without the wait. It keeps the change, and calls then once with the
	// outcome. Then must not block.
	AppendThen(change entropy.Change, then func(error))
	// Tap registers f, called with every committed batch in commit order, before
	// the appends of the batch return. F must not block.
	Tap(f func(batch []entropy.Change))

	Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error)
	Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error)
	Events(ctx context.Context, f entropy.EventFilter) (entropy.EventPage, error)
	Counts(ctx context.Context) (map[entropy.State]int64, error)
	Workers(ctx context.Context) ([]*entropy.Worker, error)
	// Retried returns how many jobs take up a retry slot, by queue.
	Retried(ctx context.Context) (map[string]int, error)
	// Waiting returns how many jobs have not ended and are at no worker, by tenant.
	Waiting(ctx context.Context) (map[string]int, error)
	// EachPast calls f for every job that ended at a time or later, and for those that have
	// begun and not ended; with gpus, for those that ask for GPUs.
	EachPast(ctx context.Context, since time.Time, gpus bool, f func(*entropy.Job) error) error
	// Document returns a document, or CodeNotFound.
	Document(ctx context.Context, entity string) (entropy.Document, error)
	// Documents calls f with every document of a kind, by ID.
	Documents(ctx context.Context, kind string, f func(entropy.Document) error) error
	// Actions lists actions, the newest first, whole.
	Actions(ctx context.Context, f entropy.ActionFilter) (entropy.ActionPage, error)
	// Leases returns the assignments that hold a lease at a worker.
	Leases(ctx context.Context, w entropy.WorkerID) ([]entropy.Held, error)
	// LastClaim returns a worker's newest claim and the set it was granted.
	LastClaim(ctx context.Context, w entropy.WorkerID) (incarnation, seq uint64, items []entropy.Held, err error)
	// Operation returns the record of a carried-out operation, or nil.
	Operation(ctx context.Context, principal, id string) (*entropy.OperationRecord, error)

	// EachQueued calls f for every pending job. Only the fields that the scheduler
	// needs are set: ID, EligibleAt, Excluded, and in Spec Priority, Require, Handler.
	// F must not keep the job: the next call gets the same memory.
	EachQueued(ctx context.Context, f func(*entropy.Job) error) error
	// EachLeased calls f for every job that holds a lease.
	EachLeased(ctx context.Context, f func(*entropy.Job) error) error
	// EachWake calls f for every job whose WakeAt is set.
	EachWake(ctx context.Context, f func(id entropy.JobID, at time.Time) error) error

	// CountJobs returns how many jobs a filter selects, whatever its Limit and Cursor.
	CountJobs(ctx context.Context, f entropy.JobFilter) (int64, error)
	// States returns the state of each of the jobs that exist.
	States(ctx context.Context, ids []entropy.JobID) (map[entropy.JobID]entropy.State, error)
	// Members returns how the members of an array stand; the zero tally without any.
	Members(ctx context.Context, array entropy.JobID) (entropy.ArrayTally, error)
	// Dependents returns the jobs whose specs name a job or an array in After, the
	// oldest first, at most limit.
	Dependents(ctx context.Context, id entropy.JobID, limit int) ([]entropy.JobID, error)
	// EachBlocked calls f for every job that waits for others: its ID and Spec are set.
	EachBlocked(ctx context.Context, f func(*entropy.Job) error) error
	// EachOpenArray calls f for every array with members that have not ended, with
	// their number.
	EachOpenArray(ctx context.Context, f func(id entropy.JobID, open int) error) error
	// UnmadeArrays returns the arrays that have unmade members, by ID.
	UnmadeArrays(ctx context.Context) ([]*entropy.Array, error)

	SaveLiveness(ctx context.Context, l Liveness) error
	LoadLiveness(ctx context.Context) (Liveness, error)

	ClusterID() string
	Position() entropy.Position
	ReadOnly() bool
	// Fatal is closed when the journal can no longer be trusted: stop and recover.
	Fatal() <-chan struct{}
}

// Liveness is what must survive a restart about who was heard when.
type Liveness struct {
	Listening time.Duration                      // see fleet.Listening
	Heard     map[entropy.WorkerID]time.Duration // in listening time
	Away      []entropy.Absence                  // of the control plane, the newest last
	SavedAt   time.Time                          // wall clock, told by LoadLiveness; zero: not known

	// Extended has the listening times at which extended leases count as renewed.
	Extended map[entropy.AssignmentID]time.Duration
}

// The stores. Their methods are safe for concurrent use.
type (
	// Store keeps inputs, artifacts and logs.
	Store = content.Store
	// UploadStore is what a [Store] needs for resumable uploads and to keep tenants' content apart.
	UploadStore = content.UploadStore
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
	// Orders issues the orders of actions to executors. Nil means that there are no
	// executors: actions wait until they expire.
	Orders action.Orders
	// OnlyCommands limits Orders to these commands. Nil means all.
	OnlyCommands []string
	// User returns the current role and tenant of a recorded principal such as "person:alice", and the zero
	// value for one that is no user. It reports false for a removed user or a revoked token. It must
	// not block. Nil means that owners keep the rights with which they made their jobs and schedules.
	User func(principal string) (entropy.Principal, bool)
	// CheckSecrets returns an error if a job's stored secrets do not exist. Nil means that they are not checked.
	CheckSecrets func(ctx context.Context, spec *entropy.JobSpec) error
	// CheckNotify returns why a job's target cannot be notified. Nil means that there are no targets.
	CheckNotify func(ctx context.Context, spec *entropy.JobSpec) error
	// Waits says for whom the order of an action will wait, for people; "" when that is
	// plain. It is called by the action's actor. Nil: it always is.
	Waits func(a *entropy.Action) string
	// MayAsk returns why somebody may not ask for a command; nil: everybody may ask for
	// everything.
	MayAsk func(who entropy.Principal, command string) error
	// CheckArgs returns why nobody could carry out what is asked for of an entity; nil: what
	// the arguments have to be is not known.
	CheckArgs func(ctx context.Context, spec *entropy.ActionSpec, target string) error

	// MayExecute reports whether an executor may report on actions of a command: it is
	// called with the name of the credential. Nil: who reports may. It must not block.
	MayExecute func(executor, command string) bool
	// Attending returns how many executors that may have the order of an action ask for one
	// at this moment, and which commands somebody may execute. Nil: this is not known.
	Attending func(ctx context.Context, a *entropy.Action) (free int, commands []string, err error)

	// MaxActions is how many actions may be asked for that have not ended; more are
	// CodeOverloaded, so that they wait where they come from. 0 means 100,000.
	MaxActions int

	// LeaseTTL is how long a worker may be silent before its jobs are lost. 0
	// means 15 s.
	LeaseTTL time.Duration
	// Heartbeat is the interval at which workers report. 0 means a third of LeaseTTL.
	Heartbeat time.Duration
	// MaxResident is how many idle jobs may stay in memory. 0 means 20,000.
	MaxResident int

	// Shards is how many parts, each with a lock, the directory of the jobs' actors
	// has. 0 means 32.
	Shards int
	// Conductor makes a run repeatable, for the seeded harness. Nil means none. Under a conductor
	// that runs the timers, as entropytest's does, the system starts no background goroutine, and
	// leases and ACKs never expire.
	Conductor es.Conductor

	Version string
	Now     func() time.Time // nil means time.Now
	Logger  *slog.Logger     // nil discards
	// Alarms adds what is wrong with other parts of the control plane to the status; nil:
	// nothing does.
	Alarms func(ctx context.Context) []string
	// Expired reports whether retention has pruned a job's output and its artifacts; nil: never.
	Expired func(j *entropy.Job) (output, files bool)
	// TakenOver has the assignments that were running in the data of the last restore or
	// promotion. They may have ended in the history that was lost.
	TakenOver map[entropy.AssignmentID]bool
	// Deaf reports that workers get no answers for now, so that their silence does not count.
	// It must be quick. Nil means never.
	Deaf func() bool
	// Paired reports whether a standby may take over. Jobs that must not run twice then get
	// leases that outlast a failover. It must be quick. Nil means never.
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
