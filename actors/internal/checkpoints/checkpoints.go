// Package checkpoints stores, serves and removes the checkpoints of jobs.
package checkpoints

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash/fnv"
	"io"
	"log/slog"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/disk"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
)

// Store keeps the parts of jobs' checkpoints. Its methods are safe for
// concurrent use.
type Store interface {
	PutCheckpoint(ctx context.Context, id entropy.JobID, p jobs.CheckpointPart, r io.Reader) error
	// MissingCheckpoint returns the parts that are not stored; when it returns none,
	// all of them are durable.
	MissingCheckpoint(id entropy.JobID, parts []jobs.CheckpointPart) (missing []string, err error)
	OpenCheckpoint(id entropy.JobID, sha256 string) (io.ReadCloser, int64, error)
	// CheckpointRoom returns CodeDiskFull if the given number of bytes does not fit.
	CheckpointRoom(bytes int64) error
	// PruneCheckpoints removes the job's parts that no manifest in keep refers to.
	PruneCheckpoints(id entropy.JobID, keep []jobs.CheckpointPart) error
	// CheckpointJobs returns the jobs that have parts stored.
	CheckpointJobs() ([]entropy.JobID, error)
	// LinkCheckpoints makes the checkpoints of one job available to another job.
	LinkCheckpoints(from, to entropy.JobID, manifests []jobs.CheckpointPart) error
}

// Config configures a [Service].
type Config struct {
	Store      Store // if nil, no checkpoints are saved
	Jobs       *jobdir.Directory
	Operations *operation.Log
	Disk       disk.Manager
	Saved      func(j *entropy.Job) // called when a job's checkpoint has been recorded
	Logger     *slog.Logger
	// Offered is told whether the disk has room for an attempt's checkpoint.
	Offered func(ctx context.Context, h entropy.Held, outcome error)
}

// Service implements the checkpoint methods of actors.System, which exports them by embedding it. It is safe for concurrent use.
type Service struct {
	cfg    Config
	saving jobLocks
	shards liveShards
}

// Manager extends [Service] with methods for use inside the control plane, which must not become part of the API of
// actors.System.
type Manager struct{ *Service }

// New returns a manager.
func New(cfg Config) Manager {
	return Manager{&Service{cfg: cfg, shards: liveShards{sets: make(map[entropy.AssignmentID]shardSet)}}}
}

// jobLocks serializes committing a job's checkpoint with removing the job's unused checkpoint parts, so that no part is
// removed between verifying a commit and recording it. The locks are striped by job ID.
type jobLocks [64]sync.Mutex

func (l *jobLocks) of(id entropy.JobID) *sync.Mutex {
	h := fnv.New32a()
	h.Write([]byte(id))
	return &l[h.Sum32()%uint32(len(l))]
}

// writableStore returns the store, or an error if no checkpoint can be saved.
func (s *Service) writableStore() (Store, error) {
	if s.cfg.Store == nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "this control plane does not store checkpoints")
	}
	return s.cfg.Store, s.cfg.Operations.Writable()
}

// maySave returns nil if the calling worker may save a checkpoint of size bytes under the assignment.
func (s *Service) maySave(ctx context.Context, id entropy.JobID, a entropy.AssignmentID, size int64) error {
	_, err := s.savingJob(ctx, id, a, size)
	return err
}

// savingJob is like maySave, but also returns the job.
func (s *Service) savingJob(ctx context.Context, id entropy.JobID, a entropy.AssignmentID, size int64) (*entropy.Job, error) {
	if err := core.ValidateID("job id", string(id)); err != nil {
		return nil, err
	}
	if err := core.ValidateID("assignment id", string(a)); err != nil {
		return nil, err
	}
	out, err := s.cfg.Jobs.Command(ctx, id, &job.Command{Cmd: jobs.AskCheckpoint{AssignmentID: a, WorkerID: callerName(ctx), Size: size}})
	if err != nil {
		return nil, err
	}
	return out.Job, nil
}

func callerName(ctx context.Context) entropy.WorkerID {
	return entropy.WorkerID(core.PrincipalFrom(ctx).Name)
}

// OfferCheckpoint implements jobs.CheckpointService.
func (s *Service) OfferCheckpoint(ctx context.Context, o jobs.CheckpointOffer) error {
	store, err := s.writableStore()
	if err != nil {
		return err
	}
	if o.Size < 0 || o.Upload < 0 {
		return entropy.Errorf(entropy.CodeInvalid, "invalid checkpoint size: %d bytes in total, %d to upload", o.Size, o.Upload)
	}
	if o.Refused != "" {
		return s.refuseCheckpoint(ctx, store, &o, o.Refused)
	}
	if err = s.maySave(ctx, o.JobID, o.AssignmentID, o.Size); err == nil {
		err = s.cfg.Disk.ChargeCheckpoint(ctx, o.JobID, o.Upload, false)
	}
	if err == nil {
		err = store.CheckpointRoom(o.Upload)
		s.cfg.Offered(ctx, entropy.Held{JobID: o.JobID, AssignmentID: o.AssignmentID}, err)
	}
	switch entropy.ErrorCode(err) {
	case entropy.CodeTooLarge, entropy.CodeDiskFull:
		if err := s.refuseCheckpoint(ctx, store, &o, err.Error()); err != nil {
			s.cfg.Logger.Warn("cannot record a rejected checkpoint", "job_id", string(o.JobID), "error", err)
		}
	}
	return err
}

