package service

import (
	"context"
	"io"
	"time"

	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
)

// Service is the control plane's API for users and programs. The control plane and Client both implement it and pass
// the same conformance suite.
//
// Every method may return a [core.Error] with [core.CodeUnauthorized], [core.CodeForbidden], [core.CodeOverloaded] or
// [core.CodeUnavailable]. Mutating methods may also return [core.CodeDiskFull] or [core.CodeUnknown]. After
// CodeUnknown the call may have taken effect, so retry it with the same identifiers. Each method documents its other
// codes.
//
// Methods that take a JobID also accept an array's ID. Job and Wait return a job that represents the array. Cancel,
// Hold, Release and Prioritize act on every unfinished member. Retry creates a new array from the unsuccessful
// members, or from all members if all succeeded. Logs and artifacts belong to the individual members.
type Service interface {
	// Submit creates jobs from up to MaxBatch submissions and returns one result for each, in order. A rejected
	// submission has an Error (CodeInvalid or CodeConflict) and does not affect the others. Repeating a submission with
	// the same spec and the same ID or key returns the existing job.
	//
	// If any submission is Atomic, is an array or has dependencies, the whole call is atomic: on failure it returns an
	// error and creates nothing. Jobs may depend on others in the same call. The error is CodeInvalid for a dependency
	// cycle, CodeNotFound for an unknown dependency, and CodeTooLarge if MaxLargeArray or MaxGroup is exceeded.
	Submit(ctx context.Context, subs []jobs.Submission) ([]jobs.SubmitResult, error)
	// CheckSubmit is a dry run of Submit: it creates nothing, and fails if any job would be refused. Inputs need not be uploaded.
	CheckSubmit(ctx context.Context, subs []jobs.Submission) ([]jobs.SubmitResult, error)
	// Job returns a job, or CodeNotFound.
	Job(ctx context.Context, id core.JobID) (*jobs.Job, error)
	// Jobs lists jobs, newest first, in the form of [jobs.Job.Summary].
	Jobs(ctx context.Context, f jobs.JobFilter) (JobPage, error)
	// Cancel cancels a queued job immediately, and a running job once its processes have exited or its lease has ended.
	// It is idempotent. It returns CodeNotFound, or CodeConflict if the job has already succeeded or failed.
	Cancel(ctx context.Context, id core.JobID, op core.Operation) (*jobs.Job, error)
	// Retry submits a new job with the spec of a finished one and RetryOf set. The new ID is derived from op.ID, which
	// makes the call idempotent. It returns CodeNotFound, or CodeConflict if the job has not ended.
	// For a canceled named actor, the new job continues with its state. That is a conflict if a new actor has its name.
	Retry(ctx context.Context, id core.JobID, op core.Operation) (*jobs.Job, error)
	// Hold prevents a job from being assigned until Release; a running attempt continues. It is idempotent. It returns
	// CodeNotFound, or CodeConflict if the job has ended.
	Hold(ctx context.Context, id core.JobID, op core.Operation) (*jobs.Job, error)
	// Release ends a hold. It returns CodeNotFound, or CodeConflict if the job has ended.
	Release(ctx context.Context, id core.JobID, op core.Operation) (*jobs.Job, error)
	// Prioritize changes a job's priority. It returns CodeInvalid, CodeNotFound, or CodeConflict if the job has ended.
	Prioritize(ctx context.Context, id core.JobID, priority int, op core.Operation) (*jobs.Job, error)
	// Requeue stops a running job and queues it again under the same ID and number, without counting a failure. It
	// returns before the job has stopped. The error is CodeConflict if the job is not running, is being canceled or has
	// Retry.NoRetry, and CodeNotFound if it does not exist or is an array.
	Requeue(ctx context.Context, id core.JobID, op core.Operation) (*jobs.Job, error)
	// Edit changes a job, or the unfinished members and retries of an array. Attempts that start after it returns use the
	// new spec. A running attempt gets only the new RunTimeout; see [jobs.EditResult]. The error is CodeConflict if the job has
	// ended, and CodeForbidden unless the caller is its owner or an admin. A refused edit changes nothing.
	Edit(ctx context.Context, id core.JobID, r jobs.EditRequest) (jobs.EditResult, error)
	// Bulk applies one verb to the selected jobs, one page per call. Repeat the call with Next as the filter's cursor
	// until Next is empty. Each job has its own result. An invalid [jobs.BulkRequest] returns CodeInvalid.
	Bulk(ctx context.Context, r jobs.BulkRequest) (jobs.BulkReply, error)
	// Wait blocks until all the given jobs have ended or max elapses, and returns those that have ended. It accepts up to
	// MaxBatch IDs and returns CodeNotFound for an unknown one.
	Wait(ctx context.Context, ids []core.JobID, max time.Duration) ([]*jobs.Job, error)
	// WaitAny is like Wait, but returns as soon as at least one of the jobs has ended.
	WaitAny(ctx context.Context, ids []core.JobID, max time.Duration) ([]*jobs.Job, error)
	// Events returns the journaled events after a position, oldest first. If Wait > 0, it blocks up to that long for the
	// first event. It returns CodeConflict if After is from a diverged copy of the journal or in the future, or if the
	// events after it were pruned. Each restart begins a new epoch, but earlier positions remain valid.
	Events(ctx context.Context, f EventFilter) (EventPage, error)
	// Log returns a chunk of a job's output, or CodeNotFound.
	Log(ctx context.Context, q LogQuery) (LogChunk, error)
	// OpenArtifact returns the content of a published artifact, or CodeNotFound. The caller must close it.
	OpenArtifact(ctx context.Context, id core.JobID, name string) (io.ReadCloser, jobs.Artifact, error)
	// ArchiveArtifacts returns the selected artifacts, in order, as a tar archive that the caller must close. It returns
	// CodeNotFound for an unknown job or artifact name.
	ArchiveArtifacts(ctx context.Context, q jobs.ArtifactQuery) (io.ReadCloser, error)
	// ArchiveCheckpoint returns a checkpoint, identified by the SHA-256 of its manifest, as a tar archive that the
	// caller must close. It returns CodeNotFound if there is no such checkpoint. Reading fails if the checkpoint is
	// damaged, or if newer ones replace it meanwhile.
	ArchiveCheckpoint(ctx context.Context, id core.JobID, manifest string) (io.ReadCloser, error)
	// PutBlob stores a content-addressed input and returns once it is durable. It is idempotent. It returns CodeInvalid
	// on a hash mismatch.
	PutBlob(ctx context.Context, sha256 string, size int64, r io.Reader) error
	// ResumeBlob continues an upload at offset and returns the total number of bytes received. If offset equals size,
	// it only reports that number. The blob is stored once complete. It returns CodeInvalid on a hash mismatch.
	ResumeBlob(ctx context.Context, sha256 string, size, offset int64, r io.Reader) (int64, error)
	// HasBlobs returns the hashes that are not stored.
	HasBlobs(ctx context.Context, sha256 []string) (missing []string, err error)
	// Workers lists every known worker by name.
	Workers(ctx context.Context) ([]WorkerInfo, error)
	// SetWorker drains, evacuates, resumes or quarantines a worker. It returns CodeNotFound for an unknown worker.
	SetWorker(ctx context.Context, id core.WorkerID, mode jobs.WorkerMode, op core.Operation) (WorkerInfo, error)
	// Policy returns the current policy.
	Policy(ctx context.Context) (Policy, error)
	// SetPolicy replaces the policy. It returns CodeConflict unless p.Version is the current version, and CodeInvalid
	// if p is invalid.
	SetPolicy(ctx context.Context, p Policy, op core.Operation) (Policy, error)
	// Explain reports why a job is in its current state and how to unblock it, or returns CodeNotFound.
	Explain(ctx context.Context, id core.JobID) (jobs.Explanation, error)
	jobs.ActorService
	schedules.ScheduleService
	actions.ActionService
	// Status returns a summary of the control plane's state.
	Status(ctx context.Context) (Status, error)
}

