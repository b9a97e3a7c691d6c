package jobs

import (
	"context"
	"io"

	"github.com/entropy-fabric/entropy/api/core"
)

// CheckpointArchiver is implemented by services from which checkpoints can be downloaded.
type CheckpointArchiver interface {
	// ArchiveCheckpoint returns one of a job's checkpoints, named by the SHA-256 of its manifest,
	// as a tar archive. The caller closes it. Reading fails if the checkpoint is damaged, or if
	// newer ones replace it meanwhile. CodeNotFound.
	ArchiveCheckpoint(ctx context.Context, id core.JobID, manifest string) (io.ReadCloser, error)
}
