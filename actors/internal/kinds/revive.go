package kinds

import (
	"cmp"
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/admission"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/actorid"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// Successors are the jobs that a named actor has had since one of its jobs ended. They are in the form of a listing.
type Successors struct {
	Newest *entropy.Job // nil if there is none
	Heir   *entropy.Job // the one that continues from that job's state, or nil
}

func addressOf(j *entropy.Job) address { return address{j.TenantName(), *j.Spec.Named} }

// Successors returns the jobs that came after a named actor's job.
func (m Manager) Successors(ctx context.Context, old *entropy.Job) (s Successors, _ error) {
	for j, err := range m.generations(ctx, addressOf(old)) {
		if err != nil || j.Number <= old.Number {
			return s, err
		}
		if s.Newest = cmp.Or(s.Newest, j); j.Spec.RetryOf == old.ID {
			s.Heir = j
			break
		}
	}
	return s, nil
}

// Predecessor returns the job that a named actor had before j, in the form of a listing, or nil.
func (m Manager) Predecessor(ctx context.Context, j *entropy.Job) (*entropy.Job, error) {
	for o, err := range m.generations(ctx, addressOf(j)) {
		if err != nil || o.Number < j.Number {
			return o, err
		}
	}
	return nil, nil
}

// generations yields an actor's jobs, the newest first.
func (s *Service) generations(ctx context.Context, a address) func(yield func(*entropy.Job, error) bool) {
	return func(yield func(*entropy.Job, error) bool) {
		for j, err := range pages.Jobs(ctx, s.cfg.Jobs.Journal.Jobs, entropy.JobFilter{Tenant: a.tenant, Name: a.jobName(), OmitEnv: true, Limit: 4}) {
			if (err != nil || j.Spec.Named != nil && *j.Spec.Named == a.ActorName) && !yield(j, err) {
				return
			}
		}
	}
}

// Freeze keeps the actor of a job from getting a new job until unlock is called.
func (m Manager) Freeze(j *entropy.Job) (unlock func()) { return m.lockName(addressOf(j)) }

// Revival describes how to give a canceled actor its next job.
type Revival struct {
	Old    *entropy.Job
	DryRun bool // only check
	// Resume returns the command that fills the new job. No other job of the actor can be created during the call.
	Resume func() (jobs.JobCommand, error)
}

// Revive creates the job that continues a canceled one, with the kind's current definition and owner. If that job exists
// and is unfinished, Revive returns its ID too, so the call can be repeated.
func (m Manager) Revive(ctx context.Context, r Revival) (entropy.JobID, error) {
	a := addressOf(r.Old)
	gone := entropy.Errorf(entropy.CodeNotFound, "actor %q cannot be brought back, because its kind was deleted", a.ActorName).
		WithHint("define kind %s again, and then repeat this command", a.Kind)
	e := m.find(a.tenant, a.Kind)
	if e == nil {
		return "", gone
	}
	e.creating.RLock()
	defer e.creating.RUnlock()
	k := e.kind()
	if k == nil {
		return "", gone
	}
	defer m.lockName(a)()
	later, err := m.Successors(ctx, r.Old)
	switch {
	case err != nil:
		return "", err
	case later.Heir != nil && !later.Heir.State.Terminal():
		return later.Heir.ID, nil
	case later.Heir != nil:
		return "", entropy.Errorf(entropy.CodeConflict, "job %d of actor %q was already brought back as job %d, which has ended too (%s)",
			r.Old.Number, a.ActorName, later.Heir.Number, later.Heir.State).WithHint("see what became of it with: entropy job %d", later.Heir.Number)
	case later.Newest != nil && !later.Newest.State.Terminal():
		return "", NameTaken(r.Old, later.Newest)
	}
	request, err := m.cfg.Gate.BeginActor(k)
	if err != nil {
		return "", err
	}
	sub := entropy.Submission{ID: actorid.Next(a.stem(), cmp.Or(later.Newest, r.Old).ID), Spec: k.Spec}
	sub.Spec.Name, sub.Spec.Named, sub.Spec.RetryOf, sub.Spec.Pool = a.jobName(), &a.ActorName, r.Old.ID, nil
	resume, err := r.Resume()
	if err != nil || r.DryRun {
		return sub.ID, err
	}
	return sub.ID, m.create(context.WithoutCancel(ctx), request, sub, resume) // keep the locks until the outcome is known
}

// create commits a job together with a command for it.
func (s *Service) create(ctx context.Context, r *admission.Request, sub entropy.Submission, then jobs.JobCommand) error {
	admitted, err := r.Admit(ctx, []entropy.Submission{sub})
	if err != nil {
		return err
	}
	g, err := jobs.NewGroup([]entropy.Submission{admitted[0].Submission}, r.Owner(), s.cfg.Now())
	if err := cmp.Or(admitted[0].Ticket.Err(), err, s.cfg.Operations.Writable()); err != nil {
		return err
	}
	g.Jobs[0].Then = []jobs.JobCommand{then}
	_, err = s.cfg.Accept(ctx, r, g, admission.Tickets{sub.ID: admitted[0].Ticket}, nil)
	return err
}

// NameTaken is the error for bringing back the canceled job old, whose actor has a newer job that did not continue from it.
func NameTaken(old, newer *entropy.Job) error {
	return entropy.Errorf(entropy.CodeConflict, "actor %q cannot be brought back from job %d, because a new actor, job %d, has taken its name",
		old.Spec.Named, old.Number, newer.Number).
		WithHint("read the old state with entropy state %d; to use it in place of the new one, cancel job %d and then run entropy retry %[1]d",
			old.Number, newer.Number)
}
