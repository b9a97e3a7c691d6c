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

// Service is what people and programs ask of the fabric. The actor system and
// Client implement it and pass one conformance suite.
//
// Every method may return an [core.Error] with [core.CodeUnauthorized], [core.CodeForbidden],
// [core.CodeOverloaded], [core.CodeUnavailable] or, for calls that change something,
// [core.CodeUnknown] (it may have happened: repeat it with the same identifiers) and
// [core.CodeDiskFull]. Further codes are named at each method.
//
// Where a method takes a JobID it takes an array's as well: Job and Wait return
// the job that stands for the array; Cancel, Hold, Release and Prioritize act on
// every member that has not ended; Retry makes a new array of the members that did
// not succeed, or of all when all did. Logs and artifacts are the members'.
type Service interface {
	// Submit accepts jobs. The answer has one result per submission, in order;
	// a result with an Error was not accepted and harmed no other. At most
	// MaxBatch submissions. Repeating a submission with the same ID or key and
	// the same spec returns the job that already exists.
	// Item codes: CodeInvalid, CodeConflict.
	//
	// A call in which any submission is Atomic, makes an array or waits for other
	// jobs is carried out as a whole: an error is the call's, and then nothing was
	// accepted. Jobs may wait for others of the same call. CodeInvalid names jobs that
	// wait for each other, CodeNotFound one that is waited for and does not exist,
	// CodeTooLarge what is beyond MaxLargeArray or MaxGroup.
	Submit(ctx context.Context, subs []jobs.Submission) ([]jobs.SubmitResult, error)
	// Job returns one job. CodeNotFound.
	Job(ctx context.Context, id core.JobID) (*jobs.Job, error)
	// Jobs lists jobs, newest first, each as [jobs.Job.Summary] gives it.
	Jobs(ctx context.Context, f jobs.JobFilter) (JobPage, error)
	// Cancel asks that a job end. A queued job is canceled at once; a running one
	// when its processes are confirmed gone or its lease has ended. Repeating it
	// is harmless. CodeNotFound; CodeConflict when the job has ended otherwise.
	Cancel(ctx context.Context, id core.JobID, op core.Operation) (*jobs.Job, error)
	// Retry submits a new job with the spec of a terminal one and RetryOf set.
	// Its ID is derived from op.ID, so that repeating the call is harmless.
	// CodeNotFound; CodeConflict when the job has not ended.
	Retry(ctx context.Context, id core.JobID, op core.Operation) (*jobs.Job, error)
	// Hold keeps a job from being assigned until Release; what runs goes on.
	// Repeating it is harmless. CodeNotFound; CodeConflict when the job has ended.
	Hold(ctx context.Context, id core.JobID, op core.Operation) (*jobs.Job, error)
	// Release ends a hold. CodeNotFound; CodeConflict when the job has ended.
	Release(ctx context.Context, id core.JobID, op core.Operation) (*jobs.Job, error)
	// Prioritize gives a job another priority. CodeInvalid; CodeNotFound;
	// CodeConflict when the job has ended.
	Prioritize(ctx context.Context, id core.JobID, priority int, op core.Operation) (*jobs.Job, error)
	// Bulk carries out one verb on every job that a filter selects, a page at a
	// time: call again with Next as the filter's cursor until it is empty. Each item
	// has its own outcome. CodeInvalid; see [jobs.BulkRequest].
	Bulk(ctx context.Context, r jobs.BulkRequest) (jobs.BulkReply, error)
	// Wait blocks until every named job is terminal, or max has passed, and
	// returns those that are terminal by then. At most MaxBatch IDs. CodeNotFound.
	Wait(ctx context.Context, ids []core.JobID, max time.Duration) ([]*jobs.Job, error)
	// WaitAny is Wait that returns as soon as one of the jobs has ended, with all that
	// have by then.
	WaitAny(ctx context.Context, ids []core.JobID, max time.Duration) ([]*jobs.Job, error)
	// Events returns journaled events after a position, oldest first. With
	// Wait > 0 it blocks up to that long for the first.
	// CodeConflict when After is not in this journal's history (it is from a diverged
	// copy, or not yet reached) or the events after it were removed. Every start draws
	// a new epoch; positions from earlier starts stay valid.
	Events(ctx context.Context, f EventFilter) (EventPage, error)
	// Log returns a piece of a job's output. CodeNotFound.
	Log(ctx context.Context, q LogQuery) (LogChunk, error)
	// OpenArtifact returns the content of one published artifact, which the
	// caller closes. CodeNotFound.
	OpenArtifact(ctx context.Context, id core.JobID, name string) (io.ReadCloser, jobs.Artifact, error)
	// ArchiveArtifacts returns the files of a query as a tar archive, in the order of
	// the list. The caller closes it. CodeNotFound, also for a name that is not there.
	ArchiveArtifacts(ctx context.Context, q jobs.ArtifactQuery) (io.ReadCloser, error)
	// PutBlob stores an input by content and returns when it is durable. Storing
	// what is already there is harmless. CodeInvalid when the content has another hash.
	PutBlob(ctx context.Context, sha256 string, size int64, r io.Reader) error
	// HasBlobs returns those of the hashes that are not stored.
	HasBlobs(ctx context.Context, sha256 []string) (missing []string, err error)
	// Workers lists every known worker by name.
	Workers(ctx context.Context) ([]WorkerInfo, error)
	// SetWorker drains, evacuates, resumes or quarantines a worker. CodeNotFound.
	SetWorker(ctx context.Context, id core.WorkerID, mode jobs.WorkerMode, op core.Operation) (WorkerInfo, error)
	// Policy returns how the fabric chooses among its jobs.
	Policy(ctx context.Context) (Policy, error)
	// SetPolicy replaces the policy. Its Version must be that of the policy it was
	// made from; else CodeConflict. CodeInvalid.
	SetPolicy(ctx context.Context, p Policy, op core.Operation) (Policy, error)
	// Explain says why a job is where it is and what would change that. CodeNotFound.
	Explain(ctx context.Context, id core.JobID) (jobs.Explanation, error)
	schedules.ScheduleService
	actions.ActionService
	// Status returns the state of the control plane at a glance.
	Status(ctx context.Context) (Status, error)
}

