package actors

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/admission"
	"github.com/entropy-fabric/entropy/actors/internal/claims"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/actors/internal/turns"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/childkey"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// childRequests describes each submission of an actor job as a [claims.Request], so that it can be matched with a child
// that an earlier attempt created. It assigns an ID to any submission that has neither an idempotency key nor an ID.
func (s *System) childRequests(ctx context.Context, by *admission.Request, subs []admission.Submission) ([]claims.Request, error) {
	h := claims.Hasher{Store: s.cfg.Store, Local: map[entropy.JobID]bool{}}
	for i := range subs {
		h.Local[subs[i].ID] = childkey.Derived(string(subs[i].ID))
	}
	requests, works, shared := make([]claims.Request, len(subs)), map[string]string{}, map[string]bool{}
	// Jobs submitted from one job file read each other's results. They are hashed together, so that a later attempt
	// reuses either all of them or none.
	var file []any
	for i := range subs {
		sub, r := &subs[i], &requests[i]
		if sub.ID == "" && sub.IdempotencyKey == "" {
			sub.ID = entropy.JobID(entropy.NewID())
		}
		if r.Name, r.Exact = claims.ID+string(sub.ID), !h.Local[sub.ID]; sub.ID == "" {
			r.Name, r.Exact = claims.Key+sub.IdempotencyKey, !childkey.Counted(sub.IdempotencyKey, string(by.Actor().ID))
		}
		var err error
		if r.ID, _, err = s.submissionID(&sub.Submission, by.Scope()); err == nil {
			r.Work, err = h.Work(&sub.Submission)
		}
		if err != nil {
			return nil, cmp.Or(sub.Ticket.Err(), err)
		}
		r.SeparatePools(&sub.Spec)
		shared[r.Name] = shared[r.Name] || sub.Spec.Labels[childkey.ItemLabel] != "" || works[r.Name] != "" && works[r.Name] != r.Work
		sub.Spec.Labels = admission.WithLabel(sub.Spec.Labels, childkey.ItemLabel, "")
		works[r.Name], sub.Spec.Labels, file = r.Work, admission.WithLabel(sub.Spec.Labels, childkey.Label, ""), append(file, r.Work)
	}
	whole, err := claims.Hash(file...)
	for i := 0; i < len(subs) && err == nil; i++ {
		switch sub, r := &subs[i], &requests[i]; {
		case h.Local[sub.ID]:
			r.Work += whole
		case childkey.Unique(sub.IdempotencyKey):
			r.Work = claims.Unique + r.Work
		case sub.ID == "" && shared[r.Name]:
			err = s.nameItem(ctx, &h, sub, r)
		}
	}
	return requests, err
}

// nameItem handles a submission that shares its idempotency key with the other items of a batch. It gives the
// submission its own key, derived from what the job runs and reads. The shared key stays if a child already exists
// under it that runs and reads the same.
func (s *System) nameItem(ctx context.Context, h *claims.Hasher, sub *admission.Submission, r *claims.Request) error {
	if j, err := s.jobs.Find(ctx, r.ID); err == nil {
		if work, err := h.Work(&entropy.Submission{Spec: j.Spec}); err != nil || work == r.Work {
			return err
		}
	} else if entropy.ErrorCode(err) != entropy.CodeNotFound {
		return err
	}
	sub.IdempotencyKey = string(operation.DerivedID("item", sub.IdempotencyKey, r.Work))
	r.Name, r.ID = claims.Key+sub.IdempotencyKey, ""
	return nil
}

// claimChildren matches an actor job's submissions with the children that its earlier attempts created. A matching
// submission gets that child's idempotency key or ID, so that the child is reused instead of created again.
func (s *System) claimChildren(ctx context.Context, by *admission.Request, subs []admission.Submission) ([]claims.Named, error) {
	if by.Actor().RunnerOf() != "" {
		return nil, turns.ErrOnlyTurns
	}
	if by.Actor().Spec.Named != nil || by.DryRun() { // an outbox starts each child once
		return make([]claims.Named, len(subs)), nil
	}
	requests, err := s.childRequests(ctx, by, subs)
	claim := &claims.Claim{Requests: requests}
	if err == nil && claims.First(by.Actor()) {
		claim.Existing, err = s.existingChildren(ctx, by.Actor())
	}
	if err != nil {
		return nil, err
	}
	names, err := claim.Send(ctx, s.jobs.Shards)
	renameChildren(subs, requests, names)
	return names, err
}

