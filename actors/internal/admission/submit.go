package admission

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/actorid"
	"github.com/entropy-fabric/entropy/internal/format/joblabel"
	"github.com/entropy-fabric/entropy/internal/format/runnerid"
	"github.com/entropy-fabric/entropy/internal/reruns"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Submission is a submission that [Request.Admit] has checked. Its tenant is filled in, and Ticket holds the result of
// the checks.
type Submission struct {
	entropy.Submission
	Ticket *Ticket
}

// Admit checks the submissions of a call. A missing permission fails the whole call. Any other problem is
// recorded in the ticket of the affected submission.
func (r *Request) Admit(ctx context.Context, subs []entropy.Submission) ([]Submission, error) {
	if r.actor != nil || r.who.Within() != "" { // only then do inherit and Confine change them
		subs = slices.Clone(subs)
	}
	for i := range subs {
		if err := cmp.Or(r.inherit(&subs[i]), checkShellValues(&subs[i])); err != nil {
			return nil, err
		}
	}
	if err := r.submitter().Confine(ctx, subs); err != nil {
		return nil, err
	}
	admitted := make([]Submission, len(subs))
	for i := range subs {
		admitted[i].Submission = subs[i]
		sub := &admitted[i].Submission
		for _, label := range []string{jobs.LabelRetryOf, reruns.LabelFirstRun, labelRetriedBy, joblabel.Resumed} { // only a retry may set these labels
			sub.Spec.Labels = WithLabel(sub.Spec.Labels, label, "")
		}
		sub.Spec.Labels = WithLabel(sub.Spec.Labels, jobs.LabelKind, r.kind)
		if r.kind == "" && actorid.Reserved(sub.ID) || !r.runner && runnerid.Is(sub.ID) {
			return nil, entropy.Errorf(entropy.CodeInvalid, "the ID %.64q is reserved for named actors", sub.ID)
		}
		sub.Spec.Actor = sub.Spec.Actor || sub.Spec.Persistent
		if r.action && len(sub.Spec.Secrets) > 0 { // permission to request an action is not permission to read a secret
			return nil, entropy.Errorf(entropy.CodeForbidden, "an action cannot submit a job that uses secrets").
				WithHint("submit the job yourself, or create a schedule and let the action rerun its last job")
		}
		ticket, err := r.issue(ctx, r.who, &sub.Spec, &Ticket{owner: r.owner, lineage: r.lineage}, !r.dryRun || r.action)
		if err != nil {
			return nil, err
		}
		if admitted[i].Ticket = ticket; ticket.refused == nil && !r.firing {
			ticket.refused = r.sealSubmission(ctx, sub)
		}
	}
	return admitted, nil
}

// issue applies the checks that every job must pass, with the permissions of the given principal. uploaded is
// false in a dry run that has not sent its files.
func (r *Request) issue(ctx context.Context, who core.Principal, spec *entropy.JobSpec, t *Ticket, uploaded bool) (*Ticket, error) {
	if err := cmp.Or(rights.CheckOwner(who, spec), r.checkNotNamed(spec)); err != nil {
		return nil, err
	}
	ctx = core.WithPrincipal(ctx, who)
	// Secrets and notification targets are not checked when a schedule fires. If one has been removed, the job is still
	// submitted, and it or its notification fails. The owner notices that sooner than a skipped run.
	if len(spec.Secrets) > 0 && r.gate.CheckSecrets != nil && !r.firing {
		if err := r.gate.CheckSecrets(ctx, spec); err != nil {
			return nil, err
		}
	}
	t.refused = cmp.Or(spec.Validate(), r.gate.checkGrace(spec))
	if t.refused == nil && spec.Notify != "" && !r.firing {
		t.refused = r.gate.checkNotify(ctx, spec)
	}
	if t.refused == nil && uploaded {
		t.refused = r.inputs.Check(ctx, spec)
	}
	return t, nil
}

// checkGrace limits the grace period of a job that its worker must stop before the lease expires. With a long
// grace period, the worker would have to begin stopping the job after even a brief disconnection.
func (g *Gate) checkGrace(spec *entropy.JobSpec) error {
	if most := g.LeaseTTL / 3; spec.Disconnect.Worker == jobs.DisconnectStop && spec.Grace.D() > most {
		return entropy.Errorf(entropy.CodeInvalid, "grace is %s, but with disconnect.worker stop it must be at most a third of the lease TTL (%s)",
			spec.Grace, most).
			WithHint("shorten the grace period, or raise the control plane's --lease-ttl")
	}
	return nil
}

func (g *Gate) checkNotify(ctx context.Context, spec *entropy.JobSpec) error {
	if g.CheckNotify == nil {
		return entropy.Errorf(entropy.CodeInvalid, "this control plane sends no notifications")
	}
	return g.CheckNotify(ctx, spec)
}

// inherit applies only if an actor job is submitting. It gives the child the parent's tenant, and rejects a child that
// would have more permissions than the parent.
func (r *Request) inherit(sub *entropy.Submission) error {
	parent, spec := r.actor, &sub.Spec
	if parent == nil {
		return nil
	}
	spec.Tenant = cmp.Or(spec.Tenant, parent.Spec.Tenant)
	if spec.Priority == 0 {
		spec.Priority = min(0, parent.Spec.Priority)
	}
	switch {
	case parent.CancelRequested:
		return entropy.Errorf(entropy.CodeConflict, "job %s is being canceled, and cannot submit more jobs", parent.ID)
	case len(r.lineage.Ancestors) > jobs.MaxDepth:
		return entropy.Errorf(entropy.CodeTooLarge, "job %s is %d levels below its root, which is the limit; it cannot submit jobs", parent.ID, jobs.MaxDepth)
	case rights.Tenant(spec) != parent.TenantName():
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: the children of job %s belong to its tenant %s, not %.64s",
			parent.ID, parent.TenantName(), spec.Tenant)
	case spec.Persistent && !parent.Spec.Persistent: // it could define kinds
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: job %s was submitted without --persistent, so its children cannot have it", parent.ID)
	case spec.Console != nil && r.who.Role == core.RoleJob:
		return entropy.Errorf(entropy.CodeForbidden,
			"permission denied: the token of job %s cannot attach to a job, as entropy run does; submit the job and wait for it", parent.ID)
	}
	own := slices.Collect(maps.Values(parent.LiveSpec().Secrets))
	for _, name := range slices.Sorted(maps.Keys(spec.Secrets)) {
		if !slices.Contains(own, spec.Secrets[name]) {
			return entropy.Errorf(entropy.CodeForbidden, "permission denied: job %s does not have the secret %.200s, so its children cannot have it",
				parent.ID, spec.Secrets[name])
		}
	}
	if err := parent.CheckChildPriority(spec.Priority); err != nil || sub.Array == nil {
		return err
	}
	if err := sub.Array.Validate(); err != nil || sub.Array.Len() <= jobs.MaxArray {
		return err
	}
	return entropy.Errorf(entropy.CodeTooLarge, "the array has %d members, but an actor can submit at most %d in one array", sub.Array.Len(), jobs.MaxArray)
}
