package jobs

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/actorlog"
	"github.com/entropy-fabric/entropy/api/internal/plain"
	"github.com/entropy-fabric/entropy/internal/format/fastjson"
)

// JobSpec describes a job to run. Only an edit changes it later. Either Command or Handler is set, except that a job
// with an Image may omit the command.
type JobSpec struct {
	Name    string            `json:"name,omitempty"`    // display name; need not be unique
	Command []string          `json:"command,omitempty"` // the program and its arguments, run without a shell
	Handler string            `json:"handler,omitempty"` // name of a Go handler registered on the worker
	Image   string            `json:"image,omitempty"`   // OCI image to run in; supplies the default command; the worker needs a container runtime
	Payload json.RawMessage   `json:"payload,omitempty"` // argument of the handler, at most MaxPayload bytes
	Env     map[string]string `json:"env,omitempty"`     // environment variables; the submitter's are not inherited
	// Secrets maps environment variables to references: the name of one of the tenant's secrets, or file:/PATH on the
	// worker.
	Secrets map[string]string `json:"secrets,omitempty"`
	Cwd     string            `json:"cwd,omitempty"` // absolute directory on the worker; "" means a fresh scratch directory

	Queue    string            `json:"queue,omitempty"`    // the queue to wait in; "" means "default"
	Tenant   string            `json:"tenant,omitempty"`   // the owner; "" means the parent's or the user's, or "default" for an admin
	Priority int               `json:"priority,omitempty"` // from -100 to 100; higher starts first
	Labels   map[string]string `json:"labels,omitempty"`   // free-form metadata for display and filtering
	Require  map[string]string `json:"require,omitempty"`  // labels the worker must carry

	Resources      Resources    `json:"resources,omitempty"`       // reserved beside a slot; in Go, {"cpu": CPUs(2), "mem": Bytes(n), "gpu": Unit}
	GPU            string       `json:"gpu,omitempty"`             // required GPU model, such as "h100"; see Device.Suits
	GPUMemory      Amount       `json:"gpu_mem,omitempty"`         // minimum memory of each GPU, in bytes; in Go, write Bytes(40 << 30)
	AnyOf          []Need       `json:"any_of,omitempty"`          // alternative requirements, in order of preference; see Needs
	Preemptible    bool         `json:"preemptible,omitempty"`     // may be stopped and requeued for a more urgent job
	ConcurrencyKey string       `json:"concurrency_key,omitempty"` // at most one job per key runs at a time; needs Disconnect.Worker "stop"
	After          []Dependency `json:"after,omitempty"`           // jobs that must end first
	Array          *ArrayMember `json:"array,omitempty"`           // set for the members of an array; to create one, use Submission.Array
	Nodes          *Nodes       `json:"nodes,omitempty"`           // the nodes of a multi-node job; nil means one node

	Inputs    []Input  `json:"inputs,omitempty"`    // files present in the fresh working directory and in ENTROPY_INPUT_DIR before the process starts
	Artifacts []string `json:"artifacts,omitempty"` // globs of the files to keep, relative to the working or the artifact directory; see ArtifactPatterns

	Project    *Tree  `json:"project,omitempty"`     // the content of the working directory, from project.Upload; inputs are added to it
	InputTrees []Tree `json:"input_trees,omitempty"` // directories that are placed like Inputs
	Setup      *Setup `json:"setup,omitempty"`       // builds the job's software environment; nil means the worker's software

	ArtifactsOn string `json:"artifacts_on,omitempty"` // ArtifactsAlways (default), or ArtifactsOnSuccess to keep none from failed attempts

	Checkpoint *CheckpointPolicy `json:"checkpoint,omitempty"` // nil disables checkpoints
	Console    *Console          `json:"console,omitempty"`    // nil unless the job is interactive
	Batch      *Batch            `json:"batch,omitempty"`      // nil unless submitted with sbatch
	Here       *Here             `json:"here,omitempty"`       // nil unless submitted with --here
	Pool       *Pool             `json:"pool,omitempty"`       // nil unless it is a call of a Python pool with reuse

	// Git is like [Tree.Git], for the directory of a job that has Batch or Here but no project.
	Git string `json:"git_describe,omitempty"`

	Actor bool `json:"actor,omitempty"` // the job gets a token and a mailbox, and its children end when it does
	// Persistent makes an actor outlive its failures, even without a state: it is held instead of failing, and keeps its
	// mailbox and children. It implies Actor.
	Persistent bool `json:"persistent,omitempty"`
	// Named is the address of an actor that runs in turns. Only the control plane sets it, along with Actor and Persistent.
	Named *ActorName `json:"named,omitempty"`

	Retry      RetryPolicy `json:"retry,omitzero"`      // how often and how soon the job runs again after a failure
	Disconnect Disconnect  `json:"disconnect,omitzero"` // what happens when the worker loses contact with the control plane

	RunTimeout   core.Duration `json:"run_timeout,omitzero"`   // time limit of each attempt; 0 means none
	AckTimeout   core.Duration `json:"ack_timeout,omitzero"`   // time for a worker to acknowledge an assignment; 0 means 10 s
	QueueTimeout core.Duration `json:"queue_timeout,omitzero"` // longest time in pending before the first start; 0 means none
	Grace        core.Duration `json:"grace,omitzero"`         // time between SIGTERM and SIGKILL when the job is stopped; 0 means 5 s
	NotBefore    *time.Time    `json:"not_before,omitempty"`   // earliest start; nil means now
	NotAfter     *time.Time    `json:"not_after,omitempty"`    // deadline; a job not finished by then fails with ReasonDeadline

	RestartStuck bool   `json:"restart_stuck,omitempty"` // may be stopped and run again if it takes far longer than usual
	Notify       string `json:"notify,omitempty"`        // the target or e-mail address that is notified when the job or array ends
	NotifyOn     string `json:"notify_on,omitempty"`     // NotifyOnEnd (default) or NotifyOnFail

	RetryOf core.JobID `json:"retry_of,omitempty"` // the job that this one repeats; set by Service.Retry
}