// WorkerService is the control plane's API for workers. The caller's credential identifies the worker; see
// [core.WithPrincipal].
//
// CodeStale means that the caller's incarnation is outdated and that it must register again.
type WorkerService interface {
	// Register registers an agent process and returns its incarnation, with a verdict on each assignment that it still
	// holds. It is idempotent for the same Nonce. It returns CodeConflict if the name belongs to another key or another
	// live boot.
	Register(ctx context.Context, r jobs.Registration) (jobs.Registered, error)
	// Claim requests up to Want assignments and blocks up to Wait for the first. Repeating a ClaimSeq returns the same
	// assignments.
	Claim(ctx context.Context, c jobs.ClaimRequest) (jobs.ClaimReply, error)
	// Ack accepts assignments. Unless it has a [jobs.Grant], an assignment may start only after its item succeeds. Ack is
	// idempotent. Items can fail with CodeSuperseded or CodeNotFound.
	Ack(ctx context.Context, r jobs.AckRequest) ([]jobs.ItemResult, error)
	// Refuse returns assignments that were not ACKed, and excludes the worker from each job unless the refusal is
	// transient. It is idempotent.
	Refuse(ctx context.Context, r jobs.RefuseRequest) ([]jobs.ItemResult, error)
	// Heartbeat renews the leases of the assignments that the heartbeat lists. It never waits for the journal. A
	// repeated or older Seq changes nothing.
	Heartbeat(ctx context.Context, h jobs.Heartbeat) (jobs.HeartbeatReply, error)
	// Directives blocks until the worker's directives differ from Known, or Wait
	// has passed, and returns them.
	Directives(ctx context.Context, q jobs.DirectivesRequest) (jobs.Directives, error)
	// Complete reports ended assignments. Idempotent, keyed by assignment.
	Complete(ctx context.Context, r jobs.CompleteRequest) ([]jobs.CompletionReply, error)
	// StageArtifact writes part of an artifact at Offset and returns the total bytes staged. Repeated or overlapping
	// ranges are harmless, and a write beyond the staged size stores nothing. Once the artifact is complete, its hash is
	// checked; a mismatch discards the data and returns CodeInvalid. StageArtifact returns CodeSuperseded if the
	// assignment's result can no longer be accepted.
	StageArtifact(ctx context.Context, u jobs.ArtifactUpload, r io.Reader) (staged int64, err error)
	// StageArtifacts stages the files of a tar archive, each named by its SHA-256. The archive may hold MaxBatch files of
	// up to 1 MiB each, and MaxRequest bytes in total. It returns the hashes that were not staged; retry those with
	// StageArtifact to get the error.
	StageArtifacts(ctx context.Context, job core.JobID, a core.AssignmentID, archive io.Reader) (missing []string, err error)
	// AppendLog writes a chunk of an assignment's output at an offset and returns the total bytes stored. Repeated or
	// overlapping ranges are harmless, and a write beyond the stored size stores nothing. It can return CodeSuperseded
	// or CodeTooLarge.
	AppendLog(ctx context.Context, u jobs.LogUpload, p []byte) (stored int64, err error)
	// OpenBlob returns the content of a job's input from an offset on, or CodeNotFound. The caller must close it.
	OpenBlob(ctx context.Context, sha256 string, offset int64) (io.ReadCloser, error)
	// JobResults lists the files of the dependencies that have [jobs.Dependency.Into] set. It returns CodeInvalid if some no
	// longer exist, and CodeSuperseded if the worker does not hold the assignment.
	JobResults(ctx context.Context, assignment jobs.Held) (jobs.JobResults, error)
	// TunnelOrders blocks until a tunnel is requested or Wait elapses. An order may be redelivered until it is answered.
	TunnelOrders(ctx context.Context, q jobs.TunnelPoll) (jobs.TunnelOrders, error)
	// AnswerTunnel returns the connection for an order, or CodeNotFound if the client is no longer waiting.
	AnswerTunnel(ctx context.Context, id string) (io.ReadWriteCloser, error)
	jobs.CheckpointService
	// Leave announces a planned stop of the agent. With Final, the worker leaves the fleet; otherwise its leases remain
	// valid until they expire.
	Leave(ctx context.Context, r jobs.LeaveRequest) error
}

