package jobs

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// CheckpointPolicy lets a running job save state for its next attempt. To save a file or directory, the job renames
// it into $ENTROPY_CHECKPOINT_DIR/ready/. When the process starts, the last saved state is in
// $ENTROPY_CHECKPOINT_DIR/restored/.
type CheckpointPolicy struct {
	Keep    int   `json:"keep,omitempty"`     // number of recent checkpoints to keep; 0 means DefaultCheckpointsKept
	MaxSize int64 `json:"max_size,omitempty"` // maximum bytes per checkpoint; 0 means DefaultCheckpointSize

	// Shards makes every member of a multi-node job save its own shard, named after its step number. A step becomes a
	// checkpoint once all members have saved it. Without Shards, member 0 saves for all.
	Shards bool `json:"shards,omitempty"`

	// Signal is sent to the job when it should save: USR1, USR2 or HUP. "" means that the job
	// decides for itself.
	Signal string `json:"signal,omitempty"`
	// Interval is the time from one save until the job is asked to save again. 0 means that the worker derives it from
	// how long a save takes and how often the host fails. A Go handler may set no other field of the policy.
	Interval core.Duration `json:"interval,omitempty"`
}

// Limits on checkpoints. Sizes are in bytes.
const (
	// DefaultCheckpointsKept is the default for CheckpointPolicy.Keep. The second checkpoint is a fallback in case the
	// newest is damaged.
	DefaultCheckpointsKept = 2
	// MaxCheckpointsKept bounds CheckpointPolicy.Keep.
	MaxCheckpointsKept = 16
	// DefaultCheckpointSize is CheckpointPolicy.MaxSize when that is 0.
	DefaultCheckpointSize = 16 << 30
	// MaxCheckpointSize bounds CheckpointPolicy.MaxSize.
	MaxCheckpointSize = 512 << 30
	// MaxCheckpointFiles bounds the files and directories of one checkpoint.
	MaxCheckpointFiles = 100_000
	// MaxCheckpointPack bounds the size of a pack, which is a group of file chunks that is uploaded as one object. It
	// thus bounds the data to resend after a broken connection.
	MaxCheckpointPack = 4 << 20
	// MaxCheckpointManifest bounds an encoded manifest.
	MaxCheckpointManifest = 64 << 20
)

// KeepOrDefault returns how many checkpoints are kept. A nil policy keeps none.
func (p *CheckpointPolicy) KeepOrDefault() int {
	if p == nil {
		return 0
	}
	return cmp.Or(p.Keep, DefaultCheckpointsKept)
}

// MaxSizeOrDefault returns how large a checkpoint may be, in bytes. A nil policy
// allows none.
func (p *CheckpointPolicy) MaxSizeOrDefault() int64 {
	switch {
	case p == nil:
		return 0
	case p.MaxSize == 0:
		return DefaultCheckpointSize
	}
	return p.MaxSize
}

// validateCheckpoint validates the spec's checkpoint policy, if it has one.
func (s *JobSpec) validateCheckpoint(bad plain.Report) {
	p := s.Checkpoint
	if p == nil {
		return
	}
	if s.Handler != "" && (p.Interval == 0 || *p != CheckpointPolicy{Interval: p.Interval}) {
		bad("checkpoint applies only to commands; a handler must save its own state, and can set only checkpoint.interval")
	}
	s.validatePace(bad)
	if p.Shards && s.Nodes == nil {
		bad("checkpoint.shards requires nodes: only a multi-node job has members")
	}
	if p.Keep < 0 || p.Keep > MaxCheckpointsKept {
		bad("checkpoint.keep is %d; it must be between 0 and %d", p.Keep, MaxCheckpointsKept)
	}
	if p.MaxSize < 0 || p.MaxSize > MaxCheckpointSize {
		bad("checkpoint.max_size is %d; it must be between 0 and %d bytes", p.MaxSize, int64(MaxCheckpointSize))
	}
}

// Checkpoint is a saved state of a job. Its [CheckpointManifest] lists the content.
type Checkpoint struct {
	AssignmentID core.AssignmentID `json:"assignment_id"` // the assignment that saved the checkpoint
	Attempt      int               `json:"attempt"`
	Seq          uint64            `json:"seq"` // increases within an attempt, from 1; with shards, the step number
	Manifest     CheckpointPart    `json:"manifest"`
	Size         int64             `json:"size"`           // total size of the files in bytes
	Files        int               `json:"files"`          // number of files
	Uploaded     int64             `json:"uploaded"`       // bytes uploaded; the rest was already stored
	At           time.Time         `json:"at"`             // when it was committed
	From         core.JobID        `json:"from,omitempty"` // the earlier job that saved it, if this job resumes one
}