// Dependency is a job, or a whole array, that must end before another may start.
type Dependency struct {
	Job core.JobID `json:"job"`          // the job or array to wait for
	On  string     `json:"on,omitempty"` // how it must end: OnSuccess (default), OnFailure or OnEnd

	// Into is the input directory in which the waiting job receives this dependency's artifacts, or "" for none. Each
	// member of an array gets a subdirectory named after its index.
	Into string `json:"into,omitempty"`
	// RetryOf is set only on dependencies that the control plane adds when a job waits for an array that was retried.
	// It is the ID of that array. The Job field then names a job that must succeed for the array to count as
	// successful.
	RetryOf core.JobID `json:"retry_of,omitempty"`
}

// Values of Dependency.On.
const (
	OnSuccess = "success" // the dependency must succeed, or the waiting job fails with ReasonDependency
	OnEnd     = "end"     // the dependency may end in any state
	OnFailure = "failure" // the dependency, or at least one of its members, must fail or be canceled
)

// NeedsSuccess reports whether the dependency must succeed for the waiting job to run.
func (d *Dependency) NeedsSuccess() bool { return d.On != OnEnd && d.On != OnFailure }

// Input is one file shipped with a job, addressed by its content.
type Input struct {
	Path   string `json:"path"` // relative, below ENTROPY_INPUT_DIR, slash-separated
	SHA256 string `json:"sha256"`
	Size   int64  `json:"size"`
	Mode   uint32 `json:"mode,omitempty"` // permission bits; 0 means 0644
	Dir    bool   `json:"dir,omitempty"`  // an empty directory, without hash, size or mode; other directories are implied by their files
}

