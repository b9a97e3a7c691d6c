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
	"github.com/entropy-fabric/entropy/internal/format/childkey"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// childRequests returns what each submission of an actor asks for. One without a key or an ID gets an ID.
func (s *System) childRequests(by *admission.Request, subs []admission.Submission) ([]claims.Request, error) {
	h := claims.Hasher{Store: s.cfg.Store, Local: map[entropy.JobID]bool{}}
	for i := range subs {
		h.Local[subs[i].ID] = childkey.Derived(string(subs[i].ID))
	}
	requests, works, shared := make([]claims.Request, len(subs)), map[string]string{}, map[string]bool{}
	var file []any // the work of a job file: its jobs read each other's results, so they are new or known together
	for i := range subs {
		sub, r := &subs[i], &requests[i]
		if sub.ID == "" && sub.IdempotencyKey == "" {
			sub.ID = entropy.JobID(entropy.NewID())
		}
		if r.Name, r.Exact = claims.ID+string(sub.ID), !h.Local[sub.ID]; sub.ID == "" {
			r.Name, r.Exact = claims.Key+sub.IdempotencyKey, !childkey.Counted(sub.IdempotencyKey, string(by.Actor().ID))
		}
		_, _, err := s.submissionID(&sub.Submission, by.Scope())
		if err == nil {
			r.Work, err = h.Work(&sub.Submission)
		}
		if err != nil {
			return nil, cmp.Or(sub.Ticket.Err(), err)
		}
		shared[r.Name] = shared[r.Name] || works[r.Name] != "" && works[r.Name] != r.Work
		works[r.Name], sub.Spec.Labels, file = r.Work, admission.WithLabel(sub.Spec.Labels, childkey.Label, ""), append(file, r.Work)
	}
	whole, err := claims.Hash(file...)
	for i := range subs {
		if sub, r := &subs[i], &requests[i]; h.Local[sub.ID] {
			r.Work += whole
		} else if sub.ID == "" && shared[r.Name] { // one key for a batch: each item needs its own child
			sub.IdempotencyKey = string(operation.DerivedID("item", sub.IdempotencyKey, r.Work))
			r.Name = claims.Key + sub.IdempotencyKey
		}
	}
	return requests, err
}

// claimChildren gives submissions the keys and IDs of the children that earlier attempts made for them.
func (s *System) claimChildren(ctx context.Context, by *admission.Request, subs []admission.Submission) ([]claims.Named, error) {
	if by.DryRun() {
		return make([]claims.Named, len(subs)), nil
	}
	requests, err := s.childRequests(by, subs)
	if err == nil && by.Actor().ActorRecord().Saved == 0 && by.Actor().Attempt > 1 {
		err = s.markTaken(ctx, by, subs, requests)
	}
	if err != nil {
		return nil, err
	}
	v, err := s.jobs.Ask(ctx, string(by.Actor().ID), &claims.Claim{Assignment: entropy.SpawnerFrom(ctx).AssignmentID, Requests: requests}).Await(ctx)
	if err != nil {
		return nil, err
	}
	names, renamed := v.([]claims.Named), map[entropy.JobID]entropy.JobID{}
	for i, n := range names {
		id, isID := strings.CutPrefix(n.Name, claims.ID)
		switch sub := &subs[i]; {
		case n.Name == requests[i].Name:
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
	return names, nil
}

// markTaken notes which requests name an existing child.
func (s *System) markTaken(ctx context.Context, by *admission.Request, subs []admission.Submission, requests []claims.Request) error {
	ids, err := s.knownChildren(ctx, by, subs, slices.Repeat([]claims.Named{{Known: true}}, len(subs)))
	for i, id := range ids {
		requests[i].Taken = id != ""
	}
	return err
}

// forgetRefused drops the new claims whose children were refused. Otherwise a later attempt would
// take such a claim for the child that a second try has created.
func (s *System) forgetRefused(ctx context.Context, by *admission.Request, names []claims.Named, results []entropy.SubmitResult, err error) {
	m := &claims.Claim{Assignment: entropy.SpawnerFrom(ctx).AssignmentID}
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
