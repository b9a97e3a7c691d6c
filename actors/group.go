package actors

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/admission"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// submitGroup accepts or rejects submissions atomically, by writing all new jobs in one append. It bypasses the
// job actors, because a new job has none. A concurrent creation of the same job causes a journal conflict, and
// the append is then planned again.
func (s *System) submitGroup(ctx context.Context, r *admission.Request, subs []admission.Submission) ([]entropy.SubmitResult, error) {
	own := make([]entropy.Submission, len(subs))
	keys := make([]string, len(subs))
	tickets, standIns := make(admission.Tickets, len(subs)), make(map[entropy.JobID][]entropy.Dependency)
	for i := range subs {
		id, _, err := s.submissionID(&subs[i].Submission, r.Scope())
		if err != nil {
			return nil, err
		}
		own[i], keys[i], tickets[id] = subs[i].Submission, subs[i].IdempotencyKey, subs[i].Ticket
		own[i].ID, own[i].Spec = id, cloneSpec(&subs[i].Spec)
		if err := s.jobs.FollowDependencies(ctx, &own[i], standIns); err != nil {
			return nil, err
		}
	}
	g, err := jobs.NewGroup(own, r.Owner(), s.cfg.Now()) // its error identifies the invalid submission
	for i := range subs {
		err = cmp.Or(err, subs[i].Ticket.Err())
	}
	if err != nil {
		return nil, err
	}
	created, err := s.acceptGroup(ctx, r, g, tickets, keys)
	if err != nil {
		return nil, err
	}
	results := make([]entropy.SubmitResult, len(subs))
	for i := range results {
		results[i] = entropy.SubmitResult{ID: own[i].ID, Created: created[own[i].ID]}
	}
	return results, nil
}

// acceptGroup creates the jobs and arrays of a group that do not exist yet, and returns their IDs. keys holds
// the idempotency keys, indexed by GroupJob.From.
func (s *System) acceptGroup(ctx context.Context, r *admission.Request, g *jobs.Group, tickets admission.Tickets, keys []string) (
	created map[entropy.JobID]bool, err error,
) {
	done, err := r.Reserve(ctx, g, tickets)
	if err != nil {
		return nil, err
	}
	defer done()
	if r.DryRun() {
		return nil, s.newAcceptance(g, keys, tickets).check(ctx)
	}
	if hasSingleton(g) {
		s.singletons.Lock()
		defer s.singletons.Unlock()
		if err := s.chainSingletons(ctx, g, r.Owner()); err != nil {
			return nil, err
		}
		ctx = context.WithoutCancel(ctx) // keep the lock until the outcome is known
	}
	if err := s.checkpoints.StoreInherited(g); err != nil { // first without the lock, because a standby may take long to get them
		return nil, err
	}
	if inherits(g) || slices.ContainsFunc(g.Jobs, func(j jobs.GroupJob) bool { return len(j.Spec.After) > 0 }) {
		s.removal.RLock() // dependencies and inherited checkpoints must still exist at the commit
		defer s.removal.RUnlock()
	}
	if err := s.checkpoints.StoreInherited(g); err != nil {
		return nil, err
	}
	for tries := 0; ; tries++ {
		a := s.newAcceptance(g, keys, tickets)
		if err := a.plan(ctx); err != nil {
			return nil, err
		}
		if len(a.changes) == 0 {
			return a.created, nil
		}
		_, err := s.cfg.Journal.Append(ctx, a.changes...)
		if err == nil {
			return a.created, nil
		}
		// Each conflict means that at least one more job or array of the group exists, which bounds the retries.
		if entropy.ErrorCode(err) != entropy.CodeConflict || tries > len(g.Jobs)+len(g.Arrays) {
			return nil, err
		}
	}
}

// acceptance is one attempt at accepting a group.
type acceptance struct {
	s       *System
	group   *jobs.Group
	keys    []string
	tickets admission.Tickets

	known   map[entropy.JobID]bool // jobs and arrays of the group that already exist with the same spec
	at      map[entropy.JobID]jobs.Standing
	created map[entropy.JobID]bool
	changes []core.Change
}