// Limits on a [JobSpec].
const (
	MaxArgs        = 4096
	MaxCommandSize = 128 << 10 // bytes of argv and environment together
	MaxPayload     = 256 << 10 // bytes
	MaxImage       = 512       // bytes
	MaxLabels      = 64
	MaxGlobs       = 256
	MaxInputs      = 10_000
	MaxAfter       = 1000
	MinPriority    = -100
	MaxPriority    = 100
	DefaultQueue   = "default"
	DefaultTenant  = "default"

	// DefaultAckTimeout is how long a worker has to ACK an assignment.
	DefaultAckTimeout = 10 * time.Second
)

// Reason is the reason why a job failed or an attempt ended.
type Reason string

// The reasons for a failed job or an unsuccessful attempt.
const (
	ReasonExit         Reason = "exit" // non-zero exit code or a signal
	ReasonTimeout      Reason = "timeout"
	ReasonLost         Reason = "lost"
	ReasonPolicy       Reason = "policy" // refused by the policy of every worker
	ReasonArtifact     Reason = "artifact"
	ReasonWorkerError  Reason = "worker_error"
	ReasonDependency   Reason = "dependency"
	ReasonDeadline     Reason = "deadline"
	ReasonQueueTimeout Reason = "queue_timeout"
	ReasonCancel       Reason = "cancel"    // an attempt stopped because the job was canceled
	ReasonPreempt      Reason = "preempt"   // an attempt stopped to make room
	ReasonEvacuate     Reason = "evacuate"  // an attempt handed back by a worker that is being evacuated
	ReasonContract     Reason = "contract"  // an attempt that its disconnected worker stopped before the lease expired
	ReasonSnooze       Reason = "snooze"    // an attempt that asked to run again later
	ReasonUnstarted    Reason = "unstarted" // an attempt of a --no-retry job that was handed back before its setup or program began
	ReasonSuperseded   Reason = "superseded"
	ReasonMember       Reason = "member" // a member stopped because another one of its job was lost or failed
)