// refuseCheckpoint records why a checkpoint was rejected, and removes the parts uploaded for it.
func (s *Service) refuseCheckpoint(ctx context.Context, store Store, o *jobs.CheckpointOffer, why string) error {
	if err := s.maySave(ctx, o.JobID, o.AssignmentID, 0); err != nil {
		return err
	}
	lock := s.saving.of(o.JobID)
	lock.Lock()
	defer lock.Unlock()
	out, err := s.cfg.Jobs.Command(ctx, o.JobID, &job.Command{Cmd: jobs.RefuseCheckpoint{AssignmentID: o.AssignmentID,
		WorkerID: callerName(ctx), Message: why}})
	if err != nil {
		return err
	}
	defer s.cfg.Disk.ReweighCheckpoints(out.Job)
	return store.PruneCheckpoints(o.JobID, s.manifests(out.Job))
}

// PutCheckpointPart implements jobs.CheckpointService.
func (s *Service) PutCheckpointPart(ctx context.Context, u jobs.CheckpointUpload, r io.Reader) error {
	store, err := s.writableStore()
	if err != nil {
		return err
	}
	if err := s.maySave(ctx, u.JobID, u.AssignmentID, 0); err != nil {
		return err
	}
	if err := s.cfg.Disk.ChargeCheckpoint(ctx, u.JobID, u.Size, true); err != nil {
		return err
	}
	return store.PutCheckpoint(ctx, u.JobID, u.CheckpointPart, r)
}

// CommitCheckpoint implements jobs.CheckpointService. The parts are durable before the event that refers to
// them. Unused parts are removed after it.
func (s *Service) CommitCheckpoint(ctx context.Context, c jobs.CheckpointCommit) (jobs.CheckpointReply, error) {
	store, err := s.writableStore()
	if err != nil {
		return jobs.CheckpointReply{}, err
	}
	lock := s.saving.of(c.JobID)
	lock.Lock()
	defer lock.Unlock()
	j, err := s.savingJob(ctx, c.JobID, c.AssignmentID, 0)
	if err != nil {
		return jobs.CheckpointReply{}, err
	}
	if j.Spec.Checkpoint.Shards {
		return s.commitShard(ctx, j, &c)
	}
	m, missing, err := readManifest(store, &c)
	if err != nil || len(missing) > 0 {
		return jobs.CheckpointReply{Missing: missing}, err
	}
	return s.recordCheckpoint(ctx, &c, m)
}

// recordCheckpoint makes a durable manifest the job's newest checkpoint. The caller holds the
// job's lock.
func (s *Service) recordCheckpoint(ctx context.Context, c *jobs.CheckpointCommit, m *jobs.CheckpointManifest) (jobs.CheckpointReply, error) {
	out, err := s.cfg.Jobs.Command(ctx, c.JobID, &job.Command{Cmd: jobs.SaveCheckpoint{AssignmentID: c.AssignmentID, WorkerID: callerName(ctx),
		Seq: c.Seq, Manifest: c.Manifest, Size: m.Size(), Files: len(m.Files), Uploaded: max(0, c.Uploaded)}})
	if err != nil {
		return jobs.CheckpointReply{}, err
	}
	s.shards.of(out.Job).forget(c.Seq)
	s.cfg.Saved(out.Job)
	defer s.cfg.Disk.ReweighCheckpoints(out.Job)
	if err := s.cfg.Store.PruneCheckpoints(c.JobID, s.manifests(out.Job)); err != nil {
		s.cfg.Logger.Warn("cannot remove parts of old checkpoints; retrying at the next checkpoint", "job_id", string(c.JobID), "error", err)
	}
	return jobs.CheckpointReply{Repeat: out.Decision.Repeat}, nil
}