func (s *System) newAcceptance(g *jobs.Group, keys []string, tickets admission.Tickets) *acceptance {
	return &acceptance{s: s, group: g, keys: keys, tickets: tickets, known: make(map[entropy.JobID]bool), created: make(map[entropy.JobID]bool)}
}

// check determines which jobs and arrays already exist, and rejects conflicts and missing dependencies.
func (a *acceptance) check(ctx context.Context) error {
	if err := a.checkArrays(ctx); err != nil {
		return err
	}
	if err := a.checkJobs(ctx); err != nil {
		return err
	}
	return a.checkUpstream(ctx)
}

// plan builds the journal changes that create the new jobs and arrays.
func (a *acceptance) plan(ctx context.Context) error {
	if err := a.check(ctx); err != nil {
		return err
	}
	for _, arr := range a.group.Arrays {
		if a.known[arr.ID] {
			continue
		}
		var err error
		if arr.Number, err = a.s.numbers.next(ctx, arr.ID); err != nil {
			return err
		}
		a.tickets[arr.ID].Own(arr)
		ch, err := arr.Change()
		if err != nil {
			return err
		}
		a.changes = append(a.changes, ch)
		a.created[arr.ID] = true
		if err := a.numberMembers(arr); err != nil {
			return err
		}
	}
	return a.addJobs(ctx)
}

// numberMembers gives the members of a batch array its number, for SLURM_ARRAY_JOB_ID.
func (a *acceptance) numberMembers(arr *jobs.Array) (err error) {
	if arr.Spec.Batch == nil {
		return nil
	}
	for i := 0; i < len(a.group.Jobs) && err == nil; i++ {
		if j := &a.group.Jobs[i]; j.Spec.Array != nil && j.Spec.Array.Of == arr.ID {
			j.Spec.Array.Number = arr.Number
			j.Hash, err = j.Spec.SpecHash()
		}
	}
	return err
}

// checkArrays determines which arrays already exist.
func (a *acceptance) checkArrays(ctx context.Context) error {
	for _, arr := range a.group.Arrays {
		old, err := a.s.jobs.Array(ctx, arr.ID)
		switch {
		case err != nil:
			return err
		case old == nil:
		case old.SpecHash != arr.SpecHash:
			return entropy.Errorf(entropy.CodeConflict, "array %s already exists with different content", arr.ID).
				WithHint("choose another ID, or submit exactly the same array again")
		default:
			a.known[arr.ID] = true
		}
	}
	return nil
}

// checkJobs determines which jobs already exist, and checks that no new job takes an ID that is in use.
func (a *acceptance) checkJobs(ctx context.Context) error {
	g := a.group
	ids := make([]entropy.JobID, 0, len(g.Jobs)+len(g.Arrays))
	for _, arr := range g.Arrays {
		ids = append(ids, arr.ID)
	}
	for i := range g.Jobs {
		ids = append(ids, g.Jobs[i].ID)
	}
	states, err := a.s.cfg.Journal.States(ctx, ids)
	if err != nil {
		return err
	}
	for _, arr := range g.Arrays {
		if _, taken := states[arr.ID]; taken {
			return entropy.Errorf(entropy.CodeConflict, "the ID %s is already used by a job", arr.ID).WithHint("choose another ID")
		}
	}
	for i := range g.Jobs {
		if err := a.checkJob(ctx, &g.Jobs[i], states); err != nil {
			return err
		}
	}
	return nil
}