// Job is a snapshot of one job's state. The control plane builds it from the job's events. Its JSON form is the API's
// flat object.
type Job struct {
	ID        core.JobID `json:"id"`                  // chosen by the submitter, or generated
	Number    uint64     `json:"number,omitempty"`    // short alternative to the ID, never reused; 0 if the job is older than job numbers
	Version   uint64     `json:"version"`             // number of events applied
	State     State      `json:"state"`               // the job has ended once it is Succeeded, Failed or Canceled
	Reason    Reason     `json:"reason,omitempty"`    // machine-readable cause, once the job has failed or was canceled, or is held instead of failing
	Message   string     `json:"message,omitempty"`   // one-line description of the last failure, refusal or loss
	Spec      JobSpec    `json:"-"`                   // the spec as accepted, with all edits
	SpecHash  string     `json:"spec_hash"`           // identifies the submitted spec, to detect a repeated submission
	Principal string     `json:"principal,omitempty"` // the user or token that submitted it

	Edits     []SpecEdit `json:"edits,omitempty"` // oldest first
	Submitted *JobSpec   `json:"-"`               // the spec before the first edit; nil without edits

	Lineage *Lineage              `json:"lineage,omitempty"` // its parent and ancestors; nil unless a job submitted it
	Mailbox *Mailbox              `json:"mailbox,omitempty"` // an actor's message counts; nil before its first message
	Actor   *actorlog.ActorRecord `json:"actor,omitempty"`   // the record of an actor's saved state and timers, or nil

	Array    *ArraySummary `json:"-"`                  // set only if the job represents an array; see Array.Job
	Progress *Progress     `json:"progress,omitempty"` // a running job's latest progress, or nil; not persisted

	SaveSchedule *SaveSchedule `json:"save_schedule,omitempty"` // set for a running job that is asked to save checkpoints; not persisted
	Activity     *Activity     `json:"activity,omitempty"`      // recent resource usage and notices, or nil; not persisted
	Expected     *Expected     `json:"expected,omitempty"`      // estimate from similar jobs; nil without enough history or once ended; not persisted

	Blocked          bool `json:"blocked,omitempty"`           // some dependencies in Spec.After have not ended
	PriorityNow      *int `json:"priority_now,omitempty"`      // overrides Spec.Priority; set by Service.Prioritize
	Held             bool `json:"held,omitempty"`              // on hold: it does not start until it is released
	Stopped          bool `json:"stopped,omitempty"`           // the array or member is held because of ArraySpec.MaxFailures
	CancelRequested  bool `json:"cancel_requested,omitempty"`  // its worker was asked to stop it, to cancel it
	PreemptRequested bool `json:"preempt_requested,omitempty"` // its worker was asked to stop it, to requeue it

	Attempt  int             `json:"attempt,omitempty"`  // number of the latest attempt, from 1; a short job given back unstarted does not count
	Failures int             `json:"failures,omitempty"` // failed attempts, counted against Retry.MaxAttempts
	Losses   int             `json:"losses,omitempty"`   // attempts lost with their worker, counted against Retry.MaxLosses
	LossOn   []core.WorkerID `json:"loss_on,omitempty"`  // the distinct workers on which the counted losses occurred
	Excluded []core.WorkerID `json:"excluded,omitempty"` // workers that refused the job or failed while running it

	Lease     *Lease            `json:"lease,omitempty"`      // the live assignment, if any
	LastAcked core.AssignmentID `json:"last_acked,omitempty"` // the newest assignment that was ACKed, or that needed no ACK and was lost
	Attempts  []Attempt         `json:"attempts,omitempty"`   // the newest MaxAttemptsKept, oldest first

	ExitCode  *int            `json:"exit_code,omitempty"` // the command's exit code, or nil if there is none
	Signal    string          `json:"signal,omitempty"`    // the signal that killed the command, if any
	Artifacts []Artifact      `json:"artifacts,omitempty"` // the files that the job produced; read them with Service.OpenArtifact
	Result    json.RawMessage `json:"result,omitempty"`    // what a Go handler or a pool's call returned, or its last error's code and details

	Checkpoints       []Checkpoint `json:"checkpoints,omitempty"`        // most recent checkpoints, oldest first; cleared on success
	CheckpointRefused string       `json:"checkpoint_refused,omitempty"` // reason for the first refusal since the last saved checkpoint

	// FilesDeletedAt is when the job's files were deleted on request. The job still lists them.
	FilesDeletedAt *time.Time `json:"files_deleted_at,omitempty"`
	// Shared means that the users of the job's tenant may fetch its changes and its project.
	Shared bool `json:"shared,omitempty"`

	CreatedAt  time.Time  `json:"created_at"`            // when the job was submitted
	EligibleAt *time.Time `json:"eligible_at,omitempty"` // when the job became ready to run
	StartedAt  *time.Time `json:"started_at,omitempty"`  // when the job first started
	FinishedAt *time.Time `json:"finished_at,omitempty"` // nil until the job has ended
	RetryAt    *time.Time `json:"retry_at,omitempty"`    // when a retrying job may be requeued, or a lost one is given to another worker
}

// Lease is the time-bounded right of one worker to run one attempt. It is
// durable before the worker sees it.
type Lease struct {
	AssignmentID core.AssignmentID `json:"assignment_id"`
	WorkerID     core.WorkerID     `json:"worker_id"`
	Incarnation  uint64            `json:"incarnation"` // incarnation of the agent that claimed the job
	ClaimSeq     uint64            `json:"claim_seq"`
	TTL          core.Duration     `json:"ttl"`
	Acked        bool              `json:"acked,omitempty"`
	Grant        Grant             `json:"grant,omitzero"`
	GrantedAt    time.Time         `json:"granted_at"`
	Resources    Resources         `json:"resources,omitempty"` // reserved for the chosen alternative, in addition to one slot
	GPUs         []GPUShare        `json:"gpus,omitempty"`      // the GPUs the attempt owns, by index
}

