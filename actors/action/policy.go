package action

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
	"github.com/entropy-fabric/entropy/internal/minheap"
)

// Line is the queue of actions that are waiting to be issued. It never reads a clock: callers pass the time.
//
// Each entity has at most one active action, meaning one that has been dispatched and has not ended.
// Invariant: an action is in its command's heap at most once, and only while nothing but the command's limits
// holds it back.
type Line struct {
	rule     func(command string) actions.CommandPolicy
	all      map[entropy.ActionID]*entry
	entities map[string]*queue
	commands map[string]*command
	later    minheap.Heap[delayedEntry]
	place    uint64
}

// entry is one action in the line.
type entry struct {
	id              entropy.ActionID
	command         string
	target          string
	priority        int
	version         uint64
	first           bool // it undoes a failed action, so it goes before the entity's other actions
	place           uint64
	waits           bool // waiting to be dispatched
	placed          bool // has a position in its entity's queue
	heaped          bool
	notBefore       time.Time
	countedAttempts int // number of ended attempts that the circuit breaker has counted
}

// queue holds the actions of one entity.
type queue struct {
	active *entry   // the active action
	line   []*entry // the waiting actions: those with first set, then in order of arrival
}

// command holds the rate limiter, the circuit breaker and the ready actions of one command.
type command struct {
	ready     minheap.Heap[*entry]
	tokens    float64
	at        time.Time // when tokens was last refilled
	failed    int       // consecutive failed attempts
	openUntil time.Time // the circuit is open until this time; zero if it is closed
	probe     entropy.ActionID
}

// NewLine returns an empty line. rule returns the policy of a command.
func NewLine(rule func(command string) actions.CommandPolicy) *Line {
	return &Line{rule: rule, all: make(map[entropy.ActionID]*entry), entities: make(map[string]*queue), commands: make(map[string]*command)}
}

// Len returns the number of waiting and active actions.
func (l *Line) Len() int { return len(l.all) }

// Follow updates the line with an action's new state. Calls must be in commit order.
func (l *Line) Follow(a *actions.Action, now time.Time) {
	e := l.all[a.ID]
	if e != nil {
		if e.version > 0 && a.Version <= e.version {
			return // the state loaded from the journal already includes this one
		}
		e.version = a.Version
		l.recordOutcome(e, a, now)
	}
	if a.State.Terminal() {
		l.end(e)
		return
	}
	if a.State == actions.ActionAwaiting {
		return // it is queued once it is approved
	}
	if e == nil {
		e = &entry{id: a.ID, version: a.Version, command: a.Spec.Command, target: lane(a), priority: a.Priority,
			first: a.Compensates != "", countedAttempts: ended(a)}
		l.all[a.ID] = e
	}
	e.waits = a.Live() == nil
	e.notBefore = time.Time{}
	if a.RetryAt != nil {
		e.notBefore = *a.RetryAt
	}
	if !a.Delayed(now) { // a delayed action is queued when its delay ends
		l.enqueue(e)
	}
	if !e.waits || a.State == actions.ActionRetrying {
		l.markActive(e)
	}
	l.offer(e, now)
}

// lane returns the key under which actions run one at a time, normally the target entity. If a user's action targets a
// job, array or worker, the key also includes the tenant, so that the action cannot hold up an operator or another
// tenant. That is safe because users cannot run the commands that change those targets.
//
// The rules' messages have their own key too, so that people are told even while another rule's executor is down. So do the
// messages to each named actor, so that an ask which waits for a held actor delays only that actor's messages.
func lane(a *actions.Action) string {
	if to, ok := sendactor.AddressOf(a.Spec.Command, a.Spec.Args); ok && a.Target != "" {
		return a.Target + " for actor " + to.TenantName() + "/" + to.Actor()
	}
	if a.Target != "" && a.Principal == "producer:rules" && a.Spec.Command == "notify_supplier" {
		return a.Target + " for messages"
	}
	switch kind, _ := entropy.SplitEntity(a.Target); kind {
	case entropy.KindJob, jobs.KindArray, core.KindWorker:
		if a.Tenant != "" && strings.HasPrefix(a.Principal, string(core.RolePerson)+":") {
			return a.Target + " for tenant " + a.Tenant
		}
	}
	return a.Target
}

// ended returns how many attempts of an action are over.
func ended(a *actions.Action) int {
	n := len(a.Attempts)
	if a.Live() != nil {
		n--
	}
	return n
}

// recordOutcome records the outcome of a newly ended attempt in the command's circuit breaker.
func (l *Line) recordOutcome(e *entry, a *actions.Action, now time.Time) {
	n := ended(a)
	if n <= e.countedAttempts {
		return
	}
	e.countedAttempts = n
	c := l.command(e.command)
	rule := l.rule(e.command)
	probe := c.probe == e.id
	if probe {
		c.probe = ""
	}
	c.recordOutcome(&rule, a.Attempts[n-1].Outcome, probe, now)
}

func (l *Line) command(name string) *command {
	c := l.commands[name]
	if c == nil {
		c = new(command)
		l.commands[name] = c
	}
	return c
}

// enqueue adds an action to its entity's queue, unless it was added before.
func (l *Line) enqueue(e *entry) {
	if e.placed {
		return
	}
	l.place++
	e.placed, e.place = true, l.place
	if e.target == "" {
		return
	}
	q := l.entities[e.target]
	if q == nil {
		q = new(queue)
		l.entities[e.target] = q
	}
	i, _ := slices.BinarySearchFunc(q.line, e, compare)
	q.line = slices.Insert(q.line, i, e)
}

