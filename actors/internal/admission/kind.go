package admission

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// AdmitKind checks a definition by the job from or, if that is nil, by the caller. It returns the kind that they would own.
// A job's definition is limited like its children.
func (g *Gate) AdmitKind(ctx context.Context, from *entropy.Job, name string, spec entropy.JobSpec) (_ *jobs.ActorKind, err error) {
	r := g.request(core.PrincipalFrom(ctx))
	if from != nil && !from.Spec.Persistent { // the kind's actors would outlive the job's token
		return nil, entropy.Errorf(entropy.CodeForbidden,
			"permission denied: job %s was submitted without --persistent, so it cannot define the kind %.64s", from.ID, name).WithHint("define the kind first")
	}
	if from != nil {
		sender := *from
		sender.CancelRequested = false // a canceled actor's outbox is still delivered
		r, err = g.BeginChildren(&sender)
	}
	if err := cmp.Or(err, core.ValidateID("kind", name), checkKindSpec(&spec)); err != nil {
		return nil, err
	}
	spec.Name, spec.Actor, spec.Persistent, spec.Pool = "", true, true, nil
	spec.RunTimeout = cmp.Or(spec.RunTimeout, g.WithinTimeLimit(turnTimeout))
	subs, err := r.Admit(ctx, []entropy.Submission{{Spec: spec}})
	if err != nil {
		return nil, err
	}
	spec = subs[0].Spec
	spec.Tenant = rights.Tenant(&spec)
	if err := cmp.Or(subs[0].Ticket.Err(), g.Policy().CheckPriority(spec.Tenant, spec.Priority), r.applyLimits(g.Policy(), &spec)); err != nil {
		return nil, err
	}
	return &jobs.ActorKind{Tenant: spec.Tenant, Name: name, Spec: spec, Owner: r.owner, DefinedBy: r.caller}, g.Disk.ChargeInputs(ctx, &spec)
}

// turnTimeout is the default run timeout of a kind, which limits one turn.
const turnTimeout = entropy.Duration(time.Minute)

// WithinTimeLimit returns d, or the policy's maximum run timeout if that is less.
func (g *Gate) WithinTimeLimit(d entropy.Duration) entropy.Duration {
	if l := g.Policy().Limits; l != nil && l.MaxRunTimeout > 0 {
		return min(d, l.MaxRunTimeout)
	}
	return d
}

// checkKindSpec refuses the options that make no sense for jobs that start on demand, sleep and never fail.
func checkKindSpec(s *entropy.JobSpec) error {
	var refused []string
	for _, field := range []struct {
		name string
		set  bool
	}{
		{"retry.no_retry", s.Retry.NoRetry}, {"nodes", s.Nodes != nil}, {"not_before", s.NotBefore != nil}, {"not_after", s.NotAfter != nil},
		{"queue_timeout", s.QueueTimeout != 0}, {"after", len(s.After) > 0}, {"array", s.Array != nil}, {"console", s.Console != nil},
		{"batch", s.Batch != nil}, {"here", s.Here != nil}, {"checkpoint", s.Checkpoint != nil}, {"concurrency_key", s.ConcurrencyKey != ""},
		{"retry_of", s.RetryOf != ""}, {"named", s.Named != nil},
	} {
		if field.set {
			refused = append(refused, field.name)
		}
	}
	if len(refused) > 0 {
		return entropy.Errorf(entropy.CodeInvalid, "a kind of actor cannot have: %s", strings.Join(refused, ", "))
	}
	if len(s.Labels) >= jobs.MaxLabels {
		return entropy.Errorf(entropy.CodeInvalid, "a kind of actor can have at most %d labels", jobs.MaxLabels-1)
	}
	return nil
}

// MayChangeKind returns an error unless the caller may replace a kind with next, or delete it if next is nil. The owner
// stays, also if an admin calls. But if the owner may no longer run the kind, anybody who may submit to its tenant can
// take it over.
func (g *Gate) MayChangeKind(ctx context.Context, old, next *jobs.ActorKind) (takeover bool, err error) {
	who := core.PrincipalFrom(ctx)
	owner, orphaned := g.BeginActor(old)
	switch admin := who.Role == "" || who.Role == core.RoleAdmin || who.Level == core.RoleAdmin; {
	case who.Role == core.RoleJob, orphaned == nil && !admin && !rights.Is(who, old.Owner, old.OwnedSince):
		return false, entropy.Errorf(entropy.CodeForbidden, "permission denied: only an admin or %s, who owns kind %s, may change it",
			rights.Describe(old.Owner), old.Name)
	case orphaned != nil:
		return true, rights.CheckOwner(who, &old.Spec)
	case next != nil:
		return false, rights.CheckOwner(owner.who, &next.Spec)
	}
	return false, nil
}