// Attempt records one assignment of a job and its outcome.
type Attempt struct {
	Number       int               `json:"number"`
	AssignmentID core.AssignmentID `json:"assignment_id"`
	WorkerID     core.WorkerID     `json:"worker_id"`
	AssignedAt   time.Time         `json:"assigned_at"`
	Incarnation  uint64            `json:"incarnation,omitempty"` // incarnation of the worker's agent; lost attempts only
	StartedAt    *time.Time        `json:"started_at,omitempty"`  // nil if the attempt was never ACKed
	EndedAt      *time.Time        `json:"ended_at,omitempty"`
	SilentSince  *time.Time        `json:"silent_since,omitempty"` // last contact with the worker, if it never reported the attempt's end
	End          AttemptEnd        `json:"end,omitempty"`
	Counted      string            `json:"counted,omitempty"` // the limit that the attempt counts against: "failure", "loss" or ""
	Reason       Reason            `json:"reason,omitempty"`
	Message      string            `json:"message,omitempty"`
	ExitCode     *int              `json:"exit_code,omitempty"`
	Signal       string            `json:"signal,omitempty"`
	Answer       Verdict           `json:"answer,omitempty"` // verdict on the completion; duplicates get the same
	Reattached   int               `json:"reattached,omitempty"`
	Late         bool              `json:"late,omitempty"`  // its completion arrived after its lease had ended
	Stuck        bool              `json:"stuck,omitempty"` // it was asked to stop because it took far longer than usual
	Usage        *Usage            `json:"usage,omitempty"`
	Notes        []string          `json:"notes,omitempty"`     // further details on how the attempt ended, one sentence each
	Resources    Resources         `json:"resources,omitempty"` // resources that the lease reserved
	GPUs         []GPUShare        `json:"gpus,omitempty"`
	Members      []JobMember       `json:"members,omitempty"`   // members of a multi-node job, by rank; the other fields describe member 0
	Waited       string            `json:"waited,omitempty"`    // why the job waited before this attempt; "" after a short wait
	Artifacts    []Artifact        `json:"artifacts,omitempty"` // files from an unsuccessful attempt; not part of the job's result
	// Deliveries has an entry for each of the attempt's assignments whose files follow its end.
	Deliveries []FileDelivery `json:"deliveries,omitempty"`

	Edits   int         `json:"edits,omitempty"`   // how many of the job's edits its spec includes; see Job.SpecOf
	Limits  []TimeLimit `json:"limits,omitempty"`  // each worker's latest answer to a new time limit
	Excused bool        `json:"excused,omitempty"` // with ArraySpec.MaxFailures: it began before an edit or release, so its failure does not count
}

// AttemptEnd is the way in which an attempt ended.
type AttemptEnd string

// The ways in which an attempt can end. A live attempt has "".
const (
	EndSucceeded AttemptEnd = "succeeded"
	EndFailed    AttemptEnd = "failed"
	EndLost      AttemptEnd = "lost"
	EndReleased  AttemptEnd = "released"
	EndPreempted AttemptEnd = "preempted"
	EndCanceled  AttemptEnd = "canceled"
	EndSnoozed   AttemptEnd = "snoozed"
)

const (
	// MaxAttemptsKept bounds Job.Attempts. A completion of an older attempt is superseded.
	MaxAttemptsKept = 32
	// MaxResult bounds Completion.Result, in bytes.
	MaxResult = 64 << 10
	// MaxMessage bounds every Message, in bytes; longer ones are cut.
	MaxMessage = plain.MaxMessage
	// MaxNotes bounds the notes of one attempt. If there are more, the last note gives the number omitted.
	MaxNotes = 32
	// MaxJobArtifacts bounds the artifacts of one attempt.
	MaxJobArtifacts = 10_000
)

