package actors

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/admission"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/actors/job"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/childkey"
)

// Submit implements entropy.Service.
func (s *System) Submit(ctx context.Context, subs []entropy.Submission) ([]entropy.SubmitResult, error) {
	r, err := s.gate.Begin(ctx, false)
	if err != nil {
		return nil, err
	}
	return s.submit(ctx, r, subs)
}

// CheckSubmit is a dry run of Submit: it creates nothing, and fails if any job would be refused.
// Inputs need not be uploaded.
func (s *System) CheckSubmit(ctx context.Context, subs []entropy.Submission) ([]entropy.SubmitResult, error) {
	r, err := s.gate.Begin(ctx, true)
	if err != nil {
		return nil, err
	}
	return s.submit(ctx, r, subs)
}

func (s *System) submit(ctx context.Context, r *admission.Request, subs []entropy.Submission) ([]entropy.SubmitResult, error) {
	if len(subs) > entropy.MaxBatch {
		return nil, entropy.Errorf(entropy.CodeTooLarge, "%d submissions in one call, at most %d are allowed", len(subs), entropy.MaxBatch)
	}
	if err := s.ops.Writable(); err != nil {
		return nil, err
	}
	for i := range subs {
		s.numbers.reserve(subs[i].ID)
	}
	admitted, err := r.Admit(ctx, subs)
	if err != nil {
		return nil, err
	}
	create := s.submitEach
	if jobs.Grouped(subs) || r.DryRun() || slices.ContainsFunc(subs, func(sub entropy.Submission) bool { return isSingleton(&sub.Spec) }) {
		create = s.submitGroup
	}
	if r.Actor() != nil {
		return s.submitChildren(ctx, r, admitted, create)
	}
	for i := range admitted {
		if sub := &admitted[i].Submission; childkey.UniqueUntilFailure(sub.IdempotencyKey) {
			if err := s.passFailures(ctx, sub, r.Scope()); err != nil {
				return nil, err
			}
		}
	}
	return create(ctx, r, admitted)
}

// creator is submitEach or submitGroup.
type creator func(context.Context, *admission.Request, []admission.Submission) ([]entropy.SubmitResult, error)

// submitEach accepts or rejects each job independently.
func (s *System) submitEach(ctx context.Context, r *admission.Request, subs []admission.Submission) ([]entropy.SubmitResult, error) {
	results := make([]entropy.SubmitResult, len(subs))
	questions, asked := make([]es.Question, len(subs)), make([]bool, len(subs))
	one := &jobs.Group{Jobs: make([]jobs.GroupJob, 1)}
	for i := range subs {
		cmd, id, done, err := s.submission(ctx, r, &subs[i], one)
		if err != nil {
			results[i].Error = entropy.AsError(err)
			continue
		}
		defer done()
		results[i].ID = id
		questions[i], asked[i] = s.jobs.Ask(ctx, string(id), cmd), true
	}
	for i := range subs {
		if !asked[i] {
			continue
		}
		out, err := jobdir.Await(ctx, questions[i])
		if err != nil {
			results[i].Error = entropy.AsError(err)
			continue
		}
		results[i].Created = !out.Decision.Repeat
	}
	return results, nil
}

// submission returns the command that creates one job, and its ID. Call done once the job's actor has answered the
// command, to release the quota reserved for the job. It overwrites one, a group of one job, which saves allocating it.
func (s *System) submission(ctx context.Context, r *admission.Request, sub *admission.Submission, one *jobs.Group) (
	_ *job.Command, _ entropy.JobID, done func(), _ error) {
	id, fresh, err := s.submissionID(&sub.Submission, r.Scope())
	switch err = cmp.Or(err, sub.Ticket.Err()); {
	case err != nil:
	case sub.Spec.Array != nil:
		err = entropy.Errorf(entropy.CodeInvalid, "spec.array is set by the control plane").
			WithHint("to submit an array, set the array field next to spec")
	case sub.ID != "" && !fresh:
		err = s.jobs.CheckUnused(ctx, id)
	}
	if err != nil {
		return nil, "", nil, err
	}
	j := &one.Jobs[0]
	*j = jobs.GroupJob{ID: id, Spec: cloneSpec(&sub.Spec), Hold: sub.Hold}
	if j.Hash, err = sub.Spec.SpecHash(); err != nil {
		return nil, "", nil, err
	}
	number, err := s.numbers.next(ctx, id)
	if err == nil {
		done, err = r.Reserve(ctx, one, admission.Tickets{id: sub.Ticket})
	}
	if err != nil {
		return nil, "", nil, err
	}
	cmd := sub.Ticket.Submit(j, number)
	cmd.Operation = sub.IdempotencyKey
	return &job.Command{Fresh: fresh, Cmd: cmd}, id, done, nil
}

// submissionID returns a submission's job ID, and whether that ID was just generated.
func (s *System) submissionID(sub *entropy.Submission, principal string) (id entropy.JobID, fresh bool, err error) {
	switch {
	case sub.ID != "" && sub.IdempotencyKey != "":
		return "", false, entropy.Errorf(entropy.CodeInvalid, "a submission cannot have both an id and an idempotency_key")
	case sub.ID != "":
		return sub.ID, madeJustNow(string(sub.ID), s.cfg.Now()), core.ValidateID("job id", string(sub.ID))
	case len(sub.IdempotencyKey) > 256:
		return "", false, entropy.Errorf(entropy.CodeInvalid, "idempotency_key has %d bytes, at most 256 are allowed", len(sub.IdempotencyKey))
	case sub.IdempotencyKey != "":
		return operation.DerivedID("submit", principal, sub.IdempotencyKey), false, nil
	}
	return entropy.JobID(entropy.NewID()), true, nil
}