// WorkerService is what a worker node asks of the fabric. The worker is known by
// its credential; see [core.WithPrincipal].
//
// CodeStale means that the incarnation is not the newest: register again.
type WorkerService interface {
	// Register introduces an agent process and returns its incarnation, with a
	// verdict on each assignment it still holds. The same Nonce gets the same
	// answer. CodeConflict when the name belongs to another key or another live boot.
	Register(ctx context.Context, r jobs.Registration) (jobs.Registered, error)
	// Claim asks for up to Want assignments and blocks up to Wait for the first.
	// Repeating a ClaimSeq returns the set that it was first answered with.
	Claim(ctx context.Context, c jobs.ClaimRequest) (jobs.ClaimReply, error)
	// Ack accepts assignments: only after an item was answered without error may
	// its execution start. Idempotent. Item codes: CodeSuperseded, CodeNotFound.
	Ack(ctx context.Context, r jobs.AckRequest) ([]jobs.ItemResult, error)
	// Refuse gives back assignments that were not ACKed; the worker is excluded
	// from each such job. Idempotent.
	Refuse(ctx context.Context, r jobs.RefuseRequest) ([]jobs.ItemResult, error)
	// Heartbeat renews the leases of the assignments it names. It never waits
	// for the journal. A repeated or older Seq changes nothing.
	Heartbeat(ctx context.Context, h jobs.Heartbeat) (jobs.HeartbeatReply, error)
	// Directives blocks until the worker's directives differ from Known, or Wait
	// has passed, and returns them.
	Directives(ctx context.Context, q jobs.DirectivesRequest) (jobs.Directives, error)
	// Complete reports ended assignments. Idempotent, keyed by assignment.
	Complete(ctx context.Context, r jobs.CompleteRequest) ([]jobs.CompletionReply, error)
	// StageArtifact appends content to a staged artifact of an assignment that may
	// still be accepted, from Offset, and returns how many bytes are now staged.
	// A repeated or overlapping range is harmless; a gap returns the staged size
	// and stores nothing. When the size is reached the hash is checked:
	// CodeInvalid means that it differed and that the staged bytes were dropped.
	// CodeSuperseded when the assignment can no longer be accepted.
	StageArtifact(ctx context.Context, u jobs.ArtifactUpload, r io.Reader) (staged int64, err error)
	// StageArtifacts stages the files of a tar archive, each named by its SHA-256: at
	// most MaxBatch of up to 1 MiB, MaxRequest bytes in all. It returns those that are
	// not staged; StageArtifact tells why.
	StageArtifacts(ctx context.Context, job core.JobID, a core.AssignmentID, archive io.Reader) (missing []string, err error)
	// AppendLog stores a piece of an assignment's output at an offset, and returns
	// the size stored. Repeated or overlapping ranges are harmless; a gap returns
	// the stored size and stores nothing. CodeSuperseded, CodeTooLarge.
	AppendLog(ctx context.Context, u jobs.LogUpload, p []byte) (stored int64, err error)
	// OpenBlob returns the content of a job's input, which the caller closes. CodeNotFound.
	OpenBlob(ctx context.Context, sha256 string) (io.ReadCloser, error)
	jobs.CheckpointService
	// Leave announces a planned stop of the agent. With Final, the worker leaves
	// the fleet; else its leases stay to their end.
	Leave(ctx context.Context, r jobs.LeaveRequest) error
}