// Clone returns a copy of j. Calling Apply on the copy does not affect j.
func (j *Job) Clone() *Job {
	c := *j
	c.LossOn = slices.Clone(j.LossOn)
	c.Excluded = slices.Clone(j.Excluded)
	c.Attempts = slices.Clone(j.Attempts)
	if j.Lease != nil {
		l := *j.Lease
		c.Lease = &l
	}
	return &c
}

// queue returns the spec's queue, or DefaultQueue if it sets none.
func (s *JobSpec) queue() string  { return cmp.Or(s.Queue, DefaultQueue) }
func (s *JobSpec) tenant() string { return cmp.Or(s.Tenant, DefaultTenant) }

// QueueName returns the queue of the job, never "".
func (j *Job) QueueName() string { return j.Spec.queue() }

// TenantName returns the tenant of the job, never "".
func (j *Job) TenantName() string { return j.Spec.tenant() }

// Priority returns the priority the job is queued with.
func (j *Job) Priority() int {
	if j.PriorityNow != nil {
		return *j.PriorityNow
	}
	return j.Spec.Priority
}

// AckTimeoutOrDefault returns how long a worker has to ACK an assignment.
func (s *JobSpec) AckTimeoutOrDefault() time.Duration {
	if s.Nodes != nil {
		return cmp.Or(s.AckTimeout.D(), DefaultJoinTimeout)
	}
	return cmp.Or(s.AckTimeout.D(), DefaultAckTimeout)
}

// Retried reports whether the job counts against the limit on concurrent retries. It does if it is pending, assigned or
// running after a failed or lost attempt, unless it is an actor.
func (j *Job) Retried() bool {
	if j.State != Pending && j.State != Assigned && j.State != Running {
		return false
	}
	return !j.Spec.Actor && j.hasFailed()
}

// LastAttempt returns the newest attempt, or nil.
func (j *Job) LastAttempt() *Attempt {
	if len(j.Attempts) == 0 {
		return nil
	}
	return &j.Attempts[len(j.Attempts)-1]
}

// representativeAttempt returns the attempt to show for the job, or nil. It prefers the attempt that holds the lease,
// and then the newest one that was not released. This may be an older attempt, if its lost worker came back with the
// running job or with a result.
func (j *Job) representativeAttempt() *Attempt {
	if j.Lease != nil {
		return j.attempt(j.Lease.AssignmentID)
	}
	for i := len(j.Attempts) - 1; i >= 0; i-- {
		if j.Attempts[i].End != EndReleased {
			return &j.Attempts[i]
		}
	}
	return j.LastAttempt()
}

// Summary returns a shallow copy of j for listings. It includes only the attempt that represents the job, without
// that attempt's artifacts.
func (j *Job) Summary() *Job {
	c := *j
	c.Attempts = nil
	if a := j.representativeAttempt(); a != nil {
		c.Attempts = []Attempt{*a}
		c.Attempts[0].Artifacts = nil
	}
	return &c
}

// attempt returns the attempt of an assignment, or nil.
func (j *Job) attempt(id core.AssignmentID) *Attempt {
	for i := len(j.Attempts) - 1; i >= 0; i-- {
		if j.Attempts[i].AssignmentID == id {
			return &j.Attempts[i]
		}
	}
	return nil
}