// JobPage is one page of a listing.
type JobPage struct {
	Jobs []*jobs.Job `json:"jobs"`
	Next string      `json:"next,omitempty"` // "" on the last page

	// Folded maps a listed array member to the indexes, in ascending order, of the members that JobFilter.Fold merged
	// into it.
	Folded map[core.JobID][]int `json:"folded,omitempty"`
	// Groups maps a listed job to the group that it stands for, because of JobFilter.Group. It is that group's oldest job.
	Groups map[core.JobID]JobGroup `json:"groups,omitempty"`
}

// JobGroup counts the calls of a pool or the actors of a kind, including those that the list's filter does not select.
type JobGroup struct {
	Label  string               `json:"label"` // KEY=VALUE, which selects them within their tenant
	Count  int64                `json:"count"`
	States map[jobs.State]int64 `json:"states"`
	Held   int64                `json:"held,omitempty"` // those that are held and have not ended; they are also counted in States
}

// EventFilter selects events after a position.
type EventFilter struct {
	After  core.Position // the zero Position means from the beginning
	Latest bool          // start after the newest event instead of After
	Entity string        // "" means all
	Type   string        // an event type, or a prefix that ends in "."; "" means all
	Limit  int           // 0 means 1000, at most 10,000
	Wait   time.Duration // how long to wait for the first event
}

