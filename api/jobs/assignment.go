package jobs

import (
	"encoding/json"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// Registration introduces an agent process.
type Registration struct {
	Nonce     string            `json:"nonce"`    // random per registration attempt; a repeat gets the same answer
	KeyHash   string            `json:"key_hash"` // SHA-256 of the worker's own key, hex; see cluster/identity
	BootID    string            `json:"boot_id"`  // the kernel's, from /proc/sys/kernel/random/boot_id
	SpoolID   string            `json:"spool_id"` // random, made with the spool
	Hostname  string            `json:"hostname"`
	Version   string            `json:"version"`
	Slots     int               `json:"slots"`
	Labels    map[string]string `json:"labels,omitempty"`    // configured and detected
	Resources Resources         `json:"resources,omitempty"` // detected (cpu, mem, gpu) and configured
	Devices   []Device          `json:"devices,omitempty"`   // its GPUs
	Handlers  []string          `json:"handlers,omitempty"`  // Go handlers it offers; a job with a handler goes only there
	Inventory []Held            `json:"inventory,omitempty"` // every assignment it still holds
	Keyring   uint64            `json:"keyring,omitempty"`   // version of the cluster's keyring that it holds

	// Origin helps to tell the worker from a copy of its data directory.
	Origin WorkerOrigin `json:"origin,omitzero"`
}

// Held is an assignment that a worker holds.
type Held struct {
	JobID        core.JobID        `json:"job_id"`
	AssignmentID core.AssignmentID `json:"assignment_id"`
	Spooled      bool              `json:"spooled,omitempty"`  // it has ended and its result waits in the spool
	GPUs         []GPUShare        `json:"gpus,omitempty"`     // that it owns while it runs
	Phase        Phase             `json:"phase,omitempty"`    // "" while its program runs, and of workers that do not tell
	Progress     *Progress         `json:"progress,omitempty"` // what its program last said; only in heartbeats, if Registered.Progress
	Place        *MemberPlace      `json:"place,omitempty"`    // where the others reach it; only in the ACK of a member of a job on several hosts

	SaveSchedule *SaveSchedule `json:"save_schedule,omitempty"` // only in heartbeats, if Registered.SaveSchedules
	Ran          core.Duration `json:"ran,omitzero"`            // since its start; only in the ACK of a [Grant]
}

// Phase says what a worker does for an assignment before and after its program runs.
type Phase string

// The phases beside the run itself.
const (
	PhaseInputs Phase = "inputs" // its inputs are fetched, or the checkpoint that it resumes from
	PhaseFiles  Phase = "files"  // its program has ended, and the files that it left are read
	PhaseSent   Phase = "sent"   // what it left is sent to the control plane
)

// Registered is the answer to a registration.
type Registered struct {
	Epoch       uint64        `json:"epoch"`
	ClusterID   string        `json:"cluster_id"`
	WorkerID    core.WorkerID `json:"worker_id"`
	Incarnation uint64        `json:"incarnation"`
	LeaseTTL    core.Duration `json:"lease_ttl"`
	Heartbeat   core.Duration `json:"heartbeat"` // interval
	Held        []HeldVerdict `json:"held,omitempty"`
	// Gossip says how to take part in gossip; nil when the control plane does not.
	Gossip *core.Gossip `json:"gossip,omitempty"`
	// Keyring is the version of the cluster's keyring that is to be held; a worker
	// with another fetches it by joining again. 0 means that the worker needs none.
	Keyring uint64 `json:"keyring,omitempty"`
	// Authority rises with each phase of a rotation of the cluster's authority. A worker
	// that has followed another one joins again and learns the authority; 0 means that
	// there was none.
	Authority uint64 `json:"authority,omitempty"`
	// Loads says that heartbeats may say how busy the machine is.
	Loads bool `json:"loads,omitempty"`
	// Progress says that heartbeats may say how far jobs are, and what is done for them
	// beside their run.
	Progress bool `json:"progress,omitempty"`
	// Evacuations says that heartbeats may carry Evacuation and Warnings, and that [ReasonEvacuate] is known.
	Evacuations bool `json:"evacuations,omitempty"`
	// Clocks says that heartbeats may say what time it is at the worker.
	Clocks bool `json:"clocks,omitempty"`
	// Rests says that a worker without jobs need not poll for directives and tunnels: its
	// claim ends early when there are any.
	Rests bool `json:"rests,omitempty"`
	// SaveSchedules says that heartbeats may report how often jobs are asked to save.
	SaveSchedules bool `json:"save_schedules,omitempty"`
	// Ahead says that claims may ask for jobs ahead of free slots; see ClaimReply.Ahead.
	Ahead bool `json:"ahead,omitempty"`
	// Attachments says that completions may carry an [Attachment].
	Attachments bool `json:"attachments,omitempty"`
	// Grants says that claims may set Grants.
	Grants bool `json:"grants,omitempty"`
}

// HeldVerdict says what to do with an assignment that the worker still holds.
type HeldVerdict struct {
	AssignmentID core.AssignmentID `json:"assignment_id"`
	Verdict      Verdict           `json:"verdict"`           // VerdictKeep, VerdictReattached, VerdictReport or VerdictStop
	InTree       bool              `json:"in_tree,omitempty"` // its job is an actor, or descends from one
	TTL          core.Duration     `json:"ttl,omitzero"`      // of its lease, if it has one
}

// ClaimRequest asks for work.
type ClaimRequest struct {
	Incarnation uint64        `json:"incarnation"`
	ClaimSeq    uint64        `json:"claim_seq"` // rises by one per new claim of an incarnation, from 1
	Want        int           `json:"want"`      // at most MaxBatch
	Wait        core.Duration `json:"wait"`      // at most 60 s
	// Ahead is how many jobs the worker asks for beyond its free slots, if Registered.Ahead. It is
	// at most MaxBatch. Want may then be 0, and such a claim does not wait.
	Ahead int `json:"ahead,omitempty"`
	// Grants says that the worker accepts assignments with a [Grant], also more than Want. Jobs that
	// could be granted are then not claimed ahead.
	Grants bool `json:"grants,omitempty"`
}

// ClaimReply is a set of assignments.
type ClaimReply struct {
	Assignments []Assignment `json:"assignments,omitempty"`
	Epoch       uint64       `json:"epoch"`
	// Ahead are the jobs that the worker may start next, in order. They are still pending and
	// nothing is recorded: the ACK assigns and starts each in one commit, or fails if the job is no
	// longer the one to run. They are void after their AckTimeout, and are not given back.
	Ahead []Assignment `json:"ahead,omitempty"`
}

// Assignment is the decision that a worker run an attempt.
type Assignment struct {
	JobID        core.JobID        `json:"job_id"`
	AssignmentID core.AssignmentID `json:"assignment_id"`
	Attempt      int               `json:"attempt"`
	Number       uint64            `json:"number,omitempty"`     // the job's; only of a job with Batch
	Restarts     int               `json:"restarts,omitempty"`   // earlier attempts that started; likewise
	LostLocks    []string          `json:"lost_locks,omitempty"` // the directory locks of lost attempts that a batch job must wait for
	TTL          core.Duration     `json:"ttl"`                  // of the lease
	AckTimeout   core.Duration     `json:"ack_timeout"`          // ACK within this, or it is released
	Grant        Grant             `json:"grant,omitzero"`       // zero: it starts after its ACK
	Revoked      bool              `json:"revoked,omitempty"`
	Resources    Resources         `json:"resources,omitempty"`   // held by the attempt beside one slot
	GPUs         []GPUShare        `json:"gpus,omitempty"`        // the GPUs it owns: CUDA_VISIBLE_DEVICES
	Checkpoints  []Checkpoint      `json:"checkpoints,omitempty"` // what it may resume from, the best first
	Submitter    string            `json:"submitter,omitempty"`   // who submitted the job, as in "person:alice"
	Rank         int               `json:"rank,omitempty"`        // of a member of a job on several hosts, from 0
	Members      int               `json:"members,omitempty"`     // how many members it has; 0: it runs on one host
	Ancestors    []core.JobID      `json:"ancestors,omitempty"`   // see Lineage
	// SharedArtifacts says that any one member may leave an artifact; see Completion.Unmatched.
	SharedArtifacts bool `json:"shared_artifacts,omitempty"`
	// Places says where the members are, by rank. The worker learns it by its ACK.
	Places []MemberPlace `json:"places,omitempty"`
	Spec   JobSpec       `json:"spec"`
}

// NeedsFetch reports whether a worker has to get anything from the control plane before it can
// start the assignment.
func (a *Assignment) NeedsFetch() bool {
	return len(a.Spec.Inputs) > 0 || a.Spec.NeedsTrees() || len(a.Checkpoints) > 0 || len(a.Spec.Secrets) > 0 || a.Spec.Actor
}

// AckRequest accepts assignments.
type AckRequest struct {
	Incarnation uint64 `json:"incarnation"`
	Items       []Held `json:"items"`
	// Ended is set if the items were claimed ahead. It names the assignments whose slots they
	// take: their processes are gone, and their completions may follow later.
	Ended []Held `json:"ended,omitempty"`
}

// RefuseRequest gives assignments back before they were ACKed.
type RefuseRequest struct {
	Incarnation uint64    `json:"incarnation"`
	Items       []Refusal `json:"items"`
}

// Refusal says why a worker will not run an assignment.
type Refusal struct {
	JobID        core.JobID        `json:"job_id"`
	AssignmentID core.AssignmentID `json:"assignment_id"`
	Message      string            `json:"message"`
	Transient    bool              `json:"transient,omitempty"` // no fault of the pair: do not exclude this worker
}

// ItemResult is the outcome of one item of a batch.
type ItemResult struct {
	AssignmentID core.AssignmentID `json:"assignment_id"`
	Error        *core.Error       `json:"error,omitempty"`
	Places       []MemberPlace     `json:"places,omitempty"` // of an ACK by a member of a job on several hosts: where all are, by rank
}

// Err returns why the item was refused, or nil.
func (r ItemResult) Err() error { return orNil(r.Error) }

// CompleteRequest reports ended assignments.
type CompleteRequest struct {
	Incarnation uint64       `json:"incarnation"`
	Items       []Completion `json:"items"`
}

// Completion is how an assignment ended, as its worker saw it.
type Completion struct {
	JobID         core.JobID        `json:"job_id"`
	AssignmentID  core.AssignmentID `json:"assignment_id"`
	SpoolID       string            `json:"spool_id"`
	CompletionSeq uint64            `json:"completion_seq"` // orders completions within a spool
	Outcome       Outcome           `json:"outcome"`
	Reason        Reason            `json:"reason,omitempty"` // of a failed or stopped one
	Message       string            `json:"message,omitempty"`
	ExitCode      *int              `json:"exit_code,omitempty"`
	Signal        string            `json:"signal,omitempty"`
	Permanent     bool              `json:"permanent,omitempty"`  // a failure that no other attempt would cure
	RetryAfter    core.Duration     `json:"retry_after,omitzero"` // of a failed one: how long the next attempt waits, in place of the backoff; at most a day
	Snooze        bool              `json:"snooze,omitempty"`     // of a failed one: it spends no attempt, and the next follows after RetryAfter
	Artifacts     []Artifact        `json:"artifacts,omitempty"`  // all staged before the completion is sent
	Result        json.RawMessage   `json:"result,omitempty"`
	Usage         *Usage            `json:"usage,omitempty"`
	Notes         []string          `json:"notes,omitempty"` // see [Attempt]
	// Decisive says that member 0 of a job with LaunchFirst exited by itself, and that no loss of
	// another member had affected its remote commands.
	Decisive bool `json:"decisive,omitempty"`
	// Unmatched lists the artifact globs for which a member of a multi-node job left nothing.
	// The job fails only if no member left anything for one.
	Unmatched  []string  `json:"unmatched,omitempty"`
	StartedAt  time.Time `json:"started_at"` // the worker's clock: informational
	FinishedAt time.Time `json:"finished_at"`
	// Attached saves the uploads of a small result, if Registered.Attachments. The verdict is
	// VerdictReupload if it cannot be stored.
	Attached *Attachment `json:"attached,omitempty"`
}

// Attachment is the whole output and the artifacts of a completion.
type Attachment struct {
	Stdout []byte   `json:"stdout,omitempty"`
	Stderr []byte   `json:"stderr,omitempty"`
	Files  [][]byte `json:"files,omitempty"` // the content of each of Completion.Artifacts
}

// Outcome is the worker's word on how an assignment ended.
type Outcome string

// The outcomes.
const (
	OutcomeSucceeded Outcome = "succeeded"
	OutcomeFailed    Outcome = "failed"
	OutcomeStopped   Outcome = "stopped" // the worker ended it: by directive or by contract
)

// Verdict is the fabric's answer about an assignment.
type Verdict string

// The verdicts. Accepted, superseded and refused let the spool forget an entry;
// reupload and retry ask for more; not_found parks it, visibly.
const (
	VerdictAccepted   Verdict = "accepted"
	VerdictSuperseded Verdict = "superseded"
	VerdictRefused    Verdict = "refused"
	VerdictReupload   Verdict = "reupload" // an artifact is missing or differs
	VerdictRetry      Verdict = "retry"    // not now
	VerdictNotFound   Verdict = "not_found"

	VerdictKeep       Verdict = "keep"
	VerdictReattached Verdict = "reattached"
	VerdictReport     Verdict = "report"
	VerdictStop       Verdict = "stop"
)

// CompletionReply is the answer to one completion.
type CompletionReply struct {
	AssignmentID core.AssignmentID `json:"assignment_id"`
	Verdict      Verdict           `json:"verdict"`
	Repeat       bool              `json:"repeat,omitempty"` // the answer was given before
	Message      string            `json:"message,omitempty"`
	Missing      []string          `json:"missing,omitempty"` // hashes to upload again
}

// ArtifactUpload places staged content.
type ArtifactUpload struct {
	JobID        core.JobID
	AssignmentID core.AssignmentID
	SHA256       string
	Size         int64 // of the whole artifact
	Offset       int64 // of the first byte of this piece
}

// LogUpload places a piece of output.
type LogUpload struct {
	JobID        core.JobID
	AssignmentID core.AssignmentID
	Stream       string // "stdout" or "stderr"
	Offset       int64
	Skip         bool // what lies between the bytes stored so far and Offset is left out: it does not exist any more
}

// LeaveRequest announces a planned stop.
type LeaveRequest struct {
	Incarnation uint64 `json:"incarnation"`
	Final       bool   `json:"final"`
}

// Heartbeat says that a worker is alive and what its executor holds. It names
// every assignment that is running, or has ended and is not yet decided.
type Heartbeat struct {
	Incarnation uint64 `json:"incarnation"`
	Seq         uint64 `json:"seq"` // rises with each heartbeat of an incarnation
	Held        []Held `json:"held,omitempty"`
	SlotsFree   int    `json:"slots_free"`
	Keyring     uint64 `json:"keyring,omitempty"` // as Registration.Keyring
	Load        *Load  `json:"load,omitempty"`    // if Registered.Loads
	// Authority is the newest Registered.Authority that the worker has followed.
	Authority uint64 `json:"authority,omitempty"`
	// Clock is the worker's, if Registered.Clocks. No lease goes by it.
	Clock *ClockReading `json:"clock,omitempty"`
	// Unextended lists the leases whose extensions the worker gave up after the previous heartbeat.
	Unextended []core.AssignmentID `json:"unextended,omitempty"`
	// Evacuation and Warnings are sent if Registered.Evacuations.
	Evacuation *Evacuation `json:"evacuation,omitempty"`
	Warnings   []string    `json:"warnings,omitempty"`
}

// ClockReading is the wall clock of a worker's machine.
type ClockReading struct {
	At    time.Time     `json:"at"`
	Unset core.Duration `json:"unset"` // for how long nobody has set it, as far as the worker knows
}

// HeartbeatReply answers a heartbeat.
type HeartbeatReply struct {
	Epoch      uint64       `json:"epoch"`
	Directives Directives   `json:"directives"`
	Keyring    uint64       `json:"keyring,omitempty"`   // as Registered.Keyring
	Gossip     *core.Gossip `json:"gossip,omitempty"`    // as Registered.Gossip: it changes with the control plane's address
	Authority  uint64       `json:"authority,omitempty"` // as Registered.Authority
	Tunnels    bool         `json:"tunnels,omitempty"`   // orders for tunnels wait; see Registered.Rests

	// Deduct is what the worker takes off the time for which it trusts the leases
	// that this answer renews. A restart of the control plane could take the worker
	// for silent so much longer than it was, because that it was heard is not on
	// disk: the disk is full. Otherwise it is 0.
	Deduct core.Duration `json:"deduct,omitempty"`

	// Extend is how much longer than its TTL each of these leases lasts, because the control plane is about to stop.
	// 0 asks the worker to give up an earlier extension, and to confirm that in Heartbeat.Unextended.
	Extend map[core.AssignmentID]core.Duration `json:"extend,omitempty"`

	// Witness is set for the worker that is the witness of a pair of control planes.
	Witness *core.WitnessOrder `json:"witness,omitempty"`
}

// DirectivesRequest waits for directives to change.
type DirectivesRequest struct {
	Incarnation uint64        `json:"incarnation"`
	Known       uint64        `json:"known"` // Version of the last directives seen
	Wait        core.Duration `json:"wait"`
}

// Directives is everything the fabric wants a worker to do now. It is a state,
// not a queue: carrying one out twice is harmless.
type Directives struct {
	Version uint64          `json:"version"`
	Stop    []StopDirective `json:"stop,omitempty"`
	Drain   bool            `json:"drain,omitempty"`

	Evacuate *EvacuationOrder `json:"evacuate,omitempty"` // Drain is set too
	Save     []SaveDirective  `json:"save,omitempty"`

	// Recall is the number of a claim. The worker returns the grants of this claim and of earlier
	// ones that it has not started.
	Recall uint64 `json:"recall,omitempty"`
}

// SaveDirective asks that member 0 of a multi-node job be sent its checkpoint signal, once,
// because the worker of another member is being evacuated.
type SaveDirective struct {
	AssignmentID core.AssignmentID `json:"assignment_id"`
	Evacuation   string            `json:"evacuation"` // its ID, which tells a new request from a repeat
}

// StopDirective asks that an assignment's processes be ended: TERM, grace, KILL.
type StopDirective struct {
	AssignmentID core.AssignmentID `json:"assignment_id"`
	Reason       Reason            `json:"reason"`          // cancel, preempt, superseded, deadline
	Grace        core.Duration     `json:"grace,omitempty"` // replaces the job's grace period
}