// JobPage is one page of a listing.
type JobPage struct {
	Jobs []*jobs.Job `json:"jobs"`
	Next string      `json:"next,omitempty"` // "" on the last page

	// SortedAmong is set if the list is too long to sort: it then covers only this many of the newest rows.
	SortedAmong int `json:"sorted_among,omitempty"`
	// Folded has the ascending indexes of the members that JobFilter.Fold left out, by the listed member that stands for them.
	Folded map[core.JobID][]int `json:"folded,omitempty"`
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

// EventPage is a run of events. Next is the position to continue after; it moves
// past events that the filter left out.
type EventPage struct {
	Events []core.Event
	Next   core.Position
}

// LogQuery selects a piece of output.
type LogQuery struct {
	JobID   core.JobID
	Stream  string // "stdout" or "stderr"
	Attempt int    // 0 means the newest that started
	Member  int    // of a job on several hosts, by rank
	Offset  int64  // negative: that many bytes before the end
	Limit   int    // bytes; 0 means 1 MiB
	Wait    time.Duration
}

// LogChunk is a piece of output. A reader follows by asking again from Next
// until EOF.
type LogChunk struct {
	Data    []byte `json:"data"` // base64 in JSON
	Next    int64  `json:"next"` // offset to go on from; further on than Data reaches where output is left out
	Attempt int    `json:"attempt"`
	Members int    `json:"members,omitempty"` // how many the attempt has, of a job on several hosts
	EOF     bool   `json:"eof"`               // the attempt has ended and all it wrote has been read
	Pruned  bool   `json:"pruned,omitempty"`  // retention has removed whatever the attempt wrote
	Cut     bool   `json:"cut,omitempty"`     // output is left out in this piece, or, with EOF, the worker lost some
}

// WorkerInfo is a worker as the fabric sees it now.
type WorkerInfo struct {
	jobs.Worker
	LastHeartbeat *time.Time `json:"last_heartbeat"` // nil since the control plane started
	HeartbeatSeq  uint64     `json:"heartbeat_seq"`
	Running       int        `json:"running"`
	Spooled       int        `json:"spooled"` // finished results not yet decided, by its last heartbeat
	Load          *jobs.Load `json:"load"`    // of its machine, by its last heartbeat; nil: not known

	// Copies are the other hosts that recently presented its key and were refused.
	Copies []jobs.WorkerHost `json:"copies,omitempty"`
	// Evacuation is the report in its last heartbeat; nil if it is not being evacuated.
	Evacuation *jobs.Evacuation `json:"evacuation,omitempty"`
	// Warnings are those of its last heartbeat, such as a UPS that does not answer.
	Warnings []string `json:"warnings,omitempty"`
	// Alarms say that it is failing or slow for a tenant, while no restriction answers that.
	Alarms []string `json:"alarms,omitempty"`
}

// DiskStatus is the file system of the control plane's data directory.
type DiskStatus struct {
	Free   int64      `json:"free"` // bytes that may be written
	Total  int64      `json:"total"`
	PerDay int64      `json:"per_day"` // by how much it has filled in a day lately, whoever wrote it; 0: not known, or not at all
	FullAt *time.Time `json:"full_at"` // if it goes on so; nil: not in sight
}

// BackupStatus is what became of the last backup of the control plane.
type BackupStatus struct {
	Place    string     `json:"place"`
	At       *time.Time `json:"at"` // of the last that succeeded; nil: none did
	Position string     `json:"position"`
	Bytes    int64      `json:"bytes"`
	TriedAt  time.Time  `json:"tried_at"`
	Problem  string     `json:"problem,omitempty"` // why the newest failed

	VerifiedAt   *time.Time    `json:"verified_at,omitempty"`   // as At, if that backup was read back and no scrub has found it damaged
	ScrubbedAt   *time.Time    `json:"scrubbed_at,omitempty"`   // when all backups in the location were last checked
	Damage       string        `json:"damage,omitempty"`        // what is wrong with the stored backups
	DamagedFiles int           `json:"damaged_files,omitempty"` // files that the last backup found damaged or missing in the data directory
	NotRotated   string        `json:"not_rotated,omitempty"`   // why older backups could not be removed
	Interval     core.Duration `json:"interval,omitempty"`      // between scheduled backups; 0: none are scheduled
}

// Status is the control plane at a glance.
type Status struct {
	Version   string               `json:"version"`
	ClusterID string               `json:"cluster_id"`
	Epoch     uint64               `json:"epoch"`
	Seq       uint64               `json:"seq"`
	StartedAt time.Time            `json:"started_at"`
	Jobs      map[jobs.State]int64 `json:"jobs"`
	Workers   map[string]int       `json:"workers"` // by state
	ReadOnly  bool                 `json:"read_only"`

	// ClockUnsettled says that the wall clock was set and is not believed yet: no
	// schedule, delay or deadline acts (H-12).
	ClockUnsettled bool `json:"clock_unsettled"`

	// DeadLetters are the open ones of actions and of messages for them; DeadItems
	// what came from outside for the ledger and was not understood.
	DeadLetters int64 `json:"dead_letters"`
	DeadItems   int64 `json:"dead_items"`

	Disk   *DiskStatus   `json:"disk"`   // where the data directory is; nil: not known
	Backup *BackupStatus `json:"backup"` // the last one; nil: there was none
	Bus    *BusStatus    `json:"bus"`    // nil: there is none
	Relays []RelayStatus `json:"relays"` // of the journal, one for each sink

	Failover *core.FailoverStatus `json:"failover,omitempty"` // nil: there is no standby

	// Rates is what became of jobs in the last minute, five minutes and hour: by "1m",
	// "5m" and "1h".
	Rates map[string]jobs.Rates `json:"rates"`

	// Remedies is RemediesOn, RemediesSuggest or RemediesOff; "" from an earlier release.
	Remedies string `json:"remedies,omitempty"`

	Alarms   []string           `json:"alarms"`
	Counters map[string]float64 `json:"counters"` // since start: lost, retried, replayed, refused …

	// AlarmDetails has the same alarms as Alarms, in the same order. Earlier releases omit it.
	AlarmDetails []Alarm `json:"alarm_details,omitempty"`
}

// Alarm is a problem that a status reports. Programs should use Kind and Subject: the wording may change.
type Alarm struct {
	Kind    string `json:"kind"`              // such as "disk_full"; later releases may add kinds
	Subject string `json:"subject,omitempty"` // the worker, job, sink or file; "" for the control plane
	Text    string `json:"text"`
	Hint    string `json:"hint,omitempty"` // the next step, unless Text includes it
}

// SecretWorkerService gives a worker the secrets of its jobs that the control plane keeps.
// A Client implements it.
type SecretWorkerService interface {
	// JobSecrets returns the values by variable. CodeSuperseded when the worker does not
	// hold the assignment, or it has ended; CodeNotFound when there is no such secret.
	JobSecrets(ctx context.Context, assignment jobs.Held) (auth.SecretValues, error)
}
