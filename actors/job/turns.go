package job

import (
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// turnState is what the actor keeps for a named actor's job. Changes that arrive during an append share the next one, so
// that a busy actor does not pay a transaction for each message.
type turnState struct {
	box     *turnbox.Box
	queue   []turnRequest // a flushTurns message is on its way, or an append is under way
	group   []turnRequest // the requests whose append is under way
	waiters []replyWaiter
}

type turnRequest struct {
	change   turnbox.Change
	reply    es.Reply
	alone    bool // its group had a conflict, so it gets an append of its own
	decision turnbox.Decision
}

type replyWaiter struct {
	number uint64
	asker  *turnbox.Asker // may be nil
	reply  es.Reply
}

// flushTurns is the message that decides and appends the queued changes.
type flushTurns struct{}

// appender is a [Journal] that can append several changes atomically. Named actors need one.
type appender interface {
	Append(ctx context.Context, changes ...core.Change) (entropy.Position, error)
}

// A group of changes is complete at either limit.
const (
	groupEvents = 256
	groupBytes  = 1 << 20
)

// busy reports whether a caller is waiting for the actor.
func (t *turnState) busy() bool {
	return len(t.queue)+len(t.group) > 0 || slices.ContainsFunc(t.waiters, func(w replyWaiter) bool { return w.reply.Waiting() })
}

// loadTurns loads the job, and replaces its box if that reflects another state.
func (a *Actor) loadTurns(c *es.Context) error {
	a.forgetAbsence()
	switch err := a.reload(c); {
	case err != nil:
		return err
	case a.job.State == "":
		return a.job.CheckMailbox()
	case a.job.Spec.Named == nil:
		return entropy.Errorf(entropy.CodeInvalid, "job %s is not a named actor, so it cannot run turns", a.id)
	case a.turns == nil:
		a.turns = new(turnState)
	}
	if t := a.turns; t.box == nil || t.box.Job() != a.job {
		t.box = turnbox.New(a.job, a.cfg.Events, a.mailFloor())
		a.answerWaiters(nil)
		for _, w := range t.waiters {
			t.box.Expect(w.number, w.asker)
		}
	}
	return nil
}

func (a *Actor) onPeek(c *es.Context) {
	a.forgetAbsence()
	err := a.reload(c)
	c.Reply(a.job, err)
}

func (a *Actor) onTurns(c *es.Context, message any) {
	if err := a.loadTurns(c); err != nil {
		c.Reply(nil, err)
		return
	}
	switch t := a.turns; m := message.(type) {
	case turnbox.Lend:
		c.Reply(t.box.Lend(m))
	case turnbox.Await:
		if !m.Wait || !m.Pending(a.job) {
			c.Reply(a.job, nil)
			return
		}
		if len(t.waiters) == cap(t.waiters) {
			t.waiters = slices.DeleteFunc(t.waiters, func(w replyWaiter) bool { return !w.reply.Waiting() })
		}
		t.box.Expect(m.Number, m.Asker)
		t.waiters = append(t.waiters, replyWaiter{m.Number, m.Asker, c.Defer()})
	case turnbox.Change:
		if t.queue = append(t.queue, turnRequest{change: m, reply: c.Defer()}); len(t.queue) == 1 {
			c.Self().Tell(flushTurns{})
		}
	}
}

// onFlush decides a group of queued changes, each on the result of the previous one, and starts their append. The box runs
// ahead of a.job until that succeeds.
func (a *Actor) onFlush(c *es.Context) {
	t := a.turns
	if t == nil || len(t.queue) == 0 { // the actor was restarted
		return
	}
	err := a.loadTurns(c)
	journal, ok := a.cfg.Journal.(appender)
	if !ok {
		err = entropy.Errorf(entropy.CodeInvalid, "this control plane's journal does not support named actors")
	}
	if err != nil {
		for i := range t.queue {
			t.queue[i].reply.Send(nil, err)
		}
		t.queue = nil
		return
	}
	changes := a.decideGroup()
	switch {
	case len(changes[0].Events) == 0:
		a.onFlushed(c, nil)
	case len(changes) == 1:
		a.cfg.Journal.AppendThen(changes[0], c.Pause())
	default:
		resume := c.Pause()
		c.Go(func() any {
			_, err := journal.Append(context.Background(), changes...)
			resume(err)
			return nil
		})
	}
}

// decideGroup moves requests from the queue to the group. The first of the returned changes has all events, and the others
// hold further operation records.
func (a *Actor) decideGroup() []core.Change {
	t, now := a.turns, a.cfg.Now().UTC().Truncate(time.Millisecond)
	slices.SortStableFunc(t.queue, func(x, y turnRequest) int { return x.rank() - y.rank() })
	changes := []core.Change{{Entity: a.entity, Expected: a.job.Version, Before: a.job}}
	for size := 0; len(t.queue) > 0 && len(changes[0].Events) < groupEvents && size < groupBytes; {
		r := t.queue[0]
		if len(t.group) > 0 && (r.alone || t.group[0].alone) {
			break
		}
		t.queue[0], t.queue = turnRequest{}, t.queue[1:]
		events, err := r.decide(t.box, now)
		if err != nil {
			r.reply.Send(nil, err)
			continue
		}
		for i := range events {
			size += len(events[i].Attrs)
		}
		t.group, changes[0].Events = append(t.group, r), append(changes[0].Events, events...)
		if op := r.decision.Operation; changes[0].Operation == nil {
			changes[0].Operation = op
		} else if op != nil {
			changes = append(changes, core.Change{Entity: a.entity, Operation: op})
		}
	}
	changes[0].State = t.box.Job()
	return changes
}

// rank puts the changes that add messages last. The others may read the waiting messages from the journal, which does not
// have those of their own group yet.
func (r *turnRequest) rank() int {
	switch r.change.(type) {
	case *turnbox.Put, *turnbox.Settle:
		return 1
	}
	return 0
}

// decide decides the request, applies it to the box, and returns its encoded events.
func (r *turnRequest) decide(box *turnbox.Box, now time.Time) (events []entropy.Event, err error) {
	if r.decision, err = r.change.Decide(box, now); err != nil || len(r.decision.Events) == 0 {
		return nil, err
	}
	next, err := box.Job().Next(r.decision.Events)
	if err == nil && next.ActorRecord().TurnRecord().Result != nil {
		end, _ := next.Decide(jobs.Park{}, now) // it cannot fail
		r.decision.Events = append(r.decision.Events, end.Events...)
		next, err = next.Next(end.Events)
	}
	events = make([]entropy.Event, len(r.decision.Events))
	for i := 0; i < len(events) && err == nil; i++ {
		events[i], err = r.decision.Events[i].Envelope()
	}
	if err == nil {
		box.Follow(next, r.decision.Events)
	}
	return events, err
}

// onFlushed answers the group's requests with the result of its append. A conflict usually means that one of them repeats
// a key, so they are then tried one by one.
func (a *Actor) onFlushed(c *es.Context, err error) {
	t, group := a.turns, a.turns.group
	if t.group = nil; err == nil {
		a.job = t.box.Job()
	} else if !retry.Unrecorded(err) {
		a.job = nil
	}
	if entropy.ErrorCode(err) == entropy.CodeConflict && !group[0].alone {
		for i := range group {
			group[i].alone = true
		}
		t.queue, group = append(group, t.queue...), nil
	}
	for i := range group {
		d := &group[i].decision
		if group[i].reply.Send(d.Answer, err); err == nil {
			a.answerCommits(d.Events)
		}
	}
	if err != nil {
		_ = a.loadTurns(c) // the next request reports the error
	}
	if len(t.queue) > 0 {
		c.Self().Tell(flushTurns{})
	}
}

func (a *Actor) answerCommits(events []jobs.JobEvent) {
	if len(events) > 0 && events[0].Type == jobs.JobTurnsCommitted {
		a.answerWaiters(events[0].Attrs.Mail)
	}
}

// answerWaiters ends the waits for messages that have left the mailbox. The commit may be nil.
func (a *Actor) answerWaiters(commit *jobs.MailAttrs) {
	a.turns.waiters = slices.DeleteFunc(a.turns.waiters, func(w replyWaiter) bool {
		if w.number > a.job.Mail().Done {
			return false
		}
		if reply, found := turnbox.ReplyIn(commit, w.number); found {
			w.reply.Send(reply, nil)
		} else {
			w.reply.Send(a.job, nil)
		}
		return true
	})
}