// EventPage is one page of events. Next is the position to continue after; it advances past filtered-out events.
type EventPage struct {
	Events []core.Event
	Next   core.Position
}

// LogQuery selects a chunk of a job's output.
type LogQuery struct {
	JobID   core.JobID    // the job whose output is read
	Stream  string        // "stdout" or "stderr"
	Attempt int           // 0 means the newest that started
	Member  int           // rank in a multi-node job
	Offset  int64         // in bytes; a negative offset counts back from the end
	Limit   int           // bytes; 0 means 1 MiB
	Wait    time.Duration // how long to wait for new output
	Cursor  string        // of the previous chunk
}

// LogChunk is a chunk of a job's output. To follow the output, repeat the query from Next until EOF.
type LogChunk struct {
	Data    []byte `json:"data"` // base64 in JSON
	Next    int64  `json:"next"` // offset for the next query; skips past any omitted output
	Attempt int    `json:"attempt"`
	Members int    `json:"members,omitempty"` // number of members, for a multi-node job
	EOF     bool   `json:"eof"`               // the attempt has ended and all it wrote has been read
	Pruned  bool   `json:"pruned,omitempty"`  // retention has removed whatever the attempt wrote
	Cut     bool   `json:"cut,omitempty"`     // this chunk omits output or, with EOF, the worker lost some

	// Cursor is set for a named actor, whose output comes from several runners. Pass it to the next query, along with Next.
	Cursor string `json:"cursor,omitempty"`
}

// WorkerInfo is a worker's record together with its live status.
type WorkerInfo struct {
	jobs.Worker
	LastHeartbeat *time.Time `json:"last_heartbeat"` // nil if none has arrived since the control plane started
	HeartbeatSeq  uint64     `json:"heartbeat_seq"`
	Running       int        `json:"running"`
	Spooled       int        `json:"spooled"` // results awaiting a verdict, as of the last heartbeat
	Load          *jobs.Load `json:"load"`    // machine load as of the last heartbeat; nil if unknown

	// Copies lists the other hosts that recently presented this worker's key and were refused.
	Copies []jobs.WorkerHost `json:"copies,omitempty"`
	// Evacuation is the evacuation report from the worker's last heartbeat, or nil if the worker is not being evacuated.
	Evacuation *jobs.Evacuation `json:"evacuation,omitempty"`
	// Warnings lists the warnings in the last heartbeat, such as an unresponsive UPS.
	Warnings []string `json:"warnings,omitempty"`
	// StuckMounts lists the mounts that do not respond on the worker.
	StuckMounts []string `json:"stuck_mounts,omitempty"`
	// Alarms report that the worker fails a tenant's jobs or runs them slowly, while no [jobs.Restriction] keeps those
	// jobs away from it.
	Alarms []string `json:"alarms,omitempty"`
	// GPUHolders lists the jobs that hold the worker's GPUs.
	GPUHolders []GPUHolder `json:"gpu_holders,omitempty"`
	// GPUStates has the result of [WorkerInfo.GPUState] for each GPU. Only GET /v1/workers sets it.
	GPUStates []GPUState `json:"gpu_states,omitempty"`
}

// GPUHolder is a job's share of a GPU. For another tenant's job, a user gets only the share, unless
// Policy.ShowGPUHolders is set, and never the JobID.
type GPUHolder struct {
	GPU        jobs.GPUShare `json:"gpu"`
	JobID      core.JobID    `json:"job_id,omitempty"`
	Number     uint64        `json:"number,omitempty"` // the job's number
	User       string        `json:"user,omitempty"`   // "" if no user owns the job
	Tenant     string        `json:"tenant,omitempty"`
	Queue      string        `json:"queue,omitempty"`
	Since      time.Time     `json:"since,omitzero"`
	RunTimeout core.Duration `json:"run_timeout,omitzero"` // 0 means no time limit
}

// DiskStatus describes the file system that holds the control plane's data directory, or its file store.
type DiskStatus struct {
	Free   int64      `json:"free"` // available bytes
	Total  int64      `json:"total"`
	PerDay int64      `json:"per_day"` // recent growth of the whole file system, in bytes per day; 0 if none or unknown
	FullAt *time.Time `json:"full_at"` // when the disk will be full at this rate; nil if not in the foreseeable future
}

