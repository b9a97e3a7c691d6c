package turnbox

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
)

// Commit stores the turns of a loan, which must have passed [Normalize]. It changes nothing if the actor has moved on, so
// the first commit for a position wins. The answer is a [Committed].
type Commit struct {
	jobs.TurnCommit
	From   Position
	Runner *entropy.Job // nil if the control plane reports the failure of a turn
	Kind   *jobs.ActorKind

	Crashed bool // see jobs.FailTurn
}

// Committed is the answer to a [Commit].
type Committed struct {
	Job    *entropy.Job // as it was before
	Untold int          // the rejected messages of which no sender learns
}

// Decide implements [Change].
func (c *Commit) Decide(b *Box, now time.Time) (d Decision, err error) {
	j := b.job
	if !IsOf(j, c.Kind) {
		return d, entropy.Errorf(entropy.CodeNotFound, "job %s is not an actor of kind %s", j.ID, c.Kind.Name)
	}
	if j.State != entropy.Scheduled || PositionOf(j) != c.From {
		return d, nil
	}
	answer := Committed{Job: j}
	if answer.Untold, err = b.countUntold(c.Turns); err != nil {
		return d, err
	}
	turns, failed := c.TurnCommit, uint64(0)
	if asker, number := c.failedAsk(b); asker != nil {
		turns.Turns, failed = append(slices.Clip(c.Turns), jobs.TurnResult{Number: number, Reject: c.Error}), number
		if key := asker.Key; key.ID != "" {
			key.Undone, d.Operation = true, &key
		}
	}
	if d.Answer = answer; len(turns.Turns) > 0 {
		m, err := b.commit(&turns, now)
		if err != nil {
			return d, err
		}
		replies := m.Turn.Commit.Replies
		replies[len(replies)-1].Failed = failed != 0
		d.add(jobs.JobTurnsCommitted, now, entropy.JobAttrs{Principal: core.Entity(entropy.KindJob, string(c.Runner.ID)), Mail: m})
	}
	if c.Error == "" || failed != 0 {
		return d, nil
	}
	return d, c.retry(&d, j, now)
}

// IsOf reports whether j is an actor of a kind.
func IsOf(j *entropy.Job, k *jobs.ActorKind) bool {
	return j.Spec.Named != nil && j.Spec.Named.Kind == k.Name && j.TenantName() == k.Tenant
}

// failedAsk returns the caller who gets the commit's error instead of a retry, if any, and the number of their message.
func (c *Commit) failedAsk(b *Box) (*Asker, uint64) {
	if c.Error == "" || c.RetryAfter != nil || len(c.Turns) >= Waiting(b.job) {
		return nil, 0
	}
	gaps := b.job.ActorRecord().Gaps
	number := gaps.Number(gaps.Count(c.From.Done) + uint64(len(c.Turns)) + 1)
	return b.asker(number), number
}

// retry adds the failure of the turn that follows those in d.
func (c *Commit) retry(d *Decision, j *entropy.Job, now time.Time) error {
	j, err := j.Next(d.Events)
	if err != nil || Waiting(j) == 0 {
		return err
	}
	fail := jobs.FailTurn{Kind: &c.Kind.Spec, Message: c.Error, Crashed: c.Crashed}
	if c.RetryAfter != nil {
		fail.After = max(c.RetryAfter.D(), 0)
	}
	failure, err := j.Decide(fail, now)
	d.Events = append(d.Events, failure.Events...)
	return err
}

// countUntold counts the turns that reject a message which neither has a waiting caller nor returns to a sending actor.
func (b *Box) countUntold(turns []jobs.TurnResult) (n int, _ error) {
	for i := range min(len(turns), Waiting(b.job)) {
		if turns[i].Reject == "" {
			continue
		}
		m, err := b.at(i)
		if err != nil {
			return 0, err
		}
		if m.origin().Kind == "" && b.asker(m.Number) == nil {
			n++
		}
	}
	return n, nil
}

// Skip rejects the first waiting message at the owner's request.
type Skip jobs.SkipMail