func (a *acceptance) checkJob(ctx context.Context, j *jobs.GroupJob, states map[entropy.JobID]entropy.State) error {
	_, exists := states[j.ID]
	if m := j.Spec.Array; m != nil && a.known[m.Of] {
		a.known[j.ID] = true
		return nil
	} else if m != nil && exists {
		return entropy.Errorf(entropy.CodeConflict, "array %s needs the member ID %s, which is already in use", m.Of, j.ID).
			WithHint("choose another ID for the array")
	}
	if !exists {
		if j.Spec.Array != nil || madeJustNow(string(j.ID), a.s.cfg.Now()) {
			return nil
		}
		return a.s.jobs.CheckUnused(ctx, j.ID)
	}
	old, err := a.s.cfg.Journal.Job(ctx, j.ID)
	if err != nil {
		return err
	}
	if old.SpecHash != j.Hash {
		return entropy.Errorf(entropy.CodeConflict, "job %s already exists with a different spec", j.ID).
			WithHint("choose another ID, or submit exactly the same job again")
	}
	a.known[j.ID] = true
	return nil
}

// checkUpstream reads the states of the new jobs' dependencies.
func (a *acceptance) checkUpstream(ctx context.Context) error {
	up := a.group.Upstream()
	for i := range a.group.Jobs {
		if id := a.group.Jobs[i].ID; a.known[id] {
			up = append(up, id)
		}
	}
	for _, arr := range a.group.Arrays {
		if a.known[arr.ID] {
			up = append(up, arr.ID)
		}
	}
	at, err := a.s.jobs.Standings(ctx, up)
	if err != nil {
		return err
	}
	for _, id := range a.group.Upstream() {
		if at[id].State != entropy.Succeeded {
			continue
		}
		if err := a.s.jobs.CheckWhole(ctx, id); err != nil {
			return err
		}
	}
	for _, id := range up {
		if at[id].State == "" {
			if m, err := a.s.jobs.UnmadeMember(ctx, id); err == nil && m != nil {
				return jobdir.NotMade(m)
			}
			return entropy.Errorf(entropy.CodeNotFound, "dependency %s not found; nothing was submitted", id).
				WithHint("depend on an existing job, or on one submitted in the same call")
		}
	}
	a.at = at
	return nil
}

// addJobs builds the journal changes that create the new jobs.
func (a *acceptance) addJobs(ctx context.Context) error {
	members := a.group.Jobs
	for i := range members {
		if id := members[i].ID; !a.known[id] {
			a.created[id] = true
		}
	}
	for id := range a.created {
		a.at[id] = jobs.Standing{State: entropy.Pending} // a dependency that is created in this group has not ended
	}
	now := a.s.cfg.Now()
	var key *entropy.Dependency // the members of an array share one dependency slice, so evaluate it once
	blocked := false
	for i := range members {
		j := &members[i]
		if a.known[j.ID] {
			continue
		}
		switch after := j.Spec.After; {
		case len(after) == 0:
			key, blocked = nil, false
		case &after[0] != key:
			how := jobs.Settlement(after, a.at)
			key, blocked = &after[0], how.Open > 0 || how.Broken != ""
		}
		number, err := a.s.numbers.next(ctx, j.ID)
		if err != nil {
			return err
		}
		cmd := a.tickets.Of(j).Submit(j, number)
		cmd.Blocked = blocked
		if j.From < len(a.keys) {
			cmd.Operation = a.keys[j.From]
		}
		cmds := append([]jobs.JobCommand{cmd}, j.Then...)
		if j.Priority != nil {
			cmds = append(cmds, jobs.Reprioritize{Priority: *j.Priority})
		}
		ch, err := newJob(j.ID, cmds, now)
		if err != nil {
			return err
		}
		a.changes = append(a.changes, ch)
	}
	return nil
}

// newJob returns the journal change that creates a job from its initial commands.
func newJob(id entropy.JobID, cmds []jobs.JobCommand, now time.Time) (core.Change, error) {
	j := &entropy.Job{ID: id}
	ch := core.Change{Entity: core.Entity(entropy.KindJob, string(id)), Before: j}
	for _, cmd := range cmds {
		d, err := j.Decide(cmd, now)
		if err != nil {
			return ch, err
		}
		if j, err = j.Next(d.Events); err != nil {
			return ch, err
		}
		for i := range d.Events {
			e, err := d.Events[i].Envelope()
			if err != nil {
				return ch, err
			}
			ch.Events = append(ch.Events, e)
		}
	}
	ch.State = j
	return ch, nil
}
