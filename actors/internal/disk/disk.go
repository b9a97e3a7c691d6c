// Package disk tracks each tenant's disk usage, enforces the MaxDisk and MaxStorage quotas, and deletes files.
package disk

import (
	"context"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/storagerows"
)

// Store measures and frees disk space. Its methods are safe for
// concurrent use.
type Store interface {
	// Size returns the size of stored content, and whether it is stored.
	Size(sha256 string) (int64, bool)
	// CheckpointFiles returns the sizes of a job's checkpoint files by inode, because jobs can share them.
	CheckpointFiles(id entropy.JobID) (map[uint64]int64, error)
	RemoveLogs(ids []entropy.AssignmentID) error
	// NoteUpload records that a tenant uploads content that no job uses yet. Uploads returns the
	// sizes of that content by hash, and ForgetUploads removes the records.
	NoteUpload(tenant, sha256 string, size int64) error
	Uploads(tenant string) (map[string]int64, error)
	ForgetUploads(tenant string, hashes []string) error
	// Trash schedules content for removal, unless a job or a schedule still uses it.
	Trash(hashes []string) error
}

// Config configures a [Service].
type Config struct {
	Store       Store       // if nil, only MaxStorage is enforced
	Checkpoints interface { // may be nil
		PruneCheckpoints(id entropy.JobID, keep []jobs.CheckpointPart) error
	}
	LogBytes    func(a entropy.AssignmentID, stream string) int64
	InputHashes func(spec *entropy.JobSpec) []string
	Jobs        *jobdir.Directory
	Actions     func(context.Context, entropy.ActionFilter) (entropy.ActionPage, error)
	Operations  *operation.Log
	Removal     sync.Locker // see actors.System.RemovalLock
	Policy      func() *entropy.Policy
	Released    func(*entropy.Job) bool // see actors.Config.Released
	Now         func() time.Time
}

// Service implements the disk methods of actors.System, which exports them by embedding it. It is safe for concurrent use.
type Service struct {
	cfg      Config
	accounts accounts
	dropped  droppedAttempts
	table    storagerows.Table // nil if the journal has none
}

// Manager extends [Service] with methods for use inside the control plane, which must not become part of the API of
// actors.System.
type Manager struct{ *Service }

// New returns a manager.
func New(cfg Config) Manager {
	s := &Service{cfg: cfg}
	if cfg.Jobs != nil {
		if j, ok := cfg.Jobs.Journal.(interface{ Storage() storagerows.Table }); ok {
			s.table = j.Storage()
		}
	}
	return Manager{s}
}

// The streams of a job's output.
const (
	Stdout = "stdout"
	Stderr = "stderr"
)

// SizeOf returns the size in bytes of a job's artifacts and output, over all its attempts.
func (s *Service) SizeOf(j *entropy.Job) (n int64) {
	if j.FilesDeletedAt != nil {
		return 0
	}
	for _, f := range j.AllArtifacts() {
		n += f.Size
	}
	for _, d := range j.Deliveries() {
		if d.Changes != nil {
			n += d.Changes.Size
		}
	}
	return n + s.outputSize(j)
}

func (s *Service) outputSize(j *entropy.Job) (n int64) {
	for i := range j.Attempts {
		for _, id := range j.Attempts[i].Assignments() {
			n += s.cfg.LogBytes(id, Stdout) + s.cfg.LogBytes(id, Stderr)
		}
	}
	return n
}
