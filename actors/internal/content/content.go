// Package content receives and serves the inputs, artifacts and output of jobs.
package content

import (
	"context"
	"io"
	"log/slog"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/actors/internal/disk"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/format/sealed"
)

// Store keeps inputs, artifacts and logs. Its methods are safe for concurrent use.
type Store interface {
	Put(ctx context.Context, sha256 string, size int64, r io.Reader) error
	Missing(hashes []string) []string
	Open(sha256 string) (io.ReadSeekCloser, int64, error)
	Stage(ctx context.Context, a entropy.AssignmentID, sha256 string, size, offset int64, r io.Reader) (int64, error)
	// Publish makes staged content permanent and returns the hashes it does not have.
	Publish(ctx context.Context, a entropy.AssignmentID, arts []entropy.Artifact) (missing []string, err error)
	// Discard removes an assignment's unpublished uploads from staging. The store may keep them for later inspection.
	Discard(a entropy.AssignmentID)
	AppendLog(a entropy.AssignmentID, stream string, offset int64, p []byte) (int64, error)
	// SkipLog records that the output up to an offset no longer exists.
	SkipLog(a entropy.AssignmentID, stream string, offset int64) error
	ReadLog(a entropy.AssignmentID, stream string, offset int64, limit int) (data []byte, next int64, err error)
	LogSize(a entropy.AssignmentID, stream string) int64
	// LogBytes is like LogSize, but does not count the gaps.
	LogBytes(a entropy.AssignmentID, stream string) int64
	// StageMany stages many artifacts of an assignment with a single disk flush.
	StageMany(a entropy.AssignmentID, contents map[string][]byte) (missing []string, err error)
	// PutLogs stores the whole output of many assignments with one flush.
	PutLogs(outputs map[entropy.AssignmentID]*jobs.Attachment) error
	// CheckpointRoom returns CodeDiskFull if the given number of bytes does not fit.
	CheckpointRoom(bytes int64) error
	// Resume continues a tenant's upload from an offset, and returns how many bytes have arrived.
	Resume(ctx context.Context, tenant, sha256 string, size, offset int64, r io.Reader) (int64, error)
	// NoteOwner records that a tenant has some content, and Owns looks that up.
	NoteOwner(tenant string, hashes ...string) error
	Owns(tenant, sha256 string) bool
}

// Config configures a [Service].
type Config struct {
	Store   Store
	Trees   *TreeCache
	Jobs    *jobdir.Directory
	Events  turnbox.Events
	Disk    disk.Manager
	Bell    *bell.Bell
	Expired func(j *entropy.Job) (output, files bool) // reports whether retention has pruned a job's output and artifacts; may be nil
	Logger  *slog.Logger
	// Uploaded is told the outcome of each upload for an attempt. h.Spooled is set if its program must have exited.
	Uploaded func(ctx context.Context, h entropy.Held, p Piece, outcome error)
}

// Service implements the content methods of actors.System, which exports them by embedding it. It is safe for concurrent use.
type Service struct {
	cfg       Config
	recent    recentUploads
	publisher publisher
}

// Manager extends [Service] with methods for use inside the control plane, which must not become part of the API of
// actors.System.
type Manager struct{ *Service }

// New returns a manager.
func New(cfg Config) Manager {
	return Manager{&Service{cfg: cfg}}
}

// withFiles returns a job whose files have not been deleted.
func (s *Service) withFiles(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	j, err := s.cfg.Jobs.FindJob(ctx, id)
	if err != nil {
		return nil, err
	}
	return j, j.CheckFiles()
}

// maxKnownBlobs limits the total number of blobs in a TreeCache.
const maxKnownBlobs = 500_000

// TreeCache caches the list of files (blobs) in each recently used directory tree. It is safe for concurrent use.
type TreeCache struct {
	Store Store

	mu    sync.Mutex
	blobs map[string][]tree.Blob
	count int
}

// treeBlobs returns the blobs that a stored tree lists. It may fail with CodeInvalid or CodeNotFound.
func (k *TreeCache) treeBlobs(hash string) ([]tree.Blob, error) {
	k.mu.Lock()
	blobs, ok := k.blobs[hash]
	k.mu.Unlock()
	if ok {
		return blobs, nil
	}
	blobs, err := tree.StoredBlobs(k.Store, hash)
	if err != nil {
		return nil, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.count += 1 + len(blobs); k.blobs == nil || k.count > maxKnownBlobs {
		k.blobs, k.count = make(map[string][]tree.Blob), 1+len(blobs)
	}
	k.blobs[hash] = blobs
	return blobs, nil
}

// InputHashes returns the hashes of all content that a spec refers to. For a tree whose manifest is missing, it
// returns only the tree's own hash.
func (k *TreeCache) InputHashes(spec *entropy.JobSpec) []string {
	hashes := sealed.Hashes(spec.Env)
	for i := range spec.Inputs {
		hashes = append(hashes, spec.Inputs[i].SHA256)
	}
	for _, t := range spec.Trees() {
		hashes = append(hashes, t.SHA256)
		if t.Times != "" {
			hashes = append(hashes, t.Times)
		}
		blobs, _ := k.treeBlobs(t.SHA256)
		for _, b := range blobs {
			hashes = append(hashes, b.SHA256)
		}
	}
	return hashes
}
