package turnbox

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/turnlog"
)

// A canceled job rejects its waiting messages, which tells their senders. Returned sends and the ends of children have no
// sender to tell, so the job keeps them in its commits, for the job that may bring the actor back.

// Keep is a [Put] for a job that was canceled. It is only for messages that the job itself has caused.
type Keep struct{ *Put }

// Decide implements [Change].
func (k Keep) Decide(b *Box, now time.Time) (d Decision, _ error) {
	j := b.job
	c := &turnlog.Commit{Inbox: j.ActorRecord().TurnRecord().Inbox}
	for _, body := range k.Bodies {
		c.Kept = append(c.Kept, turnlog.Message{Origin: *k.Origin, From: string(k.From), Body: body})
	}
	d.add(jobs.JobTurnsCommitted, now, entropy.JobAttrs{Mail: &jobs.MailAttrs{Number: j.Mail().Done, Turn: &turnlog.Attrs{Commit: c}}})
	k.receipt(&d, Receipt{Job: j.ID, Created: j.CreatedAt.UnixMilli(), Number: j.Mail().Done, Version: j.Version + 1})
	return d, nil
}

// ErrIncomplete means that the journal lacks an event that a canceled actor would need to continue.
var ErrIncomplete = errors.New("an event of the actor is missing from the journal")

// Remains is what a canceled job has left for the next job of its actor.
type Remains struct {
	jobs.ResumeActor
	Awaited []string // the children whose ends did not reach its mailbox
}

// Remains reads what a canceled job has left. It fails with [ErrIncomplete] rather than return only a part.
func (read Events) Remains(ctx context.Context, j *entropy.Job) (r Remains, err error) {
	a := j.ActorRecord()
	if r, err = read.afterEnd(ctx, j); err != nil {
		return r, err
	}
	commits := map[uint64]*jobs.MailAttrs{}
	commit := func(version uint64) (*jobs.MailAttrs, error) {
		if commits[version] == nil {
			e, err := read.FindCommit(ctx, j.ID, version)
			if err == nil && e.Type == "" {
				err = ErrIncomplete
			}
			commits[version] = e.Attrs.Mail
			return e.Attrs.Mail, err
		}
		return commits[version], nil
	}
	if a.Saved != 0 {
		saved, err := commit(a.Saved)
		if err != nil {
			return r, err
		}
		r.State = saved.Body
	}
	for _, t := range a.Timers {
		set, err := commit(t.Version)
		if err != nil {
			return r, err
		}
		r.Named.Timers = append(r.Named.Timers, turnlog.Timer{Name: t.Name, At: t.At, Bytes: t.Bytes, Body: timerBody(set, t.Name)})
	}
	return r, nil
}

// afterEnd reads a job's final event and the commits that follow it.
func (read Events) afterEnd(ctx context.Context, j *entropy.Job) (r Remains, _ error) {
	for version := j.Version; version > 0; version-- {
		events, err := read(ctx, j.ID, version, version)
		if err != nil {
			return r, err
		}
		if len(events) == 0 {
			break
		}
		e, err := jobs.DecodeJobEvent(events[0])
		if err != nil {
			return r, err
		}
		switch e.Type {
		case jobs.JobTurnsCommitted:
			kept := e.Attrs.Mail.Turn.Commit.Kept
			slices.Reverse(kept)
			r.Named.Messages = append(r.Named.Messages, kept...)
		case entropy.JobCanceled, entropy.JobFailed:
			if slices.Reverse(r.Named.Messages); e.Attrs.Actor != nil {
				r.Awaited = e.Attrs.Actor.Awaited
			}
			return r, nil
		}
	}
	return r, ErrIncomplete
}

// AddEnd appends the end of a child to the messages.
func (r *Remains) AddEnd(end *jobs.ChildEnd) error {
	body, err := json.Marshal(end)
	r.Named.Messages = append(r.Named.Messages, turnlog.Message{Origin: turnlog.Origin{Child: string(end.ID)}, From: string(end.ID), Body: body})
	return err
}

// Size returns the bytes of the state, timers and messages.
func (r *Remains) Size() int {
	n := len(r.State)
	for _, t := range r.Named.Timers {
		n += len(t.Body)
	}
	for _, m := range r.Named.Messages {
		n += len(m.Body) + Overhead
	}
	return n
}
