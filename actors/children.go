package actors

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
)

// submitter is who makes a submission.
type submitter struct {
	principal string           // of the new jobs
	scope     string           // of idempotency keys
	lineage   *entropy.Lineage // of the new jobs; nil if no job submits them
	actor     *entropy.Job     // the parent, if it is an actor
}

// submitterOf finds out whether a call comes from a job. A job token must be live. Another
// caller's claim to be a job is ignored unless it is true, and the caller may cancel that job.
func (s *System) submitterOf(ctx context.Context) (submitter, error) {
	who, spawner := entropy.PrincipalFrom(ctx), entropy.SpawnerFrom(ctx)
	by := submitter{principal: who.String(), scope: who.String()}
	if spawner.JobID == "" {
		return by, nil
	}
	parent, err := s.cfg.Journal.Job(ctx, spawner.JobID)
	switch {
	case who.Role != entropy.RoleJob && entropy.ErrorCode(err) == entropy.CodeNotFound:
		return by, nil
	case err != nil:
		return by, err
	case who.Within() != "" && who.Within() != parent.TenantName():
		return by, nil
	case !parent.Spec.Actor:
		if parent.Holds(spawner.AssignmentID) {
			by.lineage = &entropy.Lineage{Parent: parent.ID}
		}
		return by, nil
	}
	if err := parent.CheckAttempt(spawner.AssignmentID); err != nil { // a job without its link would escape a cancel
		return by, err
	}
	if who.Role == entropy.RoleJob {
		by.principal = parent.Principal
	}
	// A later job may get the ID of a pruned one, but must not get its children.
	by.scope = fmt.Sprint("child ", parent.ID, " ", parent.Number, " ", parent.CreatedAt.UnixMilli())
	by.actor, by.lineage = parent, &entropy.Lineage{Parent: parent.ID, Ancestors: append(slices.Clone(parent.Ancestors()), parent.ID)}
	return by, nil
}

// submitChildren is Submit for an actor. The rules of the tree refuse the call as a whole.
func (s *System) submitChildren(ctx context.Context, by submitter, subs []entropy.Submission) ([]entropy.SubmitResult, error) {
	parent := by.actor
	switch {
	case parent.CancelRequested:
		return nil, entropy.Errorf(entropy.CodeConflict, "job %s is being canceled, and cannot submit more jobs", parent.ID)
	case len(by.lineage.Ancestors) > entropy.MaxDepth:
		return nil, entropy.Errorf(entropy.CodeTooLarge, "job %s is %d levels below its root, which is the limit; it cannot submit jobs", parent.ID, entropy.MaxDepth)
	}
	subs, total := slices.Clone(subs), 0
	for i := range subs {
		if err := inherit(parent, &subs[i]); err != nil {
			return nil, err
		}
		if subs[i].Spec.Console != nil && entropy.PrincipalFrom(ctx).Role == entropy.RoleJob {
			return nil, entropy.Errorf(entropy.CodeForbidden,
				"permission denied: the token of job %s cannot attach to a job, as entropy run does; submit the job and wait for it", parent.ID)
		}
		total += jobsIn(&subs[i])
	}
	size, err := s.growTree(ctx, by, subs, total)
	if err != nil {
		return nil, err
	}
	results, err := s.submitUnknown(ctx, by, subs)
	created, sure := 0, entropy.ErrorCode(err) != entropy.CodeUnknown
	for i, r := range results {
		if sure = sure && entropy.ErrorCode(r.Err()) != entropy.CodeUnknown; r.Created {
			created += jobsIn(&subs[i])
		}
	}
	s.trees.settleSize(parent.Root(), size, created, sure)
	return results, err
}

