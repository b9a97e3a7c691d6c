// Package turns serves named actors: their messages, the commits of their turns, and the delivery of their outboxes.
//
// A commit is one event of the actor's job. A courier then delivers each outbox entry under a key that the journal stores
// in the recipient's transaction, and removes the entry afterward. A crash between the two repeats the delivery, which
// finds the key. Callers' keys work the same way.
package turns

import (
	"context"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/actors/internal/disk"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/actors/internal/kinds"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/actors/internal/shortage"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/actorid"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// Config configures a [Service].
type Config struct {
	Jobs       *jobdir.Directory
	Kinds      kinds.Manager
	Operations *operation.Log
	Bell       *bell.Bell
	Disk       disk.Manager
	Events     turnbox.Events
	// EachWake lists, among others, the named actors that have effects to deliver or children to watch.
	EachWake func(ctx context.Context, f func(id entropy.JobID, at time.Time) error) error
	Room     func(ctx context.Context, n int) error // fails if n bytes would take the space of the jobs' own records
	Start    func(ctx context.Context, parent *entropy.Job, child entropy.Submission) error
	Worker   func(entropy.WorkerID) (entropy.WorkerInfo, bool)
	Shortage func(context.Context, shortage.Query) (shortage.Report, error)
	Now      func() time.Time
	Logger   *slog.Logger
}

// Service implements the methods of actors.System for turns, which it exports by embedding. It is safe for concurrent use.
type Service struct {
	cfg        Config
	slots      slots
	stalls     stalls
	rejections rejections
	starts     starts
	courier    es.Ref
}

// Manager extends [Service] with methods for use inside the control plane.
type Manager struct{ *Service }

// New returns a manager. Call Load and Spawn before it sees a commit.
func New(cfg Config) Manager { return Manager{&Service{cfg: cfg}} }

// Load finds the named actors that hold a slot or wait for one.
func (m Manager) Load(ctx context.Context) error {
	all, err := m.cfg.Kinds.Kinds(core.WithPrincipal(ctx, core.Principal{}), "")
	for i := range all {
		awake := entropy.JobFilter{Tenant: all[i].Tenant, Labels: map[string]string{jobs.LabelKind: all[i].Name},
			States: []entropy.State{entropy.Pending, entropy.Assigned, entropy.Running}}
		for j, err := range pages.Jobs(ctx, m.cfg.Jobs.Journal.Jobs, awake) {
			if err == nil && j.State != entropy.Pending { // a listing omits some attempts
				j, err = m.cfg.Jobs.Journal.Job(ctx, j.ID)
			}
			if err != nil {
				return err
			}
			if j.Spec.Named != nil {
				m.slots.changed(j, m.cfg.Now())
			}
		}
	}
	return err
}

// Spawn starts the courier.
func (m Manager) Spawn(host *es.System) (err error) {
	m.courier, err = host.Spawn("courier", func() es.Actor { return &courier{s: m.Service} })
	return err
}

// Stop stops the courier.
func (m Manager) Stop(host *es.System) { host.Stop(m.courier) }

// JobChanged notes a committed change of any job. It does not block.
func (m Manager) JobChanged(before, j *entropy.Job) {
	if j.Spec.Named == nil {
		if j.Lineage != nil && j.State.Terminal() && actorid.Reserved(j.Parent()) {
			m.courier.Tell(visit{actor: j.Parent(), ended: j.ID})
		}
		return
	}
	if m.slots.changed(j, m.cfg.Now()) {
		m.cfg.Bell.Ring(crowdedKey)
	}
	m.cfg.Bell.Ring(changedKey(j.ID))
	if superseded(j) && (before == nil || !superseded(before)) {
		m.courier.Tell(checkSuperseded(j.ID))
	}
	if before != nil && outboxMoved(before, j) || j.State.Terminal() && j.Actor.Unsettled(true) {
		m.courier.Tell(visit{actor: j.ID})
	}
}

// outboxMoved reports whether a change has altered the outbox, and left entries in it.
func outboxMoved(before, j *entropy.Job) bool {
	was, is := before.ActorRecord().TurnRecord().Outbox, j.ActorRecord().TurnRecord().Outbox
	return len(is) > 0 && (len(is) != len(was) || is[len(is)-1].ID.Version > before.Version)
}

// crowdedKey is the bell key that rings when a named actor begins to wait for a slot.
const crowdedKey = "turns"

func changedKey(id entropy.JobID) string { return "turns:" + string(id) }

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

// OnlyTurns is the error for a call that a named actor must not make, because it would take effect outside of a commit.
func OnlyTurns(id entropy.JobID) error {
	return entropy.Errorf(entropy.CodeInvalid, "job %s is a named actor: it receives, replies, saves, sends and starts jobs only through its turns", id)
}

// CheckCaller returns [OnlyTurns] if the caller is a named actor.
func CheckCaller(ctx context.Context) error {
	if who := core.PrincipalFrom(ctx); who.Role == core.RoleJob && actorid.Reserved(entropy.JobID(who.Name)) {
		return OnlyTurns(entropy.JobID(who.Name))
	}
	return nil
}
