package disk

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/files/changes"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// DeleteUploads implements service.DiskService.
func (s *Service) DeleteUploads(ctx context.Context, tenant string) (deleted service.DeletedFiles, err error) {
	tenant = callerTenant(ctx, tenant)
	defer s.accounts.expire(tenant)
	err = s.withUsage(ctx, tenant, func(a *account) error {
		unused := slices.DeleteFunc(slices.Collect(maps.Keys(a.count.unused)), func(hash string) bool { return a.arriving[hash] > 0 })
		for _, hash := range unused {
			deleted.Bytes += a.count.content[hash]
		}
		if err := s.cfg.Store.Trash(unused); err != nil {
			return err
		}
		return s.cfg.Store.ForgetUploads(tenant, unused)
	})
	return deleted, err
}

// DeleteFiles implements service.DiskService.
func (s *Service) DeleteFiles(ctx context.Context, id entropy.JobID) (deleted service.DeletedFiles, err error) {
	return s.deleteFiles(ctx, id, false)
}

// DiscardFiles is like DeleteFiles, but also discards files that a worker has not delivered yet.
func (s *Service) DiscardFiles(ctx context.Context, id entropy.JobID) (service.DeletedFiles, error) {
	return s.deleteFiles(ctx, id, true)
}

func (s *Service) deleteFiles(ctx context.Context, id entropy.JobID, discardPending bool) (deleted service.DeletedFiles, err error) {
	if s.cfg.Store == nil {
		return deleted, errNoDisk
	}
	jobs, err := s.deletable(ctx, id)
	if err == nil && !discardPending {
		err = s.nonePending(ctx, jobs)
	}
	if err != nil || len(jobs) == 0 {
		return deleted, err
	}
	defer s.removed(context.WithoutCancel(ctx), jobs[0].TenantName())
	for batch := range slices.Chunk(jobs, entropy.MaxBatch) {
		n, err := s.deleteBatch(ctx, batch)
		if err != nil {
			return deleted, err
		}
		deleted.Jobs += n
	}
	return deleted, nil
}

// deleteBatch deletes the files of finished jobs of one tenant, and returns how many still had them.
func (s *Service) deleteBatch(ctx context.Context, jobs []*entropy.Job) (n int, err error) {
	s.cfg.Removal.Lock() // meanwhile, no job may be pinned, and no retry may resume from these checkpoints
	defer s.cfg.Removal.Unlock()
	if err := s.nonePinned(jobs); err != nil {
		return 0, err
	}
	content := make(map[string]int64)
	for i, listed := range jobs {
		j, err := s.cfg.Jobs.Journal.Job(ctx, listed.ID) // reread the job, because a listing omits earlier attempts
		if err != nil {
			return 0, err
		}
		if j.TenantName() != listed.TenantName() || !j.CreatedAt.Equal(listed.CreatedAt) {
			return 0, entropy.Errorf(entropy.CodeNotFound, "job %s was pruned", j.ID)
		}
		jobs[i] = j
		if j.FilesDeletedAt == nil {
			n++
			for _, spec := range j.Specs() {
				maps.Copy(content, s.inputSizes(spec))
			}
			for _, d := range j.Deliveries() {
				maps.Copy(content, s.inputSizes(&entropy.JobSpec{Project: d.Changes}))
			}
			for _, f := range j.AllArtifacts() {
				content[f.SHA256] = f.Size
			}
		}
	}
	hashes := slices.Collect(maps.Keys(content))
	// Trash only schedules content for removal; a sweep spares content that a job still uses. Call it before the
	// deletion is recorded, in case of a crash, and again afterward, in case a sweep spared the content in between.
	if err := cmp.Or(s.cfg.Store.Trash(hashes), s.cfg.Store.ForgetUploads(jobs[0].TenantName(), hashes)); err != nil {
		return 0, err
	}
	errs := make([]error, len(jobs))
	jobdir.Parallel(len(jobs), func(i int) { errs[i] = s.deleteFilesOf(ctx, jobs[i]) })
	return n, cmp.Or(cmp.Or(errs...), s.cfg.Store.Trash(hashes))
}

func (s *Service) nonePinned(jobs []*entropy.Job) error {
	keep := s.cfg.Policy().Retention
	if i := slices.IndexFunc(jobs, keep.Pins); i >= 0 {
		return entropy.Errorf(entropy.CodeConflict, "job %s is pinned, so its files are kept", jobs[i].ID).
			WithHint("its owner or an operator can unpin it")
	}
	return nil
}

// nonePending returns an error if a worker has not delivered files of one of the jobs. It waits for those of a job that
// has just ended, so that a script can delete a job's files as soon as it has waited for the job.
func (s *Service) nonePending(ctx context.Context, jobs []*entropy.Job) error {
	const grace, interval = 10 * time.Second, 100 * time.Millisecond
	for waited := time.Duration(0); len(jobs) > 0; {
		j, err := s.cfg.Jobs.Journal.Job(ctx, jobs[0].ID) // a listing omits earlier attempts
		if err != nil {
			return err
		}
		refusal := changes.CheckDeletable(j)
		switch {
		case refusal == nil:
			jobs = jobs[1:]
		case j.FinishedAt == nil, max(waited, s.cfg.Now().Sub(*j.FinishedAt)) >= grace, retry.Sleep(ctx, interval) != nil:
			return refusal
		default:
			waited += interval
		}
	}
	return nil
}

// deletable returns a job, or the members of an array, if all have finished and none is pinned.
func (s *Service) deletable(ctx context.Context, id entropy.JobID) ([]*entropy.Job, error) {
	if err := s.cfg.Operations.Writable(); err != nil {
		return nil, err
	}
	whole, err := s.cfg.Jobs.Find(ctx, id)
	if err != nil {
		return nil, err
	}
	if !whole.State.Terminal() {
		return nil, entropy.Errorf(entropy.CodeConflict, "job %s is %s; only the files of a finished job can be deleted", id, whole.State).
			WithHint("wait for the job, or cancel it")
	}
	jobs := []*entropy.Job{whole}
	switch {
	case whole.Array != nil:
		jobs, err = s.cfg.Jobs.Members(ctx, id, nil)
	case whole.Version == 0: // an array member that was canceled before it was created, so it has no files
		jobs = nil
	}
	return jobs, cmp.Or(err, s.nonePinned(jobs))
}

// deleteFilesOf records the deletion, and removes the job's output and checkpoints.
func (s *Service) deleteFilesOf(ctx context.Context, j *entropy.Job) error {
	if _, err := s.cfg.Jobs.Command(ctx, j.ID, &job.Command{Cmd: jobs.DeleteFiles{Principal: core.PrincipalFrom(ctx).String()}}); err != nil {
		return err
	}
	var attempts []entropy.AssignmentID
	for i := range j.Attempts {
		attempts = append(attempts, j.Attempts[i].Assignments()...)
	}
	if err := s.cfg.Store.RemoveLogs(attempts); err != nil || j.Spec.Checkpoint == nil || s.cfg.Checkpoints == nil {
		return err
	}
	return s.cfg.Checkpoints.PruneCheckpoints(j.ID, nil)
}
