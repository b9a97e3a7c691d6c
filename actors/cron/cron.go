package cron

import (
	"context"
	"log/slog"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Journal is the subset of the journal that the actor uses.
type Journal interface {
	Append(ctx context.Context, changes ...core.Change) (entropy.Position, error)
	Documents(ctx context.Context, kind string, f func(core.Document) error) error
}

// Jobs submits and looks up the jobs of schedules. Its methods are called concurrently, outside the actor, and
// may block.
type Jobs interface {
	// FiringID returns the deterministic job ID for the firing at a nominal (scheduled) time.
	FiringID(s *schedules.Schedule, nominal time.Time) entropy.JobID
	// Submit submits the job, array or action of a firing under the given ID. It is idempotent.
	Submit(ctx context.Context, s *schedules.Schedule, id entropy.JobID, nominal time.Time) error
	// Stands reports whether the job, array or action of a firing exists, and whether it has ended.
	Stands(ctx context.Context, s *schedules.Schedule, id entropy.JobID) (there, ended bool, err error)
}

// Config configures an [Actor]. Every field but Unfinished and Lapsed is required.
type Config struct {
	Journal Journal
	Jobs    Jobs
	Now     func() time.Time
	Settled func() bool // reports whether the wall clock can be trusted, so that schedules may fire
	Logger  *slog.Logger

	// Unfinished returns any job or action of a schedule that has not ended, or "". It is
	// called like the methods of Jobs. If it is nil, only the last firing can overlap.
	Unfinished func(ctx context.Context, s *schedules.Schedule) (entropy.JobID, error)
	// Lapsed is told why a schedule's firing was missed or refused, and "" when the schedule fires or a user changes it.
	// It must not block.
	Lapsed func(s *schedules.Schedule, why string)
}

const (
	// retryDelay is the retry delay after a failure.
	retryDelay = 5 * time.Second
	// maxSleep caps the timer's duration, because timers do not advance while the machine is suspended and
	// ignore changes to the wall clock.
	maxSleep = 30 * time.Second
	// submitTimeout is the timeout for submitting one firing.
	submitTimeout = 30 * time.Second
	// recheck is the polling interval while a catch-up firing waits for the schedule's previous job to end.
	recheck = time.Second
	// rewindThreshold is how far the clock may fall behind a schedule's Mark, the time up to which its firings have
	// been handled. Beyond that the Mark is moved back, so that a clock correction does not stall the schedule.
	rewindThreshold = time.Hour
)

// Actor owns the schedules.
type Actor struct {
	cfg     Config
	all     map[string]*entry // by entity name, including deleted schedules; nil until loaded
	living  int
	working bool // a round is in progress
	timer   *time.Timer
	paused  bool // set after a failure: no round starts until the timer fires
	// outage is when the actor last became able to fire again, after downtime, a failure or an untrusted clock. Firings
	// that were due up to this time count as missed.
	outage time.Time
}

// entry is one schedule.
type entry struct {
	*schedules.Schedule
	table *schedules.Timetable // nil if the schedule's time zone is unknown on this host
	next  time.Time            // when the schedule is next due, or must be checked again; zero if never
}

// New returns an Actor, which loads the schedules from the journal when it starts.
func New(cfg Config) *Actor { return &Actor{cfg: cfg} }

// Change modifies one schedule. The reply is a *[schedules.Schedule].
type Change struct {
	Name string
	// Decide returns the events of the change, or none to leave the schedule as it is. s is the current state,
	// or nil if no schedule has ever had this name.
	Decide    func(s *schedules.Schedule, now time.Time) ([]entropy.Event, error)
	Operation *core.OperationRecord // recorded with the change; may be nil
}

// Look notifies the actor that the clock has been set or has settled.
type Look struct{}

type tick struct{}

// Receive handles one message.
func (a *Actor) Receive(c *es.Context) {
	switch m := c.Message().(type) {
	case *Change:
		c.Reply(a.onChange(m))
	case *round:
		a.finish(m)
	case Look:
		a.outage = a.cfg.Now()
	case tick:
		if a.paused {
			a.outage = a.cfg.Now()
		}
		a.timer, a.paused = nil, false
	case es.Stopped:
		a.stopTimer()
		return
	}
	a.load()
	a.begin(c)
	a.arm(c)
}

// load reads the schedules unless they are already loaded.
func (a *Actor) load() {
	if a.all != nil || a.paused {
		return
	}
	all, living := make(map[string]*entry), 0
	err := a.cfg.Journal.Documents(context.Background(), schedules.KindSchedule, func(d core.Document) error {
		s := d.(*schedules.Schedule)
		all[s.EntityName()] = newEntry(s)
		if !s.Deleted {
			living++
		}
		return nil
	})
	if err != nil {
		a.cfg.Logger.Error("cannot load the schedules", "error", err)
		a.paused = true
		return
	}
	a.all, a.living, a.outage = all, living, a.cfg.Now()
	for name, e := range all {
		if e.table == nil && !e.Deleted {
			a.cfg.Logger.Error("a schedule cannot fire: its time zone is unknown on this host", "schedule", name, "zone", e.Zone)
		}
	}
}

func newEntry(s *schedules.Schedule) *entry {
	e := &entry{Schedule: s}
	if s.Deleted {
		return e
	}
	if t, err := s.Timetable(); err == nil {
		e.table = t
		e.plan()
	}
	return e
}

// plan computes when the schedule is next due.
func (e *entry) plan() {
	e.next = time.Time{}
	if !e.Paused && !e.Deleted && e.table != nil {
		e.next = e.table.Next(e.Mark)
	}
}

func (a *Actor) onChange(m *Change) (any, error) {
	if a.load(); a.all == nil {
		return nil, entropy.Errorf(entropy.CodeUnavailable, "cannot read the schedules; nothing was changed").WithHint("try again in a few seconds")
	}
	var now *schedules.Schedule
	if e := a.all[m.Name]; e != nil {
		now = e.Schedule
	}
	events, err := m.Decide(now, a.cfg.Now())
	if err == nil && len(events) == 0 && m.Operation != nil { // record the no-op, so that a late duplicate is recognized (J-5)
		err = a.append([]core.Change{{Entity: m.Operation.Entity, Expected: now.Version, Operation: m.Operation}})
	}
	if err != nil || len(events) == 0 {
		return now, err
	}
	next, err := now.Next(events)
	if err != nil {
		panic(err) // decided events must always apply
	}
	born := next.Version == next.Born
	if born && a.living >= schedules.MaxSchedules {
		return nil, entropy.Errorf(entropy.CodeTooLarge, "the limit of %d schedules has been reached", a.living).
			WithHint("delete unused schedules; list them with entropy schedule ls")
	}
	ch := a.change(m.Name, now, next, events)
	ch.Operation = m.Operation
	if err := a.append([]core.Change{ch}); err != nil {
		return nil, err
	}
	switch {
	case born:
		a.living++
	case next.Deleted:
		a.living--
	}
	a.all[m.Name] = newEntry(next)
	a.lapsed(next, "")
	return next, nil
}

func (a *Actor) lapsed(s *schedules.Schedule, why string) {
	if a.cfg.Lapsed != nil {
		a.cfg.Lapsed(s, why)
	}
}

// follow updates the entry to the schedule's new state.
func (e *entry) follow(s *schedules.Schedule) {
	e.Schedule = s
	e.plan()
}

// change builds the journal change that moves a schedule from one state to the next.
func (a *Actor) change(name string, now, next *schedules.Schedule, events []entropy.Event) core.Change {
	ch := core.Change{Entity: core.Entity(schedules.KindSchedule, name), Events: events, State: next}
	if now != nil {
		ch.Expected, ch.Before = now.Version, now
	}
	return ch
}

// append writes changes to the journal. After an error that leaves the journal's contents uncertain, the
// schedules are reloaded.
func (a *Actor) append(changes []core.Change) error {
	_, err := a.cfg.Journal.Append(context.Background(), changes...)
	if err != nil && !retry.Unrecorded(err) {
		a.all = nil
	}
	return err
}

func (a *Actor) stopTimer() {
	if a.timer != nil {
		a.timer.Stop()
		a.timer = nil
	}
}

// arm sets the timer for the next schedule that is due.
func (a *Actor) arm(c *es.Context) {
	switch {
	case a.working:
		return // arm runs again when the round ends
	case a.paused:
		if a.timer == nil {
			a.timer = c.After(retryDelay, tick{})
		}
		return
	}
	a.stopTimer()
	var next time.Time
	for _, e := range a.all {
		if !e.next.IsZero() && (next.IsZero() || e.next.Before(next)) {
			next = e.next
		}
	}
	if next.IsZero() {
		return
	}
	wait := maxSleep // the clock is not trusted; a Look message arrives when it is
	if a.cfg.Settled() {
		wait = min(max(next.Sub(a.cfg.Now()), time.Millisecond), maxSleep)
	}
	a.timer = c.After(wait, tick{})
}
