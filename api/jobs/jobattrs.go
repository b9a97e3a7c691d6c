package jobs

import (
	"encoding/json"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/actorlog"
)

// JobAttrs is what a job's events carry. Each event type uses some of the
// fields; see docs/reference/states.md.
type JobAttrs struct {
	Spec         *JobSpec             `json:"spec,omitempty"`
	SpecHash     string               `json:"spec_hash,omitempty"`
	Number       uint64               `json:"number,omitempty"` // submitted: see Job.Number
	State        State                `json:"state,omitempty"`  // submitted: scheduled or pending
	Principal    string               `json:"principal,omitempty"`
	Operation    string               `json:"operation_id,omitempty"`
	Attempt      int                  `json:"attempt,omitempty"`
	AssignmentID core.AssignmentID    `json:"assignment_id,omitempty"`
	WorkerID     core.WorkerID        `json:"worker_id,omitempty"`
	Incarnation  uint64               `json:"incarnation,omitempty"`
	ClaimSeq     uint64               `json:"claim_seq,omitempty"`
	TTL          core.Duration        `json:"ttl,omitzero"`
	Grant        Grant                `json:"grant,omitzero"`      // assigned
	Resources    Resources            `json:"resources,omitempty"` // assigned: held by the attempt
	GPUs         []GPUShare           `json:"gpus,omitempty"`
	Members      []JobMember          `json:"members,omitempty"`  // assigned: of a job on several hosts, by rank
	Places       []MemberPlace        `json:"places,omitempty"`   // started: where they are, by rank
	Waited       string               `json:"waited,omitempty"`   // assigned: what kept it waiting, in words
	Blocked      bool                 `json:"blocked,omitempty"`  // submitted: its dependencies are not met
	Priority     *int                 `json:"priority,omitempty"` // reprioritized
	Reason       Reason               `json:"reason,omitempty"`
	Cause        Cause                `json:"cause,omitempty"` // why a lease ended
	Message      string               `json:"message,omitempty"`
	Counted      string               `json:"counted,omitempty"` // the budget it spends: "failure", "loss" or ""
	Exclude      bool                 `json:"exclude,omitempty"` // the worker gets this job no more
	Late         bool                 `json:"late,omitempty"`    // decided after the lease had ended
	RetryAt      *time.Time           `json:"retry_at,omitempty"`
	SilentSince  *time.Time           `json:"silent_since,omitempty"` // lost: when its worker was last heard
	ExitCode     *int                 `json:"exit_code,omitempty"`
	Signal       string               `json:"signal,omitempty"`
	Artifacts    []Artifact           `json:"artifacts,omitempty"`
	Result       json.RawMessage      `json:"result,omitempty"`
	Usage        *Usage               `json:"usage,omitempty"`
	Notes        []string             `json:"notes,omitempty"`
	SpoolID      string               `json:"spool_id,omitempty"`
	CompletedSeq uint64               `json:"completion_seq,omitempty"`
	Checkpoint   *Checkpoint          `json:"checkpoint,omitempty"`
	Unmatched    []string             `json:"unmatched,omitempty"` // member_ended: see Completion.Unmatched
	Decisive     bool                 `json:"decisive,omitempty"`  // member_ended: see Completion.Decisive
	Inherited    []Checkpoint         `json:"inherited,omitempty"` // submitted: those of the job that it resumes
	Lineage      *Lineage             `json:"lineage,omitempty"`   // submitted
	Mail         *MailAttrs           `json:"mail,omitempty"`
	Actor        *actorlog.ActorAttrs `json:"actor,omitempty"`
	Outcome      Outcome              `json:"outcome,omitempty"` // evidence: what the worker said
	Answer       Verdict              `json:"answer,omitempty"`  // evidence: what it was told
}

// Cause says why a lease ended without a completion.
type Cause string

// The causes.
const (
	CauseLeaseExpired Cause = "lease_expired"
	CauseWorkerLost   Cause = "worker_lost"
	CauseRebooted     Cause = "rebooted"     // the worker's host booted again
	CauseForgotten    Cause = "forgotten"    // the worker's new agent does not know it
	CauseNoAck        Cause = "no_ack"       // not ACKed in time
	CauseRefused      Cause = "refused"      // the worker would not run it
	CauseTransient    Cause = "transient"    // the worker could not take it just now
	CauseReturned     Cause = "returned"     // a first assignment never started: its grant came back, or the job was held
	CauseContract     Cause = "contract"     // stopped by its worker before the lease could end
	CauseOutage       Cause = "outage"       // the control plane or half the fleet was down
	CauseProgress     Cause = "progress"     // of a refund: the job has saved a new checkpoint
	CauseWorkerError  Cause = "worker_error" // the worker broke under the attempt
	CauseBadWorker    Cause = "bad_worker"   // of a refund: the worker was quarantined for failures like this one
	CauseStuck        Cause = "stuck"        // of a request to stop: the attempt took far longer than usual
	CauseRequeue      Cause = "requeue"      // of a request to stop: a user asked for the job to run again
)
