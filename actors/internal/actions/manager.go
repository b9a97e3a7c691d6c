// Package actions serves the requests, reports and dead letters of actions. It spawns the actors of
// package action, which make the decisions.
package actions

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/action"
	"github.com/entropy-fabric/entropy/actors/clock"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/actors/internal/operation"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Journal is the subset of the journal that a [Service] uses.
type Journal interface {
	action.Journal
	Documents(ctx context.Context, kind string, f func(core.Document) error) error
	Actions(ctx context.Context, f entropy.ActionFilter) (entropy.ActionPage, error)
}

// Config configures a [Service].
type Config struct {
	Journal    Journal
	Operations *operation.Log
	Bell       *bell.Bell
	Clock      *clock.Clock
	Policy     func() *entropy.Policy
	Logger     *slog.Logger
	Charge     func(ctx context.Context, id entropy.ActionID, envelope []byte) (done func(), err error) // charges the caller's storage quota
	// Receipt looks up a message to a named actor without storing it. The receipt's number is 0 if it is not stored.
	Receipt func(ctx context.Context, m jobs.NamedMessage) (jobs.NamedReceipt, error)

	// These are documented in actors.Config.
	Orders       action.Orders
	OnlyCommands []string
	MaxActions   int
	Waits        func(a *actions.Action) string
	MayAsk       func(who core.Principal, command string) error
	CheckArgs    func(ctx context.Context, spec *actions.ActionSpec, target string) error
	ResolveSend  func(ctx context.Context, spec *actions.ActionSpec, target string) (requester, tenant string, err error)
	MayExecute   func(executor, command string) bool
	Attending    func(ctx context.Context, a *actions.Action) (free int, commands []string, err error)
}

// Service implements the action methods of actors.System, which exports them by embedding it. It is safe for concurrent use.
type Service struct {
	cfg      Config
	actors   *es.Shards
	turns    es.Ref // the dispatcher, which decides when each action may run; zero without Config.Orders
	backlog  backlog
	progress actionProgress
}

// Manager extends [Service] with methods for use inside the control plane, which must not become part of the API of
// actors.System.
type Manager struct{ *Service }

// New returns a manager. Call Load before any journal commit is passed to it, and then Spawn and Revive.
func New(cfg Config) Manager { return Manager{&Service{cfg: cfg}} }

// Load counts the unfinished actions and the open dead letters.
func (s Manager) Load(ctx context.Context) error {
	if err := s.eachOpenAction(func(a *actions.Action) { s.backlog.action(nil, a) }); err != nil {
		return err
	}
	return s.cfg.Journal.Documents(ctx, actions.KindDeadLetter, func(doc core.Document) error {
		if d := doc.(*entropy.DeadLetter); d.State == actions.DeadLetterOpen {
			s.backlog.letter(d)
		}
		return nil
	})
}

// Spawn starts the directory of the actions' actors and, if orders can be issued, the dispatcher.
func (s Manager) Spawn(host *es.System, shards, maxResident int) (err error) {
	may := s.cfg.MayExecute
	if may == nil {
		may = func(string, string) bool { return true }
	}
	cfg := &action.Config{Journal: s.cfg.Journal, Orders: s.cfg.Orders, Waits: s.cfg.Waits, MayExecute: may,
		Rule: s.commandPolicy, Now: s.cfg.Clock.Now, Settled: s.cfg.Clock.Settled, Progress: s.progress.add, Logger: s.cfg.Logger}
	s.actors, err = es.SpawnShards(host, es.ShardsConfig{Kind: actions.KindAction, Count: shards, MaxResident: maxResident,
		New: func(id string) es.Actor { return action.New(cfg, entropy.ActionID(id)) }})
	if err != nil || s.cfg.Orders == nil {
		return err
	}
	s.turns, err = host.Spawn("action-turns", func() es.Actor {
		return action.NewDispatcher(action.DispatcherConfig{Load: s.eachIssuedAction, Recent: s.recentActions,
			Rule: s.commandPolicy, Now: s.cfg.Clock.Now, Logger: s.cfg.Logger,
			Turn: func(id entropy.ActionID) { s.actors.Tell(string(id), action.Turn{}) }})
	})
	return err
}

// Revive arms the timers of the actions that were unfinished when the control plane stopped, and reissues the
// orders that no executor has accepted.
func (s Manager) Revive() error {
	if err := s.eachOpenAction(func(a *actions.Action) { s.actors.Tell(string(a.ID), action.Revive{}) }); err != nil {
		return fmt.Errorf("load actions: %w", err)
	}
	return nil
}

// Stop stops the actors.
func (s Manager) Stop(host *es.System) {
	host.Stop(s.turns)
	s.actors.Stop(host)
}

// ActionChanged applies a committed change of an action. Calls must be in commit order.
func (s Manager) ActionChanged(before, a *actions.Action) {
	s.backlog.action(before, a)
	if a.State.Terminal() {
		s.progress.ended(a.ID)
	}
	s.cfg.Bell.Ring(actionKey(a.ID))
}

// EachOpenAction calls f with every unfinished action, without its request and arguments.
func (s Manager) EachOpenAction(f func(*actions.Action)) error { return s.eachOpenAction(f) }

// LetterChanged applies a committed change of a dead letter.
func (s Manager) LetterChanged(d *entropy.DeadLetter) { s.backlog.letter(d) }

// OpenLetters returns the number of dead letters that have been neither replayed nor dropped.
func (s Manager) OpenLetters() int64 { return s.backlog.dead.Load() }

// Dispatch passes the actions that a commit has changed to the dispatcher. Set recheck after a policy or clock
// change, to wake the dispatcher even if no action has changed.
func (s Manager) Dispatch(changed []*actions.Action, recheck bool) {
	changed = slices.DeleteFunc(changed, func(a *actions.Action) bool { return !s.issues(a.Spec.Command) })
	switch {
	case len(changed) > 0:
		s.turns.Tell(&action.Commit{Actions: changed})
	case recheck:
		s.turns.Tell(action.Look{})
	}
}

// issues reports whether the orders of a command are sent to executors.
func (s *Service) issues(command string) bool {
	return s.cfg.Orders != nil && (s.cfg.OnlyCommands == nil || slices.Contains(s.cfg.OnlyCommands, command))
}

// maxUnprocessable limits the dead letters of unprocessable messages. Further messages stay in their queue, which
// has its own limits.
const maxUnprocessable = 10_000

// backlog counts the items that clients could otherwise add without limit. It is updated on each commit.
type backlog struct {
	actions atomic.Int64 // unfinished actions
	letters atomic.Int64 // open dead letters of unprocessable messages
	dead    atomic.Int64 // all open dead letters, including those of failed actions
}

func (b *backlog) action(before, a *actions.Action) {
	switch was, is := before != nil && !before.State.Terminal(), !a.State.Terminal(); {
	case is && !was:
		b.actions.Add(1)
	case was && !is:
		b.actions.Add(-1)
	}
}

func (b *backlog) letter(d *entropy.DeadLetter) {
	n := int64(-1) // a dead letter changes only once, so one that is now closed was open before
	if d.State == actions.DeadLetterOpen {
		n = 1
	}
	b.dead.Add(n)
	if d.Reason == actions.Unprocessable {
		b.letters.Add(n)
	}
}