// submitUnknown submits the children whose keys are new. A known key names its child whatever
// the spec is now, because a spec may vary between attempts.
func (s *System) submitUnknown(ctx context.Context, by submitter, subs []entropy.Submission) ([]entropy.SubmitResult, error) {
	known, err := s.knownChildren(ctx, by, subs)
	if err != nil {
		return nil, err
	}
	var rest []entropy.Submission
	for i := range subs {
		if known[i] == "" {
			rest = append(rest, subs[i])
		}
	}
	var made []entropy.SubmitResult
	if len(rest) > 0 {
		rest[0].Atomic = entropy.Grouped(subs)
		if made, err = s.submit(ctx, by, rest); err != nil {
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

// knownChildren returns, for each submission, the existing child with its key, or "".
func (s *System) knownChildren(ctx context.Context, by submitter, subs []entropy.Submission) ([]entropy.JobID, error) {
	ids := make([]entropy.JobID, len(subs))
	for i := range subs {
		if subs[i].IdempotencyKey != "" {
			ids[i], _, _ = s.submissionID(&subs[i], by.scope) // submit reports an invalid key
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

// jobsIn returns how many jobs a submission makes. Its array, if any, is valid.
func jobsIn(sub *entropy.Submission) int {
	if sub.Array == nil {
		return 1
	}
	return sub.Array.Len()
}

// inherit gives a child its parent's tenant, and refuses one that would have more rights.
func inherit(parent *entropy.Job, sub *entropy.Submission) error {
	spec := &sub.Spec
	spec.Tenant = cmp.Or(spec.Tenant, parent.Spec.Tenant)
	if spec.Priority == 0 {
		spec.Priority = min(0, parent.Spec.Priority)
	}
	if tenantOf(spec) != parent.TenantName() {
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: the children of job %s belong to its tenant %s, not %.64s",
			parent.ID, parent.TenantName(), spec.Tenant)
	}
	if err := parent.CheckChildPriority(spec.Priority); err != nil {
		return err
	}
	own := slices.Collect(maps.Values(parent.Spec.Secrets))
	for _, name := range slices.Sorted(maps.Keys(spec.Secrets)) {
		if !slices.Contains(own, spec.Secrets[name]) {
			return entropy.Errorf(entropy.CodeForbidden, "permission denied: job %s does not have the secret %.200s, so its children cannot have it",
				parent.ID, spec.Secrets[name])
		}
	}
	if sub.Array == nil {
		return nil
	}
	if err := sub.Array.Validate(); err != nil || sub.Array.Len() <= entropy.MaxArray {
		return err
	}
	return entropy.Errorf(entropy.CodeTooLarge, "the array has %d members, but an actor can submit at most %d in one array", sub.Array.Len(), entropy.MaxArray)
}

// treeSize counts the descendants of a root, with those that calls in progress may add.
type treeSize struct {
	jobs, calls int
	stale       bool // a call had an unknown outcome: count again when no call is in progress
}

// sizeClaim is one call's part in a treeSize.
type sizeClaim struct {
	size *treeSize
	jobs int
}

// maxSizes bounds the trees whose size is remembered while nobody submits to them.
const maxSizes = 10_000

// growTree claims room in the parent's tree for n jobs. Call settleSize afterwards.
func (s *System) growTree(ctx context.Context, by submitter, subs []entropy.Submission, n int) (sizeClaim, error) {
	root := by.actor.Root()
	count := func() (int64, error) { return s.cfg.Journal.CountJobs(ctx, entropy.JobFilter{Ancestor: root}) }
	claim, err := s.trees.claimSize(root, n, count)
	if entropy.ErrorCode(err) != entropy.CodeTooLarge {
		return claim, err
	}
	for i := range subs { // a repeat needs no room
		if id, _, invalid := s.submissionID(&subs[i], by.scope); invalid == nil {
			if _, missing := s.jobs.Find(ctx, id); missing == nil {
				n -= jobsIn(&subs[i])
			}
		}
	}
	return s.trees.claimSize(root, n, count)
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
	if n > 0 && size.jobs+n > entropy.MaxTree {
		return sizeClaim{}, entropy.Errorf(entropy.CodeTooLarge, "job %s has %d descendants and a limit of %d; cannot add %d more",
			root, size.jobs, entropy.MaxTree, n)
	}
	size.jobs, size.calls = size.jobs+n, size.calls+1
	return sizeClaim{size, n}, nil
}

// settleSize replaces a claim by the number of jobs that were created.
func (t *trees) settleSize(root entropy.JobID, claim sizeClaim, created int, sure bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	size := claim.size
	size.jobs, size.calls, size.stale = size.jobs+created-claim.jobs, size.calls-1, size.stale || !sure
	if size.stale && size.calls == 0 {
		delete(t.sizes, root)
	}
}