// jobJSON is the API's flat form of a job. Required fields are always present, and null when unset.
type jobJSON struct {
	ID              core.JobID            `json:"id"`
	Number          *uint64               `json:"number"`
	Name            *string               `json:"name"`
	State           State                 `json:"state"`
	Reason          *Reason               `json:"reason"`
	Message         *string               `json:"message"`
	Queue           string                `json:"queue"`
	Tenant          string                `json:"tenant"`
	Priority        int                   `json:"priority"`
	Labels          map[string]string     `json:"labels"`
	Command         []string              `json:"command"`
	Handler         *string               `json:"handler"`
	Attempt         int                   `json:"attempt"`
	Failures        int                   `json:"failures"`
	Losses          int                   `json:"losses"`
	Held            bool                  `json:"held"`
	Blocked         bool                  `json:"blocked"`
	CancelRequested bool                  `json:"cancel_requested"`
	AssignmentID    *core.AssignmentID    `json:"assignment_id"`
	WorkerID        *core.WorkerID        `json:"worker_id"`
	ExitCode        *int                  `json:"exit_code"`
	Signal          *string               `json:"signal"`
	RetryOf         *core.JobID           `json:"retry_of"`
	CreatedAt       time.Time             `json:"created_at"`
	EligibleAt      *time.Time            `json:"eligible_at"`
	StartedAt       *time.Time            `json:"started_at"`
	FinishedAt      *time.Time            `json:"finished_at"`
	RetryAt         *time.Time            `json:"retry_at"`
	Version         uint64                `json:"version"`
	Artifacts       []Artifact            `json:"artifacts"`
	Result          json.RawMessage       `json:"result"`
	Attempts        []Attempt             `json:"attempts"`
	Checkpoints     []Checkpoint          `json:"checkpoints"`
	Refused         *string               `json:"checkpoint_refused"`
	Excluded        []core.WorkerID       `json:"excluded"`
	Principal       *string               `json:"principal"`
	Array           *ArraySummary         `json:"array"`
	Progress        *Progress             `json:"progress"`
	SaveSchedule    *SaveSchedule         `json:"save_schedule,omitempty"`
	Activity        *Activity             `json:"activity,omitempty"`
	Expected        *Expected             `json:"expected,omitempty"`
	FilesDeletedAt  *time.Time            `json:"files_deleted_at,omitempty"`
	Shared          bool                  `json:"shared,omitempty"`
	Parent          core.JobID            `json:"parent,omitempty"`
	Ancestors       []core.JobID          `json:"ancestors,omitempty"`
	Mailbox         *Mailbox              `json:"mailbox,omitempty"`
	Actor           *actorlog.ActorRecord `json:"actor,omitempty"`
	Spec            *JobSpec              `json:"spec"`
	Stopped         bool                  `json:"stopped,omitempty"`
	Edits           []SpecEdit            `json:"edits,omitempty"`
	Submitted       *JobSpec              `json:"submitted_spec,omitempty"`
}

// MarshalJSON encodes the API's flat job object, with null for unset fields. AssignmentID and WorkerID come from the
// attempt that holds the lease or, if none does, from the newest attempt that was not released.
func (j *Job) MarshalJSON() ([]byte, error) {
	v := jobJSON{
		ID: j.ID, Number: plain.Nullable(j.Number), Name: plain.Nullable(j.Spec.Name),
		State: j.State, Reason: plain.Nullable(j.Reason), Message: plain.Nullable(j.Message),
		Queue: j.QueueName(), Tenant: j.TenantName(), Priority: j.Priority(), Labels: j.Spec.Labels,
		Command: j.Spec.Command, Handler: plain.Nullable(j.Spec.Handler),
		Attempt: j.Attempt, Failures: j.Failures, Losses: j.Losses, Held: j.Held, Blocked: j.Blocked, CancelRequested: j.CancelRequested,
		ExitCode: j.ExitCode, Signal: plain.Nullable(j.Signal), RetryOf: plain.Nullable(j.Spec.RetryOf),
		CreatedAt: j.CreatedAt, EligibleAt: j.EligibleAt, StartedAt: j.StartedAt, FinishedAt: j.FinishedAt, RetryAt: j.RetryAt,
		Version: j.Version, Artifacts: j.Artifacts, Result: j.Result, Attempts: j.Attempts, Excluded: j.Excluded,
		Principal: plain.Nullable(j.Principal), Array: j.Array, Progress: j.Progress, SaveSchedule: j.SaveSchedule, Spec: &j.Spec,
		Checkpoints: j.Checkpoints, Refused: plain.Nullable(j.CheckpointRefused), FilesDeletedAt: j.FilesDeletedAt, Shared: j.Shared, Expected: j.Expected,
		Parent: j.Parent(), Ancestors: j.Ancestors(), Mailbox: j.Mailbox, Actor: j.Actor, Activity: j.Activity,
		Stopped: j.Stopped, Edits: j.Edits, Submitted: j.Submitted,
	}
	if a := j.representativeAttempt(); a != nil {
		v.AssignmentID, v.WorkerID = plain.Nullable(a.AssignmentID), plain.Nullable(a.WorkerID)
	}
	return fastjson.Append(make([]byte, 0, 1024), &v)
}

