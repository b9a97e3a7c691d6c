package actors

import (
	"context"
	"maps"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/admission"
	"github.com/entropy-fabric/entropy/actors/internal/claims"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// submitChildren implements Submit for a job that creates children. A call that exceeds a limit of the job tree
// is rejected as a whole.
func (s *System) submitChildren(ctx context.Context, by *admission.Request, subs []admission.Submission,
	create creator) (results []entropy.SubmitResult, err error) {
	names, err := s.claimChildren(ctx, by, subs)
	if err != nil {
		return nil, err
	}
	defer func() { s.forgetRefused(ctx, by, names, results, err) }()
	total := 0
	for i := range subs {
		total += jobsIn(&subs[i])
	}
	size, err := s.growTree(ctx, by, subs, total)
	if err != nil {
		return nil, err
	}
	known, err := s.knownChildren(ctx, by, subs, names)
	if err == nil {
		results, err = submitUnknown(ctx, by, subs, known, create)
	}
	created, sure := 0, entropy.ErrorCode(err) != entropy.CodeUnknown
	for i, r := range results {
		if sure = sure && entropy.ErrorCode(r.Err()) != entropy.CodeUnknown; r.Created {
			created += jobsIn(&subs[i])
		}
	}
	s.trees.settleSize(by.Actor().Root(), size, created, sure)
	return results, err
}

// submitUnknown submits the children that do not exist yet. For the others, known[i] holds the existing child's ID.
// That ID is returned even if the spec differs, because the parent may build a different spec in each attempt.
func submitUnknown(ctx context.Context, by *admission.Request, subs []admission.Submission, known []entropy.JobID,
	create creator) (_ []entropy.SubmitResult, err error) {
	var rest []admission.Submission
	for i := range subs {
		if known[i] == "" {
			rest = append(rest, subs[i])
		}
	}
	var made []entropy.SubmitResult
	if len(rest) > 0 {
		if made, err = create(ctx, by, rest); err != nil {
			return nil, err
		}
	}
	results := make([]entropy.SubmitResult, len(subs))
	for i, id := range known {
		if results[i].ID = id; id == "" {
			results[i], made = made[0], made[1:]
		}
	}
	return results, nil
}

// knownChildren returns, for each submission, the ID of the child that already exists for it, or "". Such a child has
// the same idempotency key, or was matched to the submission by claimChildren.
func (s *System) knownChildren(ctx context.Context, by *admission.Request, subs []admission.Submission, names []claims.Named) ([]entropy.JobID, error) {
	ids := make([]entropy.JobID, len(subs))
	for i := range subs {
		if subs[i].IdempotencyKey != "" || names[i].Known {
			ids[i], _, _ = s.submissionID(&subs[i].Submission, by.Scope()) // submit reports an invalid key
		}
	}
	states, err := s.cfg.Journal.States(ctx, ids)
	if err != nil {
		return nil, err
	}
	for i, id := range ids {
		_, exists := states[id]
		if id != "" && subs[i].Array != nil {
			array, err := s.jobs.Array(ctx, id)
			if err != nil {
				return nil, err
			}
			exists = array != nil
		}
		if !exists {
			ids[i] = ""
		}
	}
	return ids, nil
}

// jobsIn returns the number of jobs that a submission creates. Its array, if any, must be valid.
func jobsIn(sub *admission.Submission) int {
	if sub.Array == nil {
		return 1
	}
	return sub.Array.Len()
}

// treeSize counts the descendants of a root job, including those that submissions in progress may add.
type treeSize struct {
	jobs, calls int
	reserved    int  // the part of jobs that the calls in progress may add
	stale       bool // a call had an unknown outcome: count again when no call is in progress
}

// sizeClaim records how many jobs one Submit call has reserved in a treeSize.
type sizeClaim struct {
	size *treeSize
	jobs int
}

// maxSizes is the number of cached tree sizes at which the cache drops the trees that have no submission in progress.
const maxSizes = 10_000

// growTree reserves room for n jobs under the size limit of the parent's job tree. Call settleSize afterwards.
func (s *System) growTree(ctx context.Context, by *admission.Request, subs []admission.Submission, n int) (sizeClaim, error) {
	root := by.Actor().Root()
	count := func() (int64, error) {
		return s.cfg.Journal.CountJobs(ctx, entropy.JobFilter{Ancestor: root, Tenant: by.Actor().TenantName()})
	}
	claim, err := s.trees.claimSize(root, n, count)
	if entropy.ErrorCode(err) != entropy.CodeTooLarge {
		return claim, err
	}
	if j, err := s.jobs.Find(ctx, root); err == nil && (j.Spec.Named != nil || j.ActorRecord().Saved > 0) {
		s.trees.forgetFinished(root)
	}
	for i := range subs { // jobs that already exist do not count against the limit again
		if id, _, invalid := s.submissionID(&subs[i].Submission, by.Scope()); invalid == nil {
			if _, missing := s.jobs.Find(ctx, id); missing == nil {
				n -= jobsIn(&subs[i])
			}
		}
	}
	return s.trees.claimSize(root, n, count)
}

// forgetFinished stops counting the finished jobs of a tree. A root that saves its state may live, and start children, forever.
func (t *trees) forgetFinished(root entropy.JobID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if size := t.sizes[root]; size != nil {
		if size.jobs = size.reserved; t.below[root] != nil {
			size.jobs += len(t.below[root].descendants)
		}
	}
}

func (t *trees) claimSize(root entropy.JobID, n int, count func() (int64, error)) (sizeClaim, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sizes[root] == nil {
		t.mu.Unlock()
		stored, err := count()
		t.mu.Lock()
		if err != nil {
			return sizeClaim{}, err
		}
		if len(t.sizes) >= maxSizes {
			maps.DeleteFunc(t.sizes, func(_ entropy.JobID, size *treeSize) bool { return size.calls == 0 })
		}
		if t.sizes[root] == nil {
			t.sizes[root] = &treeSize{jobs: int(stored)}
		}
	}
	size := t.sizes[root]
	if n > 0 && size.jobs+n > jobs.MaxTree {
		return sizeClaim{}, entropy.Errorf(entropy.CodeTooLarge, "job %s has %d descendants and a limit of %d; cannot add %d more",
			root, size.jobs, jobs.MaxTree, n)
	}
	size.jobs, size.reserved, size.calls = size.jobs+n, size.reserved+n, size.calls+1
	return sizeClaim{size, n}, nil
}

// settleSize replaces the reservation that growTree made with the number of jobs that were actually created.
func (t *trees) settleSize(root entropy.JobID, claim sizeClaim, created int, sure bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	size := claim.size
	size.reserved -= claim.jobs
	size.jobs, size.calls, size.stale = size.jobs+created-claim.jobs, size.calls-1, size.stale || !sure
	if size.stale && size.calls == 0 {
		delete(t.sizes, root)
	}
}

// startChild submits a child that a named actor's turn has started.
func (s *System) startChild(ctx context.Context, parent *entropy.Job, child entropy.Submission) error {
	r, err := s.gate.BeginChildren(parent)
	if err != nil {
		return err
	}
	results, err := s.submit(ctx, r, []entropy.Submission{child})
	if err != nil {
		return err
	}
	return results[0].Err()
}
