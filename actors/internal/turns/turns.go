// Package turns serves named actors: their messages, their runners' loans and commits, and the delivery of their outboxes.
//
// A commit is one event of the actor's job. A courier then delivers each outbox entry under a key that the journal stores
// in the recipient's transaction, and removes the entry afterward. A crash between the two repeats the delivery, which
// finds the key. Callers' keys work the same way.
package turns

import (
	"context"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/actors/internal/disk"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/internal/kinds"
	"github.com/entropy-fabric/entropy/actors/internal/lender"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/actorid"
	"github.com/entropy-fabric/entropy/internal/format/runnerid"
)

// Config configures a [Service].
type Config struct {
	Jobs       *jobdir.Directory
	Kinds      kinds.Manager
	Operations *operation.Log
	Bell       *bell.Bell
	Disk       disk.Manager
	Events     turnbox.Events
	// EachWake lists, among others, the named actors that have messages, effects to deliver or children to watch.
	EachWake    func(ctx context.Context, f func(id entropy.JobID, at time.Time) error) error
	Room        func(ctx context.Context, n int) error // fails if n bytes would take the space of the jobs' own records
	Start       func(ctx context.Context, parent *entropy.Job, child entropy.Submission) error
	OpenContent func(hash string) (io.ReadCloser, error)
	Actions     Actions
	Requester   func(actor *entropy.Job, k *jobs.ActorKind, committed time.Time) (core.Principal, error) // of its actions
	Worker      func(entropy.WorkerID) (entropy.WorkerInfo, bool)
	Phase       func(*jobs.Lease) jobs.Phase
	Rivals      func(context.Context) (map[entropy.JobID]lender.Rival, error)
	Explain     func(context.Context, entropy.JobID) (entropy.Explanation, error)
	Log         func(context.Context, entropy.LogQuery) (entropy.LogChunk, error)
	Clock       func() time.Duration // see lender.Config
	Now         func() time.Time
	Logger      *slog.Logger
}

// Actions requests, reads and cancels the actions of turns.
type Actions interface {
	RequestAction(ctx context.Context, r entropy.ActionRequest) (entropy.ActionResult, error)
	Action(ctx context.Context, id entropy.ActionID) (entropy.ActionInfo, error)
	SetAction(ctx context.Context, id entropy.ActionID, verb entropy.ActionVerb, op entropy.Operation) (entropy.ActionInfo, error)
	EachOpenAction(f func(*actions.Action)) error
}

// Service implements the methods of actors.System for turns, which it exports by embedding. It is safe for concurrent use.
type Service struct {
	cfg        Config
	lender     *lender.Lender
	singles    singles
	stalls     stalls
	rejections rejections
	courier    es.Ref
	keeper     atomic.Pointer[es.Ref] // nil until it is spawned
}

// Manager extends [Service] with methods for use inside the control plane.
type Manager struct{ *Service }

// New returns a manager. Call Load and Spawn before it sees a commit.
func New(cfg Config) Manager {
	s := &Service{cfg: cfg}
	s.lender = lender.New(lender.Config{Clock: cfg.Clock, Now: cfg.Now,
		Withdrawn: func(id entropy.WorkerID) bool { w, known := cfg.Worker(id); return known && !w.Schedulable() },
		Preparing: func(j *entropy.Job) bool { return cfg.Phase(j.Lease) != "" },
		TurnTimeout: func(j *entropy.Job) time.Duration {
			if k := cfg.Kinds.Of(j); k != nil {
				return k.Spec.RunTimeout.D()
			}
			return 0
		},
		Replan: func() {
			if keeper := s.keeper.Load(); keeper != nil {
				keeper.Tell(replan{})
			}
		}})
	return Manager{s}
}

// Load finds the runners. The courier finds the actors that have messages.
func (m Manager) Load(ctx context.Context) error {
	return m.cfg.Kinds.EachRunner(ctx, func(j *entropy.Job, current bool) {
		if m.lender.RunnerChanged(j); !current {
			m.lender.Replace(func(r *entropy.Job) bool { return r.ID == j.ID })
		}
	})
}

// Spawn starts the keeper and the courier.
func (m Manager) Spawn(host *es.System) error {
	ref, err := host.Spawn("keeper", func() es.Actor { return &keeper{s: m.Service} })
	if err != nil {
		return err
	}
	m.keeper.Store(&ref)
	m.courier, err = host.Spawn("courier", func() es.Actor { return &courier{s: m.Service} })
	return err
}

// Stop stops them.
func (m Manager) Stop(host *es.System) {
	host.Stop(m.courier)
	host.Stop(*m.keeper.Load())
}

// JobChanged notes a committed change of any job. It does not block.
func (m Manager) JobChanged(before, j *entropy.Job) {
	switch {
	case j.Spec.Named != nil:
		m.lender.ActorChanged(j)
		if before != nil && outboxMoved(before, j) || j.State.Terminal() && j.Actor.Unsettled() {
			m.courier.Tell(visit{actor: j.ID})
		}
		if before != nil && j.State.Terminal() {
			for _, id := range before.ActorRecord().TurnRecord().Children {
				m.courier.Tell(visit{actor: j.ID, child: entropy.JobID(id)})
			}
		}
	case j.RunnerOf() != "":
		if m.lender.RunnerChanged(j); j.State.Terminal() {
			m.singles.forgetRunner(j.ID)
		}
	case j.Lineage != nil && j.State.Terminal() && actorid.Reserved(j.Parent()):
		m.courier.Tell(visit{actor: j.Parent(), child: j.ID})
	}
}

// KindChanged replaces the runners of a kind that was defined or deleted. It does not block.
func (m Manager) KindChanged(k *jobs.ActorKind) {
	key := lender.Kind{Tenant: k.Tenant, Name: k.Name}
	m.singles.forgetKind(key)
	m.lender.Replace(func(r *entropy.Job) bool { return lender.KindOf(r) == key })
}

// SecretChanged replaces the runners that use a secret. It does not block.
func (m Manager) SecretChanged(s *auth.Secret) {
	m.lender.Replace(func(r *entropy.Job) bool {
		return r.TenantName() == s.Tenant && slices.Contains(slices.Collect(maps.Values(r.Spec.Secrets)), s.Name)
	})
}

// outboxMoved reports whether a change has altered the outbox, and left entries in it.
func outboxMoved(before, j *entropy.Job) bool {
	was, is := before.ActorRecord().TurnRecord().Outbox, j.ActorRecord().TurnRecord().Outbox
	return len(is) > 0 && (len(is) != len(was) || is[len(is)-1].ID.Version > before.Version)
}

// ask sends a request of package turnbox to a job's actor.
func ask[T any](ctx context.Context, s *Service, id entropy.JobID, request any) (T, error) {
	v, err := s.cfg.Jobs.Ask(ctx, string(id), request).Await(ctx)
	answer, _ := v.(T)
	return answer, err
}

// peek returns a job that must not be modified; see [turnbox.Peek].
func (s *Service) peek(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	return ask[*entropy.Job](ctx, s, id, turnbox.Peek{})
}

// ErrOnlyTurns is the error for a call that a runner must not make, because it would take effect outside of a commit.
var ErrOnlyTurns error = entropy.Errorf(entropy.CodeInvalid, "a named actor receives, replies, saves, sends and starts jobs only through its turns")

// CheckCaller returns [ErrOnlyTurns] if the caller is a runner.
func CheckCaller(ctx context.Context) error {
	if who := core.PrincipalFrom(ctx); who.Role == core.RoleJob && runnerid.Is(who.Name) {
		return ErrOnlyTurns
	}
	return nil
}
