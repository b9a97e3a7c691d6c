package disk

import (
	"cmp"
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// The changes that jobs make to their projects must never get other work refused, so they do not count toward a
// tenant's quota. They have a separate allowance of the same size.

func needsNothing(*usage) int64 { return 0 }

// CheckChanges returns CodeTooLarge if size bytes of a job's changes exceed its tenant's allowance.
func (s Manager) CheckChanges(ctx context.Context, id entropy.JobID, size int64) error {
	return s.chargeOwner(ctx, id, write{needs: needsNothing, then: func(a *account) error {
		l := s.limits(a.count.Tenant)
		if allowed := cmp.Or(l.disk, l.storage); size > allowed-a.count.changes {
			return entropy.Errorf(entropy.CodeTooLarge, "tenant %s may store %s of changes", l.tenant, human.Size(allowed))
		}
		return nil
	}})
}

// CountChanges adds a job's stored changes to its tenant's total.
func (s Manager) CountChanges(ctx context.Context, id entropy.JobID, size int64) error {
	return s.chargeOwner(ctx, id, write{needs: needsNothing, then: func(a *account) error { a.count.changes += size; return nil }})
}

// deliveries counts a job's stored changes, and notes the assignments that are still uploading.
func (m *measurement) deliveries(j *entropy.Job) {
	for _, d := range j.Deliveries() {
		if d.Pending {
			m.live[d.AssignmentID] = true
		}
		switch {
		case d.Changes == nil || !m.s.cfg.Now().Before(d.ExpiresAt) || m.s.storedSize(d.Changes.SHA256, 1) == 0:
		case j.Spec.Here == nil:
			m.changes += d.Changes.Size
		default: // the tree also keeps what the job inherited, even after the earlier jobs' files are deleted
			for _, hash := range m.s.cfg.InputHashes(&entropy.JobSpec{Project: d.Changes}) {
				if !m.passedOn[hash] {
					m.passedOn[hash] = true
					m.changes += m.s.storedSize(hash, 0)
				}
			}
		}
	}
}
