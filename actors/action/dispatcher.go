package action

import (
	"log/slog"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/actions"
)

// DispatcherConfig configures a [Dispatcher]. Every field is required.
type DispatcherConfig struct {
	// Load calls f with every action that has not ended, the oldest first.
	Load func(f func(*actions.Action)) error
	// Recent returns at least the most recently finished actions of a command. The dispatcher rebuilds the
	// command's circuit breaker and rate limiter from them.
	Recent func(command string) ([]*actions.Action, error)
	Rule   func(command string) actions.CommandPolicy
	Turn   func(entropy.ActionID) // tells the action's actor that it may be issued
	Now    func() time.Time
	Logger *slog.Logger
}

// Commit carries the new states of the actions that a commit changed, in commit order.
type Commit struct{ Actions []*actions.Action }

// Look asks the dispatcher to reevaluate the waiting actions, because the policy or the clock has changed.
type Look struct{}

// turnTimeout is how long the dispatcher waits for an action to be issued before it sends another Turn. The journal
// may have been full the first time.
const turnTimeout = 5 * time.Second

// Dispatcher is the actor that tells actions when they may be issued. It wraps a [Line].
type Dispatcher struct {
	cfg   DispatcherConfig
	line  *Line
	given map[entropy.ActionID]time.Time // when Turn was sent, for actions that have not been issued yet
	timer *time.Timer
}

// NewDispatcher returns a Dispatcher. When the actor starts, it fills its [Line] with the unfinished actions from cfg.Load.
func NewDispatcher(cfg DispatcherConfig) *Dispatcher { return &Dispatcher{cfg: cfg} }

// Receive handles one message.
func (d *Dispatcher) Receive(c *es.Context) {
	switch m := c.Message().(type) {
	case *Commit:
		d.follow(m.Actions)
	case tick:
		d.timer = nil
	case es.Stopped:
		if d.timer != nil {
			d.timer.Stop()
		}
		return
	}
	if d.line == nil {
		d.load()
	}
	d.arm(c, d.dispatchDue())
	if m, ok := c.Message().(Why); ok {
		c.Reply(d.line.Why(m.ID, d.cfg.Now()), nil)
	}
}

func (d *Dispatcher) load() {
	line := NewLine(d.cfg.Rule)
	given := make(map[entropy.ActionID]time.Time)
	now := d.cfg.Now()
	open := make(map[string][]*actions.Action)
	err := d.cfg.Load(func(a *actions.Action) {
		line.Follow(a, now)
		open[a.Spec.Command] = append(open[a.Spec.Command], a)
	})
	if err != nil {
		d.cfg.Logger.Error("cannot load the waiting actions", "error", err)
		return
	}
	for command, actions := range open {
		d.restoreCommand(line, command, actions)
	}
	d.line, d.given = line, given
}

// restoreCommand rebuilds a command's circuit breaker and rate limiter. The open argument lists the command's
// unfinished actions.
func (d *Dispatcher) restoreCommand(line *Line, command string, open []*actions.Action) {
	if rule := d.cfg.Rule(command); rule.BreakAfter == 0 && rule.Rate == 0 {
		return
	}
	recent, err := d.cfg.Recent(command)
	if err != nil {
		d.cfg.Logger.Warn("cannot load a command's circuit breaker; starting it closed", "command", command, "error", err)
	}
	line.Recall(command, append(open, recent...), d.cfg.Now())
}

func (d *Dispatcher) follow(actions []*actions.Action) {
	if d.line == nil {
		return // load will read the actions from the journal
	}
	now := d.cfg.Now()
	for _, a := range actions {
		if a.Live() != nil || a.State.Terminal() {
			delete(d.given, a.ID)
		}
		if !a.State.Terminal() && !d.line.Knows(a.Spec.Command) {
			d.restoreCommand(d.line, a.Spec.Command, nil)
		}
		d.line.Follow(a, now)
	}
}

// dispatchDue sends Turn to the actions that are due. It returns the earliest time at which another can become due,
// or zero if that requires a state change.
func (d *Dispatcher) dispatchDue() (again time.Time) {
	if d.line == nil {
		return again
	}
	now := d.cfg.Now()
	turns, again := d.line.Next(now)
	for id, at := range d.given {
		if now.Sub(at) >= turnTimeout {
			turns = append(turns, id)
		}
	}
	slices.Sort(turns)
	for _, id := range turns {
		d.given[id] = now
		d.cfg.Turn(id)
	}
	return again
}

func (d *Dispatcher) arm(c *es.Context, again time.Time) {
	wait := maxSleep
	switch {
	case d.line == nil:
		wait = journalRetryDelay
	case len(d.given) > 0:
		wait = turnTimeout
	case d.line.Len() == 0:
		wait = 0
	}
	if !again.IsZero() {
		wait = min(wait, max(again.Sub(d.cfg.Now()), time.Millisecond))
	}
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
	if wait > 0 {
		d.timer = c.After(wait, tick{})
	}
}
