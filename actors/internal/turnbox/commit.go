package turnbox

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
)

// Commit stores an attempt's turns, which must have passed [Normalize]. Repeating it changes nothing. The answer
// is the number of rejected messages of which no sender learns, as an int, or nil for a repetition.
type Commit struct {
	Assignment entropy.AssignmentID
	jobs.TurnCommit
}

// Decide implements [Change].
func (c *Commit) Decide(b *Box, now time.Time) (d Decision, err error) {
	j, n := b.job, len(c.Turns)
	if err := CheckAttempt(j, c.Assignment); err != nil {
		return d, err
	}
	// Only this attempt can have advanced the position: a skip or a restore would have made it stale.
	if n > 0 && c.Turns[n-1].Number <= j.Mail().Done || n == 0 && c.Error == j.ActorRecord().LastError {
		return d, nil
	}
	m, err := b.commit(&c.TurnCommit, now)
	d.add(jobs.JobTurnsCommitted, now, entropy.JobAttrs{AssignmentID: c.Assignment, Mail: m})
	if err == nil {
		d.Answer, err = b.countUntold(c.Turns)
	}
	return d, err
}

// countUntold counts the turns that reject a message which neither answers an ask nor returns to a sending actor.
func (b *Box) countUntold(turns []jobs.TurnResult) (n int, _ error) {
	for i := range turns {
		if turns[i].Reject == "" {
			continue
		}
		m, err := b.at(i)
		if err != nil {
			return 0, err
		}
		if m.origin().Kind == "" && (m.Turn == nil || !m.Turn.Asked) {
			n++
		}
	}
	return n, nil
}

// Skip rejects the first waiting message at the owner's request.
type Skip jobs.SkipMail

// Decide implements [Change]. The job's own decision stops its attempt or ends its backoff.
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
	d := &draft{Inbox: j.ActorRecord().TurnRecord().Inbox, Error: c.Error, job: j, now: now}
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
