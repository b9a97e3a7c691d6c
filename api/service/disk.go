package service

import (
	"context"

	"github.com/entropy-fabric/entropy/api/core"
)

// DiskService lets tenants see and free their disk space, and keep and share their files.
type DiskService interface {
	// DiskUsage measures what a tenant stores on the control plane. An empty tenant means the
	// caller's own, or the default tenant.
	DiskUsage(ctx context.Context, tenant string) (DiskUsage, error)
	// DeleteFiles deletes the inputs, artifacts, output, checkpoints and messages of a finished job, or of
	// all members of a finished array. The job's record stays. Repeating it is harmless. It
	// returns CodeConflict if the job has not finished, is pinned, or has files that a worker has not delivered yet.
	DeleteFiles(ctx context.Context, id core.JobID) (DeletedFiles, error)
	// DeleteUploads deletes the files that a tenant uploaded and no job or schedule uses.
	DeleteUploads(ctx context.Context, tenant string) (DeletedFiles, error)
	// DiscardFiles is like DeleteFiles, but also discards the files that workers have not delivered.
	DiscardFiles(ctx context.Context, id core.JobID) (DeletedFiles, error)
	// Pin exempts a job or an array from the retention rules, or applies them again, and returns the new rules. A caller
	// with the role user must own the job. Repeating it is harmless.
	Pin(ctx context.Context, id core.JobID, pinned bool) (Retention, error)
	// Share lets the users of a job's tenant fetch its changes and its project, or ends that. For an array it covers the
	// members, and the retries that the owner has made so far. Only the owner and admins may call it. Repeating it is
	// harmless. It returns CodeConflict if a job to share has not finished.
	Share(ctx context.Context, id core.JobID, shared bool) (SharedFiles, error)
}

// SharedFiles is the outcome of [DiskService.Share].
type SharedFiles struct {
	Tenant string `json:"tenant"`
	Shared bool   `json:"shared"`
	Jobs   int    `json:"jobs"` // jobs that the call covered
}

// DiskUsage is the disk space that a tenant uses, in bytes. Identical inputs and artifacts count once.
type DiskUsage struct {
	Tenant string `json:"tenant"`
	Limit  int64  `json:"limit"` // see TenantPolicy.MaxDisk; 0 means none
	Total  int64  `json:"total"`

	Inputs      int64 `json:"inputs"`    // inputs of jobs and schedules
	Artifacts   int64 `json:"artifacts"` // includes uploads in progress
	Output      int64 `json:"output"`
	Checkpoints int64 `json:"checkpoints"`
	Uploads     int64 `json:"uploads"` // uploads that no job uses; tracked only while the tenant has a limit

	Messages int64 `json:"messages"` // messages and replies
	Records  int64 `json:"records"`  // the specs and results of jobs, and users' unfinished actions, beyond 4 KiB each
	// Unpruned is the size of the messages and records of jobs whose files were deleted, of actors' histories, and of
	// finished actions. It is not part of Total, but the journal holds it until they are pruned.
	Unpruned int64 `json:"unpruned"`
	// Changes is the size of the jobs' changes to their projects. It is not part of Total.
	Changes int64 `json:"changes,omitzero"`

	// Largest lists the jobs and arrays that use the most space, largest first.
	Largest []JobDiskUsage `json:"largest"`
}

// JobDiskUsage is the disk space that one job or array uses, including files that it shares with others.
type JobDiskUsage struct {
	ID       core.JobID `json:"id"`
	Name     string     `json:"name,omitempty"`
	Bytes    int64      `json:"bytes"`
	Finished bool       `json:"finished"`
}

// DeletedFiles is the outcome of a deletion.
type DeletedFiles struct {
	Jobs  int   `json:"jobs"`  // jobs whose files this call deleted
	Bytes int64 `json:"bytes"` // size of the deleted uploads
}
