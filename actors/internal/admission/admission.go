// Package admission checks every new job, whether it comes from submit, clone, sbatch, retry, a schedule, an
// action or an actor, including their dry runs. It determines the acting principal, the job's owner, the
// secrets, variables, files and other jobs that it may use, and the limits that apply.
//
// A call begins a [Request], and gets a [Ticket] for each job or array. Only a ticket yields the command that
// creates a job, so a new way to create jobs cannot skip a check.
package admission

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/content"
	"github.com/entropy-fabric/entropy/actors/internal/disk"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/sealed"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Gate admits jobs. It caches no decision, and is safe for concurrent use.
type Gate struct {
	Jobs     *jobdir.Directory
	Records  rights.Records
	Content  content.Manager
	Disk     disk.Manager
	Queued   *Queued
	Policy   func() *entropy.Policy
	LeaseTTL time.Duration

	// These may be nil; see actors.Config.
	Variables    *sealed.Box
	User         func(principal string) (core.Principal, bool)
	CheckSecrets func(ctx context.Context, spec *entropy.JobSpec) error
	CheckNotify  func(ctx context.Context, spec *entropy.JobSpec) error
}

// Request is one call that creates jobs. It is not safe for concurrent use.
type Request struct {
	gate    *Gate
	who     core.Principal // the principal whose permissions apply
	caller  string         // the caller's recorded name; for an action, its requester
	owner   string
	scope   string
	lineage *jobs.Lineage
	actor   *entropy.Job
	action  bool // the control plane makes the call to carry out an action
	program bool // that action was requested by a rule, a schedule or a producer, not by a person
	firing  bool // the call submits the stored spec of a schedule or a kind
	dryRun  bool
	kind    string // set if the call creates a named actor of this kind
	runner  bool   // the call creates a runner
	inputs  *content.Checker
	records rights.Memo
}

// Owner returns the principal that owns the submitted jobs.
func (r *Request) Owner() string { return r.owner }

// Scope returns the namespace of the call's idempotency keys.
func (r *Request) Scope() string { return r.scope }

// Actor returns the parent of the submitted jobs if it is an actor, and otherwise nil.
func (r *Request) Actor() *entropy.Job { return r.actor }

// DryRun reports whether the call must create nothing.
func (r *Request) DryRun() bool { return r.dryRun }

// Begin starts a request and determines on whose behalf it is made.
func (g *Gate) Begin(ctx context.Context, dryRun bool) (*Request, error) {
	r := g.request(core.PrincipalFrom(ctx))
	r.dryRun = dryRun
	if a := rights.ActionFrom(ctx); a != nil {
		return r, r.forAction(a)
	}
	if spawner := jobs.SpawnerFrom(ctx); spawner.JobID != "" {
		return r, r.forParent(ctx, spawner)
	}
	return r, nil
}

func (g *Gate) request(who core.Principal) *Request {
	return &Request{gate: g, who: who, caller: who.String(), owner: who.String(), scope: rights.Scope(who),
		inputs: g.Content.NewChecker(), records: rights.Memo{Records: g.Records}}
}

// current looks up a principal's permissions as they are now. The at argument is when the name was recorded, so that a
// newer user with the same name is not mistaken for it. The result is false for a removed user or a revoked token. Only
// users have restricted permissions.
func (g *Gate) current(principal string, at time.Time) (core.Principal, bool) {
	if g.User == nil {
		return core.Principal{}, true
	}
	who, ok := g.User(principal)
	return who, ok && (who.Role != core.RolePerson || rights.Is(who, principal, at))
}

// forAction makes the call with the rights of the user who requested an action.
func (r *Request) forAction(a *actions.Action) error {
	who, ok := r.gate.current(a.Principal, a.CreatedAt)
	if !ok {
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: %s, who requested the action, was removed", a.Principal)
	}
	r.program = who.Role == "" && !strings.HasPrefix(a.Principal, string(core.RoleAdmin)+":")
	// A job's owner can see its environment variables, so the requester owns the job only if they wrote the action.
	if r.action, r.who, r.caller = true, who, a.Principal; rights.WroteAction(who, a) {
		r.owner = a.Principal
	}
	return nil
}

// forParent links the new jobs to the job that submits them. A job token must belong to a live attempt. If any
// other caller claims to be a job, the claim counts only if it is true and the caller may cancel that job.
func (r *Request) forParent(ctx context.Context, spawner jobs.Spawner) error {
	parent, err := r.gate.Jobs.Journal.Job(ctx, spawner.JobID)
	switch token := r.who.Role == core.RoleJob; {
	case !token && entropy.ErrorCode(err) == entropy.CodeNotFound:
		return nil
	case err != nil:
		return err
	case token:
		r.owner, r.who.Tenant = parent.Principal, parent.TenantName()
	case r.who.Within() != "" && r.who.Within() != parent.TenantName():
		return nil
	case !parent.Spec.Actor:
		if parent.Holds(spawner.AssignmentID) {
			r.lineage = &jobs.Lineage{Parent: parent.ID}
		}
		return nil
	}
	r.setParent(parent)
	return parent.CheckAttempt(spawner.AssignmentID) // an attempt that is no longer live must not create jobs: a cancel would miss them
}

func (r *Request) setParent(parent *entropy.Job) {
	// Scope the idempotency keys by more than the parent's ID. A later job may reuse that ID, and must not match these
	// children.
	r.scope = fmt.Sprint("child ", parent.ID, " ", parent.Number, " ", parent.CreatedAt.UnixMilli())
	r.actor, r.lineage = parent, &jobs.Lineage{Parent: parent.ID, Ancestors: append(slices.Clone(parent.Ancestors()), parent.ID)}
}

// MayPrioritize returns an error if priority exceeds the limit of the calling user or actor. Operators are exempt.
func (g *Gate) MayPrioritize(ctx context.Context, priority int) error {
	r, err := g.Begin(ctx, false)
	if err != nil {
		return err
	}
	return r.submitter().CheckPriority(g.Policy(), priority)
}

func (r *Request) submitter() rights.Submitter {
	return rights.Submitter{Who: r.who, Actor: r.actor, Find: r.gate.Jobs.Find}
}