// BeginActor begins the request that creates a named actor. Regardless of who sends its first message, it belongs to the
// kind's owner and gets their current permissions. It fails only if those no longer suffice.
func (g *Gate) BeginActor(k *jobs.ActorKind) (*Request, error) {
	who, ok := g.current(k.Owner, k.OwnedSince)
	if !ok || rights.CheckOwner(who, &k.Spec) != nil {
		return nil, entropy.Errorf(entropy.CodeForbidden, "%s, who owns kind %s, was removed or may no longer run it; define the kind again to take it over",
			rights.Describe(k.Owner), k.Name)
	}
	r := g.request(who)
	r.owner, r.kind, r.firing = k.Owner, k.Name, true
	return r, nil
}

// BeginRunner is like BeginActor, for a runner. That needs no quota, so that a tenant at a limit can work off its mailboxes.
func (g *Gate) BeginRunner(k *jobs.ActorKind) (*Request, error) {
	r, err := g.BeginActor(k)
	if err == nil {
		r.kind, r.runner = "", true
	}
	return r, err
}

// BeginChildren begins a request that the control plane makes for an actor. It has the rights of the actor's token, but needs
// no live attempt. It fails if the actor's owner could no longer submit the actor.
func (g *Gate) BeginChildren(parent *entropy.Job) (*Request, error) {
	if _, err := g.ownerOfActor(parent); err != nil {
		return nil, err
	}
	r := g.request(core.Principal{Role: core.RoleJob, Name: string(parent.ID), Tenant: parent.TenantName()})
	r.owner = parent.Principal
	r.setParent(parent)
	return r, nil
}

// ownerOfActor returns the permissions of an actor's owner, unless they could no longer submit the actor.
func (g *Gate) ownerOfActor(actor *entropy.Job) (core.Principal, error) {
	who, ok := g.current(actor.Principal, actor.OwnedSince())
	if !ok || rights.CheckOwner(who, &actor.Spec) != nil {
		return who, entropy.Errorf(entropy.CodeForbidden, "permission denied: %s, who owns job %s, was removed or may no longer submit it",
			rights.Describe(actor.Principal), actor.ID)
	}
	return who, nil
}

// DefinedByJob reports whether a job has made a kind's latest definition, by sending to it.
func DefinedByJob(k *jobs.ActorKind) bool {
	return strings.HasPrefix(k.DefinedBy, string(core.RoleJob)+":")
}

// Requester returns who requests the actions that a named actor has committed at a time. That is its owner, who therefore cannot
// approve them. An actor has no owner if a program has defined it inside the control plane's process. k is nil if its kind was deleted.
func (g *Gate) Requester(actor *entropy.Job, k *jobs.ActorKind, committed time.Time) (core.Principal, error) {
	switch kind := actor.Spec.Named.Kind; {
	case k == nil || committed.Before(k.OwnedSince):
		return core.Principal{}, entropy.Errorf(entropy.CodeForbidden, "permission denied: kind %s was deleted or taken over since the turn", kind)
	case DefinedByJob(k): // a job's token would gain its owner's rights
		return core.Principal{}, entropy.Errorf(entropy.CodeForbidden,
			"permission denied: kind %s was defined by a job, so it cannot request actions; define it yourself", kind)
	}
	who, err := g.ownerOfActor(actor)
	switch role, name, _ := strings.Cut(actor.Principal, ":"); {
	case err != nil || who.Role == core.RolePerson:
		return who, err
	case role == "":
		return core.Principal{Role: core.RoleJob, Name: string(actor.ID)}, nil
	default:
		return core.Principal{Role: core.Role(role), Name: name}, nil
	}
}

// MaySend returns an error unless a job may send to any actor of a kind.
func (g *Gate) MaySend(from *entropy.Job, k *jobs.ActorKind) error {
	if n := from.Spec.Named; n != nil && n.Kind == k.Name {
		return nil
	}
	if from.Principal == k.Owner {
		_, sender := g.current(k.Owner, from.OwnedSince())
		if _, recipient := g.current(k.Owner, k.OwnedSince); sender == recipient { // otherwise the name was reused
			return nil
		}
	}
	return entropy.Errorf(entropy.CodeForbidden, "permission denied: kind %s and job %s have different owners", k.Name, from.ID)
}

// checkNotNamed keeps everything but a first message or a plain retry from creating or changing a named actor.
func (r *Request) checkNotNamed(spec *entropy.JobSpec) error {
	if spec.Named == nil || r.kind != "" {
		return nil
	}
	return entropy.Errorf(entropy.CodeInvalid, "the named actor %.330q cannot be submitted, cloned or edited, or retried with options; "+
		"a message creates it, and a new definition of its kind changes it", spec.Named)
}

// checkNotRunner keeps a runner from being retried, cloned or edited.
func checkNotRunner(j *entropy.Job) error {
	if kind := j.RunnerOf(); kind != "" {
		return entropy.Errorf(entropy.CodeInvalid, "job %d is a runner of the kind %s, so it cannot be retried, cloned or edited", j.Number, kind).
			WithHint("a message starts a runner, and a new definition of the kind changes it")
	}
	return nil
}