// BackupStatus is the status of the control plane's backups.
type BackupStatus struct {
	Place    string     `json:"place"`
	At       *time.Time `json:"at"` // time of the last successful backup, or nil
	Position string     `json:"position"`
	Bytes    int64      `json:"bytes"`
	TriedAt  time.Time  `json:"tried_at"`
	Problem  string     `json:"problem,omitempty"` // why the latest backup failed

	VerifiedAt   *time.Time    `json:"verified_at,omitempty"`   // equals At if that backup was read back and no later check has found it damaged
	ScrubbedAt   *time.Time    `json:"scrubbed_at,omitempty"`   // when all backups in the location were last checked
	Damage       string        `json:"damage,omitempty"`        // what is wrong with the stored backups
	DamagedFiles int           `json:"damaged_files,omitempty"` // files that the last backup found damaged or missing in the data directory
	NotRotated   string        `json:"not_rotated,omitempty"`   // why older backups could not be removed
	Interval     core.Duration `json:"interval,omitempty"`      // time between scheduled backups; 0 if none are scheduled
}

// Status summarizes the control plane's state.
type Status struct {
	Version   string               `json:"version"`
	ClusterID string               `json:"cluster_id"`
	Epoch     uint64               `json:"epoch"`
	Seq       uint64               `json:"seq"`
	StartedAt time.Time            `json:"started_at"`
	Jobs      map[jobs.State]int64 `json:"jobs"`
	Workers   map[string]int       `json:"workers"` // by state
	ReadOnly  bool                 `json:"read_only"`

	// ClockUnsettled means that the wall clock jumped and is not trusted yet. Schedules, delays and deadlines do not fire
	// until it is (H-12).
	ClockUnsettled bool `json:"clock_unsettled"`

	// DeadLetters counts the open dead letters of actions and action messages. DeadItems counts the imported events that
	// could not be normalized.
	DeadLetters int64 `json:"dead_letters"`
	DeadItems   int64 `json:"dead_items"`

	Disk *DiskStatus `json:"disk"` // the data directory's file system; nil if unknown
	// FileStore is the file system of the jobs' files, if that is not the data directory's.
	FileStore *DiskStatus `json:"file_store,omitempty"`
	// Savings lists retention rules that would free disk space. It is measured hourly, and only while space is short.
	Savings []Saving `json:"savings,omitempty"`
	// ActorHistory estimates, by kind, the bytes of named actors' history that no retention rule limits. It is measured daily,
	// and is empty unless their sum is at least 1 GiB and the caller sees all tenants.
	ActorHistory map[string]int64 `json:"actor_history,omitempty"`

	Backup *BackupStatus `json:"backup"` // nil if there has been no backup
	Bus    *BusStatus    `json:"bus"`    // nil if there is no bus
	Relays []RelayStatus `json:"relays"` // journal relays, one per sink

	Failover *core.FailoverStatus `json:"failover,omitempty"` // nil if there is no standby

	// Settings describes each stored cluster setting, such as "backup" or "executors": where it came from, and whether it
	// is in force. The wording may change.
	Settings map[string]string `json:"settings,omitempty"`

	// Rates holds job counts for the last minute, five minutes and hour, keyed by "1m", "5m" and "1h".
	Rates map[string]jobs.Rates `json:"rates"`

	// Remedies is RemediesOn, RemediesSuggest or RemediesOff.
	Remedies string `json:"remedies,omitempty"`

	Alarms   []string           `json:"alarms"`
	Counters map[string]float64 `json:"counters"` // since start: lost, retried, replayed, refused …

	// AlarmDetails has the same alarms as Alarms, in the same order.
	AlarmDetails []Alarm `json:"alarm_details,omitempty"`
}

// Alarm is a problem that a status reports. Programs should use Kind and Subject: the wording may change.
type Alarm struct {
	Kind    string `json:"kind"`              // such as "disk_full"; later releases may add kinds
	Subject string `json:"subject,omitempty"` // the worker, job, sink or file; "" for the control plane
	Text    string `json:"text"`
	Hint    string `json:"hint,omitempty"` // the next step, unless Text includes it

	Job core.JobID `json:"job_id,omitempty"` // the first of the held actors that it is about
}

// SecretWorkerService lets a worker fetch its jobs' secrets from the control plane. The vault provides it, and not the
// actors, which never see a secret.
type SecretWorkerService interface {
	// JobSecrets returns secret values by environment variable. It returns CodeSuperseded if the worker does not hold
	// the assignment or it has ended, and CodeNotFound if a secret does not exist.
	JobSecrets(ctx context.Context, assignment jobs.Held) (auth.SecretValues, error)
}