// readManifest returns the manifest of a commit if all its parts are durable, and the missing parts otherwise.
func readManifest(store Store, c *jobs.CheckpointCommit) (*jobs.CheckpointManifest, []string, error) {
	missing, err := store.MissingCheckpoint(c.JobID, []jobs.CheckpointPart{c.Manifest})
	if err != nil || len(missing) > 0 {
		return nil, missing, err
	}
	r, _, err := store.OpenCheckpoint(c.JobID, c.Manifest.SHA256)
	if err != nil {
		return nil, nil, err
	}
	defer r.Close()
	b, err := io.ReadAll(io.LimitReader(r, jobs.MaxCheckpointManifest))
	if err != nil {
		return nil, nil, fmt.Errorf("read checkpoint manifest: %w", err)
	}
	if sum := sha256.Sum256(b); hex.EncodeToString(sum[:]) != c.Manifest.SHA256 {
		return nil, nil, entropy.Errorf(entropy.CodeInvalid, "the stored manifest %s is damaged", c.Manifest.SHA256).WithHint("save the checkpoint again")
	}
	m, err := jobs.DecodeCheckpointManifest(b)
	if err != nil {
		return nil, nil, err
	}
	missing, err = store.MissingCheckpoint(c.JobID, append(m.Packs, c.Manifest))
	return m, missing, err
}

// manifests returns the manifests whose parts must be kept: those of the job's checkpoints, and those of the per-member
// shards that a multi-node job has saved toward its next checkpoint.
func (s *Service) manifests(j *entropy.Job) []jobs.CheckpointPart {
	var parts []jobs.CheckpointPart
	for _, c := range j.Checkpoints {
		parts = append(parts, c.Manifest)
	}
	for _, m := range s.shards.of(j) {
		for _, c := range m.stored {
			parts = append(parts, c.Manifest)
		}
	}
	return parts
}

// OpenCheckpointPart implements jobs.CheckpointService.
func (s *Service) OpenCheckpointPart(ctx context.Context, id entropy.JobID, a entropy.AssignmentID, hash string) (io.ReadCloser, error) {
	if s.cfg.Store == nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "this control plane does not store checkpoints")
	}
	if err := s.cfg.Jobs.MayAccept(ctx, id, a); err != nil {
		return nil, err
	}
	r, _, err := s.cfg.Store.OpenCheckpoint(id, hash)
	return r, err
}

// Drop removes the checkpoints of a job that has succeeded. SweepCheckpoints removes any leftovers.
func (s Manager) Drop(j *entropy.Job) {
	if s.cfg.Store == nil || j.Spec.Checkpoint == nil || j.State != entropy.Succeeded {
		return
	}
	lock := s.saving.of(j.ID)
	lock.Lock()
	defer lock.Unlock()
	defer s.cfg.Disk.ReweighCheckpoints(j)
	if err := s.cfg.Store.PruneCheckpoints(j.ID, nil); err != nil {
		s.cfg.Logger.Warn("cannot remove a job's checkpoints; retrying at the next sweep", "job_id", string(j.ID), "error", err)
	}
}

// SweepCheckpoints removes the checkpoint files that no job can resume from: those of jobs that succeeded, that are not
// known any more, or that ended without a checkpoint. It returns how many jobs had any.
func (s *Service) SweepCheckpoints(ctx context.Context) (removed int, err error) {
	if s.cfg.Store == nil {
		return 0, nil
	}
	ids, err := s.cfg.Store.CheckpointJobs()
	if err != nil {
		return 0, err
	}
	for _, id := range ids {
		ok, err := s.sweepCheckpoints(ctx, id)
		if err != nil {
			return removed, err
		}
		if ok {
			removed++
		}
	}
	return removed, nil
}

func (s *Service) sweepCheckpoints(ctx context.Context, id entropy.JobID) (bool, error) {
	lock := s.saving.of(id)
	lock.Lock()
	defer lock.Unlock()
	j, err := s.cfg.Jobs.Journal.Job(ctx, id)
	switch {
	case entropy.ErrorCode(err) == entropy.CodeNotFound:
	case err != nil:
		return false, err
	case !j.State.Terminal(), len(j.Checkpoints) > 0, shipped.CheckpointSender(j) != "":
		return false, nil
	}
	return true, s.cfg.Store.PruneCheckpoints(id, nil)
}

// CannotResume returns the error for a job that cannot be resumed from a checkpoint.
func CannotResume(id entropy.JobID, why string) *entropy.Error {
	return entropy.Errorf(entropy.CodeConflict, "cannot resume job %s: it %s", id, why).
		WithHint("start it from the beginning with: entropy retry %s", id)
}

// StoreInherited prepares the jobs in g that resume from another job's checkpoints: it durably links the checkpoints'
// parts under each new job's ID. If the jobs are never created, the next sweep removes the parts.
func (s Manager) StoreInherited(g *jobs.Group) error {
	for i := range g.Jobs {
		j := &g.Jobs[i]
		if len(j.Inherited) == 0 {
			continue
		}
		var manifests []jobs.CheckpointPart
		for _, c := range j.Inherited {
			manifests = append(manifests, c.Manifest)
		}
		err := s.cfg.Store.LinkCheckpoints(j.Spec.RetryOf, j.ID, manifests)
		if entropy.ErrorCode(err) == entropy.CodeNotFound {
			return CannotResume(j.Spec.RetryOf, "no longer has its checkpoints, which were pruned or deleted")
		}
		if err != nil {
			return err
		}
	}
	return nil
}