// CheckpointPart identifies a content-addressed checkpoint object: a pack of chunks or a manifest.
type CheckpointPart struct {
	SHA256 string `json:"sha256"`
	Size   int64  `json:"size"`
}

// CheckpointUpload identifies a checkpoint part that is being uploaded.
type CheckpointUpload struct {
	JobID        core.JobID
	AssignmentID core.AssignmentID
	CheckpointPart
}

// CheckpointOffer announces a checkpoint before its upload, or reports why the worker will not save it.
type CheckpointOffer struct {
	JobID        core.JobID        `json:"job_id"`
	AssignmentID core.AssignmentID `json:"assignment_id"`
	Size         int64             `json:"size"`              // total size of the files in bytes
	Upload       int64             `json:"upload"`            // bytes that are going to be sent
	Refused      string            `json:"refused,omitempty"` // why the worker will not save it; if set, the sizes are ignored
}

// CheckpointCommit makes an uploaded checkpoint the job's latest.
type CheckpointCommit struct {
	JobID        core.JobID        `json:"job_id"`
	AssignmentID core.AssignmentID `json:"assignment_id"`
	Seq          uint64            `json:"seq"` // previous Seq plus one, starting at 1; for a shard, its step number
	Manifest     CheckpointPart    `json:"manifest"`
	Uploaded     int64             `json:"uploaded"` // bytes uploaded; informational
}

// Asks reports whether the commit has no manifest, which means that a member is only requesting [ShardAdvice].
func (c *CheckpointCommit) Asks() bool { return c.Manifest == CheckpointPart{} }

// CheckpointReply answers a [CheckpointCommit].
type CheckpointReply struct {
	Missing []string `json:"missing,omitempty"` // parts that are not stored: send them and commit again; nothing was recorded
	Repeat  bool     `json:"repeat,omitempty"`  // this checkpoint, or a newer one of the assignment, was recorded before

	Shard *ShardAdvice `json:"shard,omitempty"` // with [CheckpointPolicy].Shards, unless parts are missing
}

// ShardAdvice tells a member of a multi-node job what to do with its shard of a step.
type ShardAdvice struct {
	State  string `json:"state"`  // ShardEarly, ShardWanted, ShardStored, ShardWhole or ShardVoid
	Step   uint64 `json:"step"`   // the highest step that any member holds; with ShardWhole, the latest checkpoint's step
	Member int    `json:"member"` // rank of a member whose shard is missing
}

// Values of ShardAdvice.State.
const (
	ShardEarly  = "early"  // another member is not at this step: ask again
	ShardWanted = "wanted" // all members are at this step: upload the shard
	ShardStored = "stored" // stored, but other shards are missing: keep the shard and ask again
	ShardWhole  = "whole"  // this step or a later one is a checkpoint
	ShardVoid   = "void"   // a member has ended without this step
)

// CheckpointService is the part of WorkerService that handles checkpoints. Each call must name the job's live
// assignment. Otherwise it returns CodeSuperseded, or CodeUnavailable while the lease can still be reinstated.
type CheckpointService interface {
	// OfferCheckpoint checks before an upload whether the checkpoint would be accepted. If not, it returns CodeTooLarge
	// or CodeDiskFull and records the error on the job. If o.Refused is set, it records that reason and discards the
	// parts already uploaded.
	OfferCheckpoint(ctx context.Context, o CheckpointOffer) error
	// PutCheckpointPart stores one checkpoint part, which is durable only once a commit that uses it succeeds. If the
	// part is already stored, r is not read. It returns CodeDiskFull, or CodeInvalid on a hash or size mismatch.
	PutCheckpointPart(ctx context.Context, u CheckpointUpload, r io.Reader) error
	// CommitCheckpoint makes a checkpoint the job's latest, or lists its missing parts. It is idempotent. It returns
	// CodeInvalid, CodeTooLarge, or CodeConflict if Seq was used for a different checkpoint.
	CommitCheckpoint(ctx context.Context, c CheckpointCommit) (CheckpointReply, error)
	// OpenCheckpointPart returns the content of a part, or CodeNotFound. The caller must close it. The assignment need
	// not be ACKed yet.
	OpenCheckpointPart(ctx context.Context, job core.JobID, a core.AssignmentID, sha256 string) (io.ReadCloser, error)
}