func cloneNeeds(needs []entropy.Need) []entropy.Need {
	needs = slices.Clone(needs)
	for i, n := range needs {
		needs[i].Require, needs[i].Resources = maps.Clone(n.Require), maps.Clone(n.Resources)
	}
	return needs
}

// cloneSpec returns a deep copy of s for the job to retain.
func cloneSpec(s *entropy.JobSpec) entropy.JobSpec {
	c := *s
	c.Command, c.Artifacts, c.Inputs = slices.Clone(s.Command), slices.Clone(s.Artifacts), slices.Clone(s.Inputs)
	c.Env, c.Secrets, c.Labels, c.Require = maps.Clone(s.Env), maps.Clone(s.Secrets), maps.Clone(s.Labels), maps.Clone(s.Require)
	c.Payload, c.Retry.NonRetryable = slices.Clone(s.Payload), slices.Clone(s.Retry.NonRetryable)
	c.Resources, c.After, c.AnyOf = maps.Clone(s.Resources), slices.Clone(s.After), cloneNeeds(s.AnyOf)
	c.InputTrees = slices.Clone(s.InputTrees)
	if s.Project != nil {
		c.Project = new(*s.Project)
	}
	if s.Batch != nil {
		c.Batch = new(*s.Batch)
		c.Batch.Variables, c.Batch.Exclude = maps.Clone(s.Batch.Variables), slices.Clone(s.Batch.Exclude)
	}
	if s.Pool != nil {
		c.Pool = new(*s.Pool)
	}
	if s.Here != nil {
		c.Here = new(*s.Here)
		c.Here.Exclude = slices.Clone(s.Here.Exclude)
	}
	if s.Setup != nil {
		c.Setup = &entropy.Setup{Command: s.Setup.Command, Files: slices.Clone(s.Setup.Files), Path: s.Setup.Path}
	}
	if s.Nodes != nil {
		n := *s.Nodes
		n.Members, c.Nodes = cloneNeeds(n.Members), &n
	}
	if s.Checkpoint != nil {
		c.Checkpoint = new(*s.Checkpoint)
	}
	if s.NotBefore != nil {
		c.NotBefore = new(*s.NotBefore)
	}
	if s.NotAfter != nil {
		c.NotAfter = new(*s.NotAfter)
	}
	return c
}

// madeJustNow reports whether an ID is a UUIDv7 generated within the last second. Such a job is assumed to be new,
// which saves a lookup. If it is a duplicate after all, the append conflicts and its actor loads the job.
func madeJustNow(id string, now time.Time) bool {
	return now.Sub(childkey.Generated(id)).Abs() < time.Second
}

// Job implements entropy.Service.
func (s *System) Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	j, err := s.jobs.Find(ctx, id)
	if err != nil {
		return nil, err
	}
	err = s.jobs.Follow(ctx, j)
	s.noteStopped(j)
	return s.kinds.Current(s.withRoomWaits(s.withProgress(j))), err
}

// Jobs implements entropy.Service.
func (s *System) Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	if f.Number != 0 {
		return s.numbered(ctx, &f)
	}
	page, err := s.latestRuns(ctx, f.Listed())
	for i, j := range page.Jobs {
		page.Jobs[i] = s.withProgress(j)
	}
	return page, err
}

// Latest returns a page of a listing of the journal, in which each member of an array appears as its latest run.
func (s *System) Latest(ctx context.Context, f entropy.JobFilter, list jobdir.Lister) (entropy.JobPage, error) {
	return s.jobs.Latest(ctx, f, list)
}

// Retry implements entropy.Service.
func (s *System) Retry(ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
	old, err := s.jobs.Find(ctx, id)
	if err != nil {
		return nil, err
	}
	if removed(old) {
		return s.revive(ctx, old)
	}
	if err := s.checkNotReplacement(ctx, old); err != nil {
		return nil, err
	}
	switch {
	case old.State.Terminal():
	case old.Spec.Named != nil:
		return s.retryTurn(ctx, old, op)
	case old.Array != nil:
		return nil, notEnded(old)
	default: // reassign a lost job without waiting any longer for its worker
		return s.operate(ctx, &jobOperation{id, op, "retry", jobs.Reassign{Operation: op.ID}})
	}
	if _, done, err := s.ops.Lookup(ctx, op, "retry", core.Entity(entropy.KindJob, string(id))); err != nil || done {
		return old, err // done means that this operation already reassigned the job while it was lost
	}
	return s.clone(ctx, old, op, false)
}

// Events implements entropy.Service.
func (s *System) Events(ctx context.Context, f entropy.EventFilter) (page entropy.EventPage, err error) {
	limited, cancel := context.WithTimeout(ctx, f.Wait)
	defer cancel()
	_, err = s.bell.Wait(limited, func() (_ bool, err error) {
		page, err = s.cfg.Journal.Events(ctx, f)
		f.After, f.Latest = page.Next, false
		return len(page.Events) > 0 || f.Wait <= 0, err
	}, bell.AnyEvent)
	return page, err
}
