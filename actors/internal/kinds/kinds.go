// Package kinds stores the kinds of named actors, and creates their actors and runners on demand.
package kinds

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/admission"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Journal is the part of the journal that a [Service] uses besides that of its job directory.
type Journal interface {
	Append(ctx context.Context, changes ...core.Change) (entropy.Position, error)
	CountJobs(ctx context.Context, f entropy.JobFilter) (int64, error)
}

// Config configures a [Service].
type Config struct {
	Journal    Journal
	Jobs       *jobdir.Directory
	Operations *operation.Log
	Gate       *admission.Gate
	Submit     func(ctx context.Context, r *admission.Request, subs []entropy.Submission) ([]entropy.SubmitResult, error)
	Accept     func(context.Context, *admission.Request, *jobs.Group, admission.Tickets, []string) (map[entropy.JobID]bool, error)
	Now        func() time.Time
	Logger     *slog.Logger
}

// Service implements the methods of actors.System for kinds, which it exports by embedding. It is safe for concurrent use.
type Service struct {
	cfg         Config
	kinds       sync.Map // *entry by TENANT/NAME
	known       knownActors
	naming      [256]sync.Mutex // by a hash of the address; held while an actor's next job is chosen and created
	interrupted chan struct{}   // wakes FinishDeploys
}

// Manager extends [Service] with methods for use inside the control plane.
type Manager struct{ *Service }

// New returns a manager. Call Load before anything else.
func New(cfg Config) Manager { return Manager{&Service{cfg: cfg, interrupted: make(chan struct{}, 1)}} }

// entry holds a kind and its locks, which are taken in this order.
type entry struct {
	defining sync.Mutex   // held until a change has reached all actors
	creating sync.RWMutex // shared while an actor or a runner is created, so that no change of the kind misses it
	stored   atomic.Pointer[jobs.ActorKind]
}

// kind returns the definition, or nil if there is none. The receiver may be nil.
func (e *entry) kind() *jobs.ActorKind {
	if e != nil {
		if k := e.stored.Load(); k != nil && !k.Deleted {
			return k
		}
	}
	return nil
}

// find returns a kind's entry, or nil.
func (s *Service) find(tenant, name string) *entry {
	v, _ := s.kinds.Load(tenant + "/" + name)
	e, _ := v.(*entry)
	return e
}

// entryFor returns a kind's entry, and adds an empty one if necessary.
func (s *Service) entryFor(k *jobs.ActorKind) *entry {
	v, _ := s.kinds.LoadOrStore(k.Tenant+"/"+k.Name, new(entry))
	return v.(*entry)
}

// Load reads the kinds, and subtracts their sleeping actors from the tenants' counts of waiting jobs.
func (m Manager) Load(ctx context.Context, waiting map[string]int) error {
	err := m.cfg.Jobs.Journal.Documents(ctx, jobs.KindActorKind, func(d core.Document) error {
		m.KindChanged(d.(*jobs.ActorKind))
		return nil
	})
	if err != nil {
		return err
	}
	for _, k := range m.list("") {
		asleep := actorsOf(&k)
		asleep.States = []entropy.State{entropy.Scheduled}
		n, err := m.cfg.Journal.CountJobs(ctx, asleep)
		if err != nil {
			return err
		}
		if waiting[k.Tenant] -= int(n); waiting[k.Tenant] == 0 {
			delete(waiting, k.Tenant)
		}
	}
	return nil
}

// KindChanged notes a kind's committed state, and reports whether it was defined or deleted.
func (m Manager) KindChanged(k *jobs.ActorKind) bool {
	old := m.entryFor(k).stored.Swap(k)
	return old == nil || !old.Deploying || k.Deploying || k.Deleted
}

// Tenant returns the tenant that the caller means, or an error if the caller may not use it.
func (m Manager) Tenant(ctx context.Context, tenant string) (string, error) {
	return callerTenant(ctx, tenant)
}

func callerTenant(ctx context.Context, tenant string) (string, error) {
	who := core.PrincipalFrom(ctx)
	tenant = cmp.Or(tenant, who.Within(), jobs.DefaultTenant)
	return tenant, cmp.Or(core.ValidateID("tenant", tenant), rights.CheckTenant(who, tenant))
}

// Kinds is like [entropy.Client.Kinds]. It hides no variables, and the specs must not be modified.
func (s *Service) Kinds(ctx context.Context, tenant string) ([]jobs.ActorKind, error) {
	if _, err := callerTenant(ctx, tenant); err != nil {
		return nil, err
	}
	return s.list(cmp.Or(tenant, core.PrincipalFrom(ctx).Within())), nil
}

// list returns the kinds of a tenant, or of all tenants.
func (s *Service) list(tenant string) []jobs.ActorKind {
	all := []jobs.ActorKind{}
	for _, e := range s.kinds.Range {
		if k := e.(*entry).kind(); k != nil && (tenant == "" || k.Tenant == tenant) {
			all = append(all, *k)
		}
	}
	slices.SortFunc(all, func(a, b jobs.ActorKind) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Name, b.Name))
	})
	return all
}

// actorsOf selects a kind's unfinished actors.
func actorsOf(k *jobs.ActorKind) entropy.JobFilter {
	return entropy.JobFilter{Tenant: k.Tenant, Labels: map[string]string{jobs.LabelKind: k.Name}, OmitEnv: true,
		States: slices.DeleteFunc(slices.Clone(entropy.States), entropy.State.Terminal)}
}

func noKind(tenant, name string) error {
	return entropy.Errorf(entropy.CodeNotFound, "tenant %s has no kind of actor named %.64q", tenant, name)
}