// Decide implements [Change]. The job's own decision ends its backoff.
func (s Skip) Decide(b *Box, now time.Time) (d Decision, err error) {
	if d.Decision, err = b.job.Decide(jobs.SkipMail(s), now); err != nil || d.Repeat {
		return d, err
	}
	e := &d.Events[0]
	e.Type = jobs.JobTurnsCommitted
	e.Attrs.Mail, err = b.commit(&jobs.TurnCommit{Turns: []jobs.TurnResult{{Number: s.Number, Reject: e.Attrs.Mail.Rejected}}}, now)
	return d, err
}

// Drain rejects the next batch of the messages that a job left in its mailbox when it ended.
type Drain struct{}

// Decide implements [Change].
func (Drain) Decide(b *Box, now time.Time) (d Decision, err error) {
	n := min(Waiting(b.job), batchMessages)
	if n == 0 || !b.job.State.Terminal() {
		return d, nil
	}
	var c jobs.TurnCommit
	for i, size := 0, int64(0); i < n && size < batchBytes; i++ {
		m, err := b.at(i)
		if err != nil {
			return d, err
		}
		size += m.Bytes
		c.Turns = append(c.Turns, jobs.TurnResult{Number: m.Number, Reject: "the actor ended (" + string(b.job.State) + ") before it handled the message"})
	}
	m, err := b.commit(&c, now)
	d.add(jobs.JobTurnsCommitted, now, entropy.JobAttrs{Mail: m})
	return d, err
}

// commit returns the attributes of the event for turns that handle the first waiting messages. The new position also
// covers any void messages that follow them, so the first waiting message is never void.
func (b *Box) commit(c *jobs.TurnCommit, now time.Time) (*jobs.MailAttrs, error) {
	j, waiting := b.job, Waiting(b.job)
	if len(c.Turns) > waiting {
		return nil, entropy.Errorf(entropy.CodeConflict, "the commit has %d turns, but job %s has %d waiting messages", len(c.Turns), j.ID, waiting)
	}
	d := &draft{Inbox: j.ActorRecord().TurnRecord().Inbox, job: j, now: now}
	event := &jobs.MailAttrs{Number: j.Mail().Done, Turn: &turnlog.Attrs{Commit: &d.Commit}}
	for i := range waiting {
		m, err := b.at(i)
		if err != nil {
			return nil, err
		}
		if i >= len(c.Turns) && !d.voids(m) {
			break
		}
		if i < len(c.Turns) {
			if c.Turns[i].Number != m.Number {
				return nil, entropy.Errorf(entropy.CodeConflict, "the next message of job %s is %d, not %d", j.ID, m.Number, c.Turns[i].Number)
			}
			if err := d.addTurn(m, &c.Turns[i]); err != nil {
				return nil, err
			}
		}
		event.Number, d.Inbox, d.Freed = m.Number, m.version+1, d.Freed+m.Bytes
	}
	if event.Number == j.Mail().Last {
		d.Inbox, d.Freed = 0, j.Mail().Bytes
	}
	if d.Result == nil {
		event.Body, event.Bytes = c.State, int64(len(c.State))
	}
	return event, d.seal()
}

// voids reports whether m is the message of a timer that this commit or an earlier one has replaced or canceled.
func (d *draft) voids(m message) bool {
	name := m.origin().Timer
	return name != "" && (d.Result != nil || slices.ContainsFunc(d.Timers, func(t turnlog.Timer) bool { return t.Name == name }) ||
		!slices.ContainsFunc(d.job.ActorRecord().TurnRecord().Fired, func(t turnlog.Timer) bool { return t.Number == m.Number }))
}

// ReplyIn returns the reply to a message, if the given commit has it. The commit may be nil.
func ReplyIn(commit *jobs.MailAttrs, number uint64) (turnlog.Reply, bool) {
	if commit != nil {
		for _, r := range commit.Turn.Commit.Replies {
			if r.Number == number {
				return r, true
			}
		}
	}
	return turnlog.Reply{}, false
}
