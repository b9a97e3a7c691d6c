package actors

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/job"
)

// DeleteUploads implements entropy.DiskService.
func (s *System) DeleteUploads(ctx context.Context, tenant string) (deleted entropy.DeletedFiles, err error) {
	tenant = callerTenant(ctx, tenant)
	defer s.disks.expire(tenant)
	err = s.measured(ctx, tenant, func(c *diskCount) error {
		if err := s.cfg.Disk.Trash(c.unused); err != nil {
			return err
		}
		deleted.Bytes = c.Uploads
		return s.cfg.Disk.ForgetUploads(tenant, c.unused)
	})
	return deleted, err
}

// DeleteFiles implements entropy.DiskService.
func (s *System) DeleteFiles(ctx context.Context, id entropy.JobID) (deleted entropy.DeletedFiles, err error) {
	if s.cfg.Disk == nil {
		return deleted, errNoDisk
	}
	s.removal.Lock() // against a new pin, and a retry that inherits checkpoints
	defer s.removal.Unlock()
	jobs, err := s.deletable(ctx, id)
	if err != nil || len(jobs) == 0 {
		return deleted, err
	}
	tenant := jobs[0].TenantName()
	defer s.disks.expire(tenant)
	content := make(map[string]int64)
	for _, j := range jobs {
		if j.FilesDeletedAt == nil {
			deleted.Jobs++
			maps.Copy(content, s.inputSizes(&j.Spec))
			for _, f := range j.AllArtifacts() {
				content[f.SHA256] = f.Size
			}
		}
	}
	freed, errs := make([]int64, len(jobs)), make([]error, len(jobs))
	hashes := slices.Collect(maps.Keys(content))
	if err := s.cfg.Disk.ForgetUploads(tenant, hashes); err != nil {
		return deleted, err
	}
	// Trashed content stays while a job uses it, so it is trashed first for the case of a crash, and
	// again in case it was found to be in use in between.
	if err := s.cfg.Disk.Trash(hashes); err != nil {
		return deleted, err
	}
	s.parallel(len(jobs), func(i int) { freed[i], errs[i] = s.deleteFilesOf(ctx, jobs[i]) })
	for _, n := range slices.AppendSeq(freed, maps.Values(content)) {
		deleted.Bytes += n
	}
	return deleted, cmp.Or(cmp.Or(errs...), s.cfg.Disk.Trash(hashes))
}

// deletable returns a job, or the members of an array, if all have finished and none is pinned.
func (s *System) deletable(ctx context.Context, id entropy.JobID) ([]*entropy.Job, error) {
	if err := s.writable(); err != nil {
		return nil, err
	}
	whole, err := s.seen(ctx, id)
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
		jobs, err = s.members(ctx, id, nil)
	case whole.Version == 0: // a member that was canceled before it was created
		jobs = nil
	}
	keep := s.policy.Load().Retention
	if i := slices.IndexFunc(jobs, keep.Pins); i >= 0 {
		return nil, entropy.Errorf(entropy.CodeConflict, "job %s is pinned, so its files are kept", jobs[i].ID).WithHint("ask an operator to unpin it")
	}
	return jobs, err
}

// deleteFilesOf records the deletion, and removes the job's output and checkpoints, whose bytes it returns.
func (s *System) deleteFilesOf(ctx context.Context, j *entropy.Job) (bytes int64, err error) {
	stored := s.SizeOf(j)
	if _, err := s.command(ctx, j.ID, &job.Command{Cmd: entropy.DeleteFiles{Principal: entropy.PrincipalFrom(ctx).String()}}); err != nil {
		return 0, err
	}
	s.quotas.freed(j.TenantName(), stored)
	var attempts []entropy.AssignmentID
	for i := range j.Attempts {
		attempts = append(attempts, j.Attempts[i].Assignments()...)
	}
	bytes = s.outputSize(j)
	if err := s.cfg.Disk.RemoveLogs(attempts); err != nil || j.Spec.Checkpoint == nil || s.cfg.Checkpoints == nil {
		return bytes, err
	}
	saved, _, err := s.cfg.Disk.WeighCheckpoints(j.ID)
	return bytes + saved, cmp.Or(err, s.cfg.Checkpoints.PruneCheckpoints(j.ID, nil))
}
