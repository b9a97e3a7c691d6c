// Package optional declares interfaces that a content store may implement in addition to its public one. Package actors
// uses them if the store has them, and package fabric asserts at compile time that the real store does.
package optional

import (
	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// BatchStager stages many artifacts of an assignment with a single disk flush.
type BatchStager interface {
	StageMany(a entropy.AssignmentID, contents map[string][]byte) (missing []string, err error)
}

// LogPutter stores the whole output of many assignments with one flush.
type LogPutter interface {
	PutLogs(outputs map[entropy.AssignmentID]*jobs.Attachment) error
}

// CheckpointLinker makes the checkpoints of one job available to another job.
type CheckpointLinker interface {
	LinkCheckpoints(from, to entropy.JobID, manifests []jobs.CheckpointPart) error
}
