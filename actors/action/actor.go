package action

import (
	"context"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Config is shared by all action actors. Every field is required except Orders and Waits.
type Config struct {
	Journal Journal
	Orders  Orders // if nil, no orders are issued
	// Waits returns a human-readable note on which executor an action's order will wait for, or "" if no note is
	// needed. It may be nil.
	Waits func(a *actions.Action) string
	// MayExecute reports whether an executor may report on actions of a command.
	MayExecute func(executor, command string) bool
	Rule       func(command string) actions.CommandPolicy
	// Progress is called with each progress report from an executor. It must not block.
	Progress func(id entropy.ActionID, attempt actions.AttemptID, r *actions.ActionReport, now time.Time)
	Now      func() time.Time
	Settled  func() bool // reports whether the wall clock can be trusted for deadlines (H-12)
	Logger   *slog.Logger
}

const (
	// journalRetryDelay is the retry delay after a journal error.
	journalRetryDelay = 2 * time.Second
	// clockPollInterval is the polling interval while the wall clock is not yet trusted.
	clockPollInterval = time.Second
	// maxSleep caps timer durations, because timers do not advance while the machine is suspended.
	maxSleep = 30 * time.Second
	// issueTimeout is the timeout for publishing one order.
	issueTimeout = 10 * time.Second
	// A failed publish is retried with exponential backoff between the first two durations. An order that no
	// executor has accepted within the third is published again, in case it was lost.
	minIssueBackoff = time.Second
	maxIssueBackoff = 30 * time.Second
	reissueInterval = 5 * time.Minute
)

// Actor manages the lifecycle of one action.
type Actor struct {
	cfg *Config
	id  entropy.ActionID

	loaded     bool
	action     *actions.Action // nil if the action does not exist
	lastReport time.Time       // time of the executor's last report
	timer      *time.Timer
	loadFailed bool // loading the state failed, so the actor stays in memory and retries

	sending actions.AttemptID // attempt whose order is being published or is due for a resend
	tries   int               // consecutive failures to publish that order
}

// New returns the actor of an action. The actor loads the action's state when it receives its first message.
func New(cfg *Config, id entropy.ActionID) *Actor { return &Actor{cfg: cfg, id: id} }

type (
	tick      struct{}
	retryLoad struct{}
	resend    struct{ attempt actions.AttemptID }
	sent      struct {
		attempt actions.AttemptID
		err     error
	}
)

// Receive handles one message.
func (a *Actor) Receive(c *es.Context) {
	switch m := c.Message().(type) {
	case *Request:
		c.Reply(a.onRequest(c, m))
	case *Set:
		c.Reply(a.onSet(c, m))
	case *Report:
		c.Reply(a.onReport(c, m))
	case Turn:
		a.onTurn(c)
	case Revive:
		a.onRevive(c)
	case Again:
		a.onResend(c, "")
	case tick:
		a.timer = nil
		a.onTick(c)
	case retryLoad:
		a.loadFailed = false
		a.onRevive(c)
	case resend:
		a.onResend(c, m.attempt)
	case *sent:
		a.onSent(c, m)
	case es.Started:
		if m.Again {
			a.onRevive(c)
		}
	case es.Stopped:
		a.stopTimer()
	}
}

// Idle reports whether the actor can be stopped, which is the case if its action has ended or does not exist.
func (a *Actor) Idle() (idle, now bool) {
	idle = !a.loadFailed && (a.action == nil || a.action.State.Terminal())
	return idle, idle
}

// load reads the state unless it is already loaded. After an error the actor stays in memory and schedules a
// retry, because nothing else would enforce the action's timeouts.
func (a *Actor) load(c *es.Context) error {
	if a.loaded {
		return nil
	}
	d, err := a.cfg.Journal.Document(context.Background(), core.Entity(actions.KindAction, string(a.id)))
	switch entropy.ErrorCode(err) {
	case "":
		a.action = d.(*actions.Action)
	case entropy.CodeNotFound:
		a.action = nil
	default:
		if !a.loadFailed {
			a.loadFailed = true
			c.After(journalRetryDelay, retryLoad{})
		}
		return err
	}
	a.loaded, a.loadFailed = true, false
	return nil
}

// execute runs one event-sourcing cycle: load, decide, append, apply. It returns once the events are durable,
// and reports whether there were any.
func (a *Actor) execute(c *es.Context, op *core.OperationRecord,
	decide func(x *actions.Action, now time.Time) ([]entropy.Event, error)) (changed bool, err error) {
	for again := false; ; again = true {
		if err := a.load(c); err != nil {
			return false, err
		}
		now := a.cfg.Now()
		events, err := decide(a.action, now)
		if err != nil || len(events) == 0 {
			return false, err
		}
		if err = a.commit(events, op, now, again); err == nil {
			a.follow(c)
			return true, nil
		}
		if entropy.ErrorCode(err) != entropy.CodeConflict || again {
			if !a.loaded && a.load(c) == nil {
				a.follow(c)
			}
			return false, err
		}
	}
}

// commit appends events to the journal and then applies them. If the action has failed, the same append holds
// its dead letter and compensation. After an error that leaves the journal's contents uncertain, commit drops
// the cached state so that it is reloaded.
func (a *Actor) commit(events []entropy.Event, op *core.OperationRecord, now time.Time, again bool) error {
	next, err := a.action.Next(events)
	if err != nil {
		panic(err) // the state machine produced these events, so rejecting them is a bug
	}
	ch := core.Change{Entity: core.Entity(actions.KindAction, string(a.id)), Events: events, State: next, Operation: op}
	if a.action != nil {
		ch.Expected, ch.Before = a.action.Version, a.action
	}
	changes := []core.Change{ch}
	if a.action != nil && !a.action.State.Terminal() && next.State == actions.ActionFailed {
		changes = a.consequences(changes, next, now, again)
	}
	if _, err = a.cfg.Journal.Append(context.Background(), changes...); err != nil {
		if !retry.Unrecorded(err) {
			a.loaded, a.action = false, nil
		}
		return err
	}
	a.action = next
	return nil
}

// consequences adds a failed action's dead letter and compensating action to changes. Their IDs are deterministic, so
// each is created only once. The caller passes look=true after a conflict, to skip those that already exist.
func (a *Actor) consequences(changes []core.Change, failed *actions.Action, now time.Time, look bool) []core.Change {
	taken := func(entity string) bool {
		if !look {
			return false
		}
		_, err := a.cfg.Journal.Document(context.Background(), entity)
		return err == nil
	}
	if d := failed.DeadLetter(); d != nil {
		entity := core.Entity(actions.KindDeadLetter, d.ID)
		if events, err := d.Add(now); err != nil {
			a.cfg.Logger.Error("cannot create the dead letter of an action", "action", a.id, "error", err)
		} else if state, err := (*entropy.DeadLetter)(nil).Next(events); err == nil && !taken(entity) {
			changes = append(changes, core.Change{Entity: entity, Events: events, State: state})
		}
	}
	id, events, err := failed.Compensation(a.cfg.Rule, now)
	if err != nil {
		a.cfg.Logger.Warn("the compensating action was rejected", "action", a.id, "error", err)
		return changes
	}
	entity := core.Entity(actions.KindAction, string(id))
	if id == "" || taken(entity) {
		return changes
	}
	state, err := (*actions.Action)(nil).Next(events)
	if err != nil {
		panic(err) // decided events must always apply
	}
	return append(changes, core.Change{Entity: entity, Events: events, State: state})
}

// follow resets the timer to match the state, and publishes the order of a new attempt.
func (a *Actor) follow(c *es.Context) {
	a.arm(c)
	if l := a.live(); l != nil && l.Executor == "" && a.sending != l.ID {
		a.tries = 0
		a.send(c)
	}
}

func (a *Actor) live() *actions.ActionAttempt {
	if a.action == nil {
		return nil
	}
	return a.action.Live()
}

func (a *Actor) stopTimer() {
	if a.timer != nil {
		a.timer.Stop()
		a.timer = nil
	}
}

// arm sets the timer for the action's next deadline.
func (a *Actor) arm(c *es.Context) {
	a.stopTimer()
	if a.action == nil {
		return
	}
	at := a.action.WakeAt(a.lastReport)
	if at.IsZero() {
		return
	}
	wait := min(max(at.Sub(a.cfg.Now()), time.Millisecond), maxSleep)
	if !a.cfg.Settled() {
		wait = clockPollInterval
	}
	a.timer = c.After(wait, tick{})
}

func (a *Actor) onTick(c *es.Context) {
	if !a.cfg.Settled() {
		a.arm(c)
		return
	}
	changed, err := a.execute(c, nil, func(x *actions.Action, now time.Time) ([]entropy.Event, error) {
		if x == nil {
			return nil, nil
		}
		return x.Wake(a.lastReport, now)
	})
	switch {
	case err != nil:
		a.cfg.Logger.Warn("cannot record an action's timeout; retrying later", "action", a.id, "error", err)
		a.stopTimer()
		a.timer = c.After(journalRetryDelay, tick{})
	case !changed:
		a.arm(c)
	}
}