func compare(a, b *entry) int {
	if a.first != b.first {
		if a.first {
			return -1
		}
		return 1
	}
	return cmp.Compare(a.place, b.place)
}

// markActive marks an action as active, so that the entity's other actions wait for it to end.
func (l *Line) markActive(e *entry) {
	if q := l.entities[e.target]; q != nil && q.active != e {
		if i := slices.Index(q.line, e); i >= 0 {
			q.line = slices.Delete(q.line, i, i+1)
		}
		if q.active == nil {
			q.active = e
		}
	}
}

// end removes an action from the line and makes the entity's next action eligible.
func (l *Line) end(e *entry) {
	if e == nil {
		return
	}
	delete(l.all, e.id)
	e.waits = false
	if c := l.commands[e.command]; c != nil && c.probe == e.id {
		c.probe = ""
	}
	q := l.entities[e.target]
	if q == nil {
		return
	}
	if q.active == e {
		q.active = nil
	} else if i := slices.Index(q.line, e); i >= 0 {
		q.line = slices.Delete(q.line, i, i+1)
	}
	switch {
	case q.active == nil && len(q.line) > 0:
		l.offer(q.line[0], time.Time{})
	case q.active == nil:
		delete(l.entities, e.target)
	}
}

// mayGo reports whether no other action on the same entity is ahead of e.
func (l *Line) mayGo(e *entry) bool {
	q := l.entities[e.target]
	return q == nil || q.active == e || q.active == nil && q.line[0] == e
}

// offer pushes an eligible action onto its command's ready heap, or onto the timer heap if it is delayed.
func (l *Line) offer(e *entry, now time.Time) {
	switch {
	case !e.waits || e.heaped || e.placed && !l.mayGo(e):
	case e.notBefore.After(now):
		l.later.Push(delayedEntry{e, e.notBefore})
	default:
		e.heaped = true
		l.command(e.command).ready.Push(e)
	}
}

// Next returns the actions to issue now and marks them active. It also returns when to call Next again, or zero
// if only a state change can make another action due.
func (l *Line) Next(now time.Time) (turns []entropy.ActionID, again time.Time) {
	for len(l.later) > 0 && !l.later[0].at.After(now) {
		m := l.later.Pop()
		if l.all[m.e.id] == m.e && m.e.notBefore.Equal(m.at) {
			l.enqueue(m.e)
			l.offer(m.e, now)
		}
	}
	if len(l.later) > 0 {
		again = l.later[0].at
	}
	for name, c := range l.commands {
		at := l.run(name, c, now, &turns)
		if !at.IsZero() && (again.IsZero() || at.Before(again)) {
			again = at
		}
	}
	slices.Sort(turns) // map order is random, and runs must be reproducible
	return turns, again
}

// run dispatches the ready actions of one command as far as its rate limit and circuit breaker allow.
func (l *Line) run(name string, c *command, now time.Time, turns *[]entropy.ActionID) (again time.Time) {
	rule := l.rule(name)
	for len(c.ready) > 0 {
		e := c.ready[0]
		if !e.waits || l.all[e.id] != e || !l.mayGo(e) || e.notBefore.After(now) {
			c.ready.Pop()
			if e.heaped = false; l.all[e.id] == e {
				l.offer(e, now)
			}
			continue
		}
		if at := c.heldUntil(&rule, now); !at.Equal(now) {
			return at
		}
		c.ready.Pop()
		e.heaped, e.waits = false, false
		l.markActive(e)
		c.tokens--
		if !c.openUntil.IsZero() {
			c.probe = e.id
		}
		*turns = append(*turns, e.id)
	}
	if len(l.commands) > 10_000 && c.failed == 0 {
		delete(l.commands, name) // clients choose the names, so bound the map
	}
	return time.Time{}
}

// heldUntil returns the earliest time at which an order may be issued, which is now if nothing prevents it. It
// returns zero while the circuit breaker waits for the outcome of a trial attempt.
func (c *command) heldUntil(rule *actions.CommandPolicy, now time.Time) time.Time {
	switch {
	case rule.BreakAfter == 0:
		c.openUntil = time.Time{}
	case !c.openUntil.IsZero() && c.probe != "":
		return time.Time{}
	case now.Before(c.openUntil):
		return c.openUntil
	}
	if c.fill(rule, now); c.tokens < 1 {
		return now.Add(time.Duration((1-c.tokens)/rule.Rate*float64(time.Second)) + time.Millisecond)
	}
	return now
}

// fill adds the tokens that have accrued since the last call.
func (c *command) fill(rule *actions.CommandPolicy, now time.Time) {
	full := float64(rule.BurstOrDefault())
	switch {
	case rule.Rate == 0:
		c.tokens = 1
	case c.at.IsZero():
		c.tokens = full
	default:
		c.tokens = min(full, c.tokens+max(now.Sub(c.at).Seconds(), 0)*rule.Rate)
	}
	c.at = now
}

// Before orders ready actions: the most urgent first, then the oldest.
func (e *entry) Before(o *entry) bool {
	if e.priority != o.priority {
		return e.priority > o.priority
	}
	return e.place < o.place
}

// delayedEntry is a delayed action and the time at which its delay ends.
type delayedEntry struct {
	e  *entry
	at time.Time
}

func (m delayedEntry) Before(o delayedEntry) bool { return m.at.Before(o.at) }