// renameChildren applies the result of claimChildren: each submission gets the idempotency key or ID that names holds
// for it. Dependencies between the submissions are updated to the new IDs.
func renameChildren(subs []admission.Submission, requests []claims.Request, names []claims.Named) {
	renamed := map[entropy.JobID]entropy.JobID{}
	for i, n := range names {
		id, isID := strings.CutPrefix(n.Name, claims.ID)
		old, adopted := strings.CutPrefix(n.Name, claims.Adopted)
		switch sub := &subs[i]; {
		case n.Name == requests[i].Name, old == string(requests[i].ID):
		case adopted && sub.ID == "":
			sub.ID, sub.IdempotencyKey = entropy.JobID(old), ""
		case adopted:
			renamed[sub.ID] = entropy.JobID(old)
		case !isID:
			sub.IdempotencyKey = strings.TrimPrefix(n.Name, claims.Key)
		case childkey.Derived(id):
			renamed[sub.ID] = entropy.JobID(id)
		default:
			renamed[sub.ID] = operation.DerivedID("child", id)
		}
	}
	for i := 0; i < len(subs) && len(renamed) > 0; i++ {
		sub := &subs[i]
		sub.ID, sub.Spec.After = cmp.Or(renamed[sub.ID], sub.ID), slices.Clone(sub.Spec.After)
		for k, d := range sub.Spec.After {
			sub.Spec.After[k].Job = cmp.Or(renamed[d.Job], d.Job)
		}
	}
}

// existingChildren builds a claim for each existing child of an actor job, oldest first. A claim is the record by which
// a later attempt finds and reuses a child. Earlier releases of Entropy created children without one.
func (s *System) existingChildren(ctx context.Context, actor *entropy.Job) (list []jobs.ChildClaim, _ error) {
	h, arrays := claims.Hasher{Store: s.cfg.Store}, map[entropy.JobID]bool{}
	for j, err := range pages.Jobs(ctx, s.cfg.Journal.Jobs, entropy.JobFilter{Parent: actor.ID}) {
		switch {
		case err != nil:
			return nil, err
		case !j.DescendsFrom(actor):
		case j.Spec.Array == nil:
			events, err := s.treeJournal.JobEvents(ctx, j.ID, 1, 1)
			if err != nil {
				return nil, err
			}
			j = j.Clone()
			j.Spec.Env, _ = s.cfg.Variables.Open(j.Spec.Env) // without them, the child matches only by its key
			for i := range events {
				list = append(list, jobs.ChildClaim{Name: claims.Adopted + string(j.ID), Work: h.StoredWork(j, events[i].IdempotencyKey)})
			}
		case !arrays[j.Spec.Array.Of]: // an array's submission is not stored, so it can only be matched by key
			list, arrays[j.Spec.Array.Of] = append(list, jobs.ChildClaim{Name: claims.Adopted + string(j.Spec.Array.Of)}), true
		}
	}
	slices.Reverse(list)
	return list, nil
}

// forgetRefused undoes claimChildren for the submissions that were rejected, by dropping their new claims. Otherwise,
// if the actor job submits such a child again, a later attempt could match the rejected submission's claim instead of
// the child that was created.
func (s *System) forgetRefused(ctx context.Context, by *admission.Request, names []claims.Named, results []entropy.SubmitResult, err error) {
	m := &claims.Claim{Assignment: jobs.SpawnerFrom(ctx).AssignmentID}
	for i, n := range names {
		why := err
		if err == nil {
			why = results[i].Err()
		}
		if why != nil && !retry.Unknown(why) && ctx.Err() == nil && !n.Known && n.Name != "" {
			m.Refused = append(m.Refused, n.Name)
		}
	}
	if len(m.Refused) > 0 {
		s.jobs.Tell(string(by.Actor().ID), m)
	}
}
