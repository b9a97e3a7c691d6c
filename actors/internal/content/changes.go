package content

import (
	"cmp"
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// publishChanges makes the tree of a delivery permanent, and returns the hashes that are not staged.
func (s *Service) publishChanges(ctx context.Context, c *jobs.Completion) (missing []string, err error) {
	if missing, err = s.publisher.publish(ctx, s.cfg.Store, c, c.Blobs); err != nil || len(missing) > 0 {
		return missing, err
	}
	return nil, s.cfg.Disk.CountChanges(ctx, c.JobID, c.Delivery.Changes.Size)
}

// selectChanges resolves hashes to the blobs and manifests of a job's changes and projects.
func (s *Service) selectChanges(ctx context.Context, j *entropy.Job, hashes []string) (list []entropy.Artifact, _ error) {
	private := s.checkOwner(ctx, j)
	if private != nil && j.Spec.Batch == nil { // a batch job's changes are as open as its artifacts
		return nil, private
	}
	var trees []*entropy.Tree
	for _, d := range j.Deliveries() {
		trees = append(trees, d.Changes)
	}
	for _, spec := range j.Specs() {
		if private == nil {
			trees = append(trees, spec.Project)
		}
	}
	blobs := make([][]string, len(trees)) // each is listed when it is first needed
	known := func(hash string) bool {
		if slices.ContainsFunc(trees, func(t *entropy.Tree) bool { return t != nil && t.SHA256 == hash }) {
			return true
		}
		for i, t := range trees {
			if t != nil && blobs[i] == nil {
				blobs[i] = s.cfg.Trees.InputHashes(&entropy.JobSpec{Project: t})
			}
			if slices.Contains(blobs[i], hash) {
				return true
			}
		}
		return false
	}
	gone := entropy.Errorf(entropy.CodeNotFound, "the files of job %s were pruned, or lack this content", j.ID)
	for _, hash := range hashes {
		if !known(hash) {
			return nil, cmp.Or(private, error(gone))
		}
		r, size, err := s.cfg.Store.Open(hash)
		if entropy.ErrorCode(err) == entropy.CodeNotFound {
			return nil, gone
		} else if err != nil {
			return nil, err
		}
		r.Close()
		list = append(list, entropy.Artifact{Name: hash, SHA256: hash, Size: size})
	}
	return list, nil
}

// checkOwner admits a job's owner, admins, callers in this process, and the tenant of a shared job. It also admits an
// actor, which the API confines to its own descendants.
func (s *Service) checkOwner(ctx context.Context, j *entropy.Job) error {
	who := core.PrincipalFrom(ctx)
	if who.Role == "" || who.Role == core.RoleAdmin || who.Level == core.RoleAdmin || who.Role == core.RoleJob || rights.SharedWith(who, j) {
		return nil
	}
	submitted := j.CreatedAt
	if m := j.Spec.Array; m != nil && !who.Since.IsZero() { // an earlier user of this name may have submitted the array
		array, err := s.cfg.Jobs.Find(ctx, m.Of)
		if err != nil {
			return err
		}
		submitted = array.CreatedAt
	}
	if rights.Is(who, j.Principal, submitted) {
		return nil
	}
	return entropy.Errorf(entropy.CodeForbidden, "only the owner of job %s and admins may fetch its changes", j.ID).
		WithHint("its owner can open them to tenant %s with: entropy share %s", j.TenantName(), j.ID)
}