// UnmarshalJSON decodes the API's flat job object. Fields that the API omits, such as Lease and LossOn, stay zero.
func (j *Job) UnmarshalJSON(b []byte) error {
	var v jobJSON
	if err := fastjson.Unmarshal(b, &v); err != nil {
		return err
	}
	*j = Job{
		ID: v.ID, Number: plain.Value(v.Number), Version: v.Version, State: v.State,
		Reason: plain.Value(v.Reason), Message: plain.Value(v.Message), Principal: plain.Value(v.Principal),
		Array: v.Array, Progress: v.Progress, SaveSchedule: v.SaveSchedule, Held: v.Held, Blocked: v.Blocked, Activity: v.Activity,
		CancelRequested: v.CancelRequested, Attempt: v.Attempt, Failures: v.Failures, Losses: v.Losses,
		Excluded: v.Excluded, Attempts: v.Attempts, ExitCode: v.ExitCode, Signal: plain.Value(v.Signal), Artifacts: v.Artifacts, Result: v.Result,
		CreatedAt: v.CreatedAt, EligibleAt: v.EligibleAt, StartedAt: v.StartedAt, FinishedAt: v.FinishedAt, RetryAt: v.RetryAt,
		Checkpoints: v.Checkpoints, CheckpointRefused: plain.Value(v.Refused), FilesDeletedAt: v.FilesDeletedAt, Shared: v.Shared, Expected: v.Expected,
		Stopped: v.Stopped, Edits: v.Edits, Submitted: v.Submitted,
	}
	if j.Mailbox, j.Actor = v.Mailbox, v.Actor; v.Parent != "" {
		j.Lineage = &Lineage{v.Parent, v.Ancestors}
	}
	if v.Spec != nil {
		j.Spec = *v.Spec
	}
	if v.Priority != j.Spec.Priority {
		j.PriorityNow = &v.Priority
	}
	return nil
}

// jobRecord is Job without its JSON methods. It is the form that the journal stores.
type jobRecord Job

// EncodeRecord returns the journal's record of j, without the spec, which [Job.EncodeSpec] encodes separately. Equal
// jobs have equal records, byte for byte.
func (j *Job) EncodeRecord() ([]byte, error) { return encodeRecord((*jobRecord)(j)) }

// EncodeSpec returns the journal's form of the spec as it was submitted. The record has the edits.
func (j *Job) EncodeSpec() ([]byte, error) { return encodeSpec(cmp.Or(j.Submitted, &j.Spec)) }

// DecodeJob rebuilds a job from what EncodeRecord and EncodeSpec returned.
func DecodeJob(record, spec []byte) (*Job, error) {
	j := new(Job)
	if err := fastjson.Unmarshal(record, (*jobRecord)(j)); err != nil {
		return nil, err
	}
	err := fastjson.Unmarshal(spec, &j.Spec)
	if len(j.Edits) > 0 {
		j.Submitted = new(j.Spec)
		j.Spec = edited(j.Spec, j.Edits)
	}
	return j, err
}
