package actors

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/actors/internal/content"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/actors/job"
)

// Submit implements entropy.Service.
func (s *System) Submit(ctx context.Context, subs []entropy.Submission) ([]entropy.SubmitResult, error) {
	if len(subs) > entropy.MaxBatch {
		return nil, entropy.Errorf(entropy.CodeTooLarge, "%d submissions in one call, at most %d are allowed", len(subs), entropy.MaxBatch)
	}
	if err := s.ops.Writable(); err != nil {
		return nil, err
	}
	for i := range subs {
		s.numbers.reserve(subs[i].ID)
	}
	by, err := s.submitterOf(ctx)
	if err != nil {
		return nil, err
	}
	if by.actor != nil {
		return s.submitChildren(ctx, by, subs)
	}
	return s.submit(ctx, by, subs)
}

func (s *System) submit(ctx context.Context, by submitter, subs []entropy.Submission) ([]entropy.SubmitResult, error) {
	if entropy.Grouped(subs) {
		return s.submitGroup(ctx, by, subs)
	}
	results := make([]entropy.SubmitResult, len(subs))
	var admitted []func()
	defer func() {
		for _, done := range admitted {
			done()
		}
	}()
	questions := make([]es.Question, len(subs))
	asked, inputs := make([]bool, len(subs)), s.content.NewChecker()
	for i := range subs {
		cmd, id, err := s.submission(ctx, &subs[i], by, inputs)
		if err == nil {
			var done func()
			if done, err = s.admit(ctx, 1, func(int) (entropy.JobID, *entropy.JobSpec) { return id, &subs[i].Spec }); err == nil {
				admitted = append(admitted, done)
			}
		}
		if err != nil {
			results[i].Error = entropy.AsError(err)
			continue
		}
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

// submission checks one submission and returns the command and the job's ID.
func (s *System) submission(ctx context.Context, sub *entropy.Submission, by submitter, inputs *content.Checker) (*job.Command, entropy.JobID, error) {
	id, fresh, err := s.submissionID(sub, by.scope)
	if err != nil {
		return nil, "", err
	}
	if err := sub.Spec.Validate(); err != nil {
		return nil, "", err
	}
	if err := s.admissible(ctx, &sub.Spec); err != nil {
		return nil, "", err
	}
	if sub.Spec.Array != nil {
		return nil, "", entropy.Errorf(entropy.CodeInvalid, "spec.array is set by the control plane").
			WithHint("to submit an array, set the array field next to spec")
	}
	if sub.ID != "" && !fresh {
		if err := s.jobs.CheckUnused(ctx, id); err != nil {
			return nil, "", err
		}
	}
	if err := inputs.Check(ctx, &sub.Spec); err != nil {
		return nil, "", err
	}
	hash, err := sub.Spec.SpecHash()
	if err != nil {
		return nil, "", err
	}
	number, err := s.numbers.next(ctx, id)
	if err != nil {
		return nil, "", err
	}
	return &job.Command{Fresh: fresh, Cmd: entropy.Submit{Spec: cloneSpec(&sub.Spec), SpecHash: hash, Principal: by.principal,
		Lineage: by.lineage, Operation: sub.IdempotencyKey, Hold: sub.Hold, Number: number}}, id, nil
}

// submissionID returns the ID of what is submitted, and whether it was made just now.
func (s *System) submissionID(sub *entropy.Submission, principal string) (id entropy.JobID, fresh bool, err error) {
	switch {
	case sub.ID != "" && sub.IdempotencyKey != "":
		return "", false, entropy.Errorf(entropy.CodeInvalid, "a submission cannot have both an id and an idempotency_key")
	case sub.ID != "":
		return sub.ID, madeJustNow(string(sub.ID), s.cfg.Now()), entropy.ValidateID("job id", string(sub.ID))
	case len(sub.IdempotencyKey) > 256:
		return "", false, entropy.Errorf(entropy.CodeInvalid, "idempotency_key has %d bytes, at most 256 are allowed", len(sub.IdempotencyKey))
	case sub.IdempotencyKey != "":
		return operation.DerivedID("submit", principal, sub.IdempotencyKey), false, nil
	}
	return entropy.JobID(entropy.NewID()), true, nil
}

// graceFits refuses a job that its worker must end before its lease can end, and
// that wants more time to end than a third of the lease: after a cut of a moment
// it would be ended for nothing.
func (s *System) graceFits(spec *entropy.JobSpec) error {
	if most := s.cfg.LeaseTTL / 3; spec.Disconnect.Worker == entropy.DisconnectStop && spec.Grace.D() > most {
		return entropy.Errorf(entropy.CodeInvalid, "grace is %s, but with disconnect.worker stop it must be at most a third of the lease TTL (%s)",
			spec.Grace, most).
			WithHint("shorten the grace period, or raise the control plane's --lease-ttl")
	}
	return nil
}

func cloneNeeds(needs []entropy.Need) []entropy.Need {
	needs = slices.Clone(needs)
	for i, n := range needs {
		needs[i].Require, needs[i].Resources = maps.Clone(n.Require), maps.Clone(n.Resources)
	}
	return needs
}

// cloneSpec returns a copy that shares nothing with the caller's: the job keeps it.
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
	if s.Setup != nil {
		c.Setup = &entropy.Setup{Command: s.Setup.Command, Files: slices.Clone(s.Setup.Files)}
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

// madeJustNow reports whether an ID is a UUIDv7 of the last second. Such a job is
// taken for new without looking: a repeat that comes so soon is found out by the
// journal, which then makes its actor look.
func madeJustNow(id string, now time.Time) bool {
	if len(id) != 36 || id[14] != '7' {
		return false
	}
	ms, err := strconv.ParseInt(id[:8]+id[9:13], 16, 64)
	age := now.UnixMilli() - ms
	return err == nil && -1000 < age && age < 1000
}

// Job implements entropy.Service.
func (s *System) Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	j, err := s.jobs.Find(ctx, id)
	if err != nil {
		return nil, err
	}
	return s.withProgress(j), s.jobs.AddRetries(ctx, j)
}

// Jobs implements entropy.Service.
func (s *System) Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	if f.Number != 0 {
		return s.numbered(ctx, &f)
	}
	page, err := s.cfg.Journal.Jobs(ctx, f)
	for i, j := range page.Jobs {
		page.Jobs[i] = s.withProgress(j)
	}
	return page, err
}

// Retry implements entropy.Service.
func (s *System) Retry(ctx context.Context, id entropy.JobID, op entropy.Operation) (*entropy.Job, error) {
	old, err := s.jobs.Find(ctx, id)
	if err != nil {
		return nil, err
	}
	switch {
	case old.State.Terminal():
	case old.Array != nil:
		return nil, notEnded(old)
	default: // a lost one need not wait longer for its worker
		return s.operate(ctx, &jobOperation{id, op, "retry", entropy.Reassign{Operation: op.ID}})
	}
	if _, done, err := s.ops.Lookup(ctx, op, "retry", entropy.Entity(entropy.KindJob, string(id))); err != nil || done {
		return old, err // done: while it was lost
	}
	if old.Array != nil {
		return s.clone(ctx, old, op, false)
	}
	pruned, err := s.prunedDependencies(ctx, old)
	if err != nil {
		return nil, err
	}
	sub := entropy.Submission{Spec: retried(old)}
	sub.Spec.After = omitDependencies(entropy.SubmittedDependencies(old.Spec.After), pruned)
	if op.ID != "" {
		sub.ID = operation.DerivedID("retry", entropy.PrincipalFrom(ctx).String(), op.ID)
	}
	result, err := s.submitOne(ctx, sub)
	if err != nil {
		return nil, err
	}
	return s.cfg.Journal.Job(ctx, result.ID)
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

// checkScheduled refuses a schedule whose every job would be refused: for a missing input, for a grace period that
// is too long for a lease, or for a dependency that does not exist or can no longer succeed.
func (s *System) checkScheduled(ctx context.Context, spec *entropy.JobSpec) error {
	if err := s.content.NewChecker().Check(ctx, spec); err != nil {
		return err
	}
	if err := s.admissible(ctx, spec); err != nil {
		return err
	}
	if err := s.specWithinLimits(ctx, spec, false); err != nil {
		return err
	}
	for _, d := range spec.After {
		up, err := s.jobs.Find(ctx, d.Job)
		if err != nil {
			return err
		}
		if d.NeedsSuccess() && up.State.Terminal() && up.State != entropy.Succeeded {
			return entropy.Errorf(entropy.CodeInvalid, "the scheduled jobs depend on the success of job %s, which has %s", d.Job, up.State)
		}
	}
	return nil
}

// submitScheduled submits the job of a schedule's firing.
func (s *System) submitScheduled(ctx context.Context, sub entropy.Submission) (entropy.SubmitResult, error) {
	return s.submitOne(context.WithValue(ctx, firingKey{}, true), sub)
}

func (s *System) submitOne(ctx context.Context, sub entropy.Submission) (entropy.SubmitResult, error) {
	results, err := s.Submit(ctx, []entropy.Submission{sub})
	if err != nil {
		return entropy.SubmitResult{}, err
	}
	if results[0].Error != nil {
		return entropy.SubmitResult{}, results[0].Error
	}
	return results[0], nil
}

// firingKey marks the context in which a schedule submits its job.
type firingKey struct{}

// admissible returns why the control plane cannot honor a spec.
func (s *System) admissible(ctx context.Context, spec *entropy.JobSpec) error {
	if err := s.graceFits(spec); err != nil || spec.Notify == "" {
		return err
	}
	if ctx.Value(firingKey{}) != nil {
		return nil // a schedule keeps running when its target is removed; the notification then fails
	}
	if s.cfg.CheckNotify == nil {
		return entropy.Errorf(entropy.CodeInvalid, "this control plane sends no notifications")
	}
	return s.cfg.CheckNotify(ctx, spec)
}
