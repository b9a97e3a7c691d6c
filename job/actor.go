package job

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Actor gives a job a token, children and a mailbox. Its handler reaches them through [Run.Lab],
// [Run.Parent] and [Receive]. While it has unfinished descendants it lends its slot to them, and
// they are canceled if it is canceled or fails. Children do not inherit the option.
func Actor() Option { return func(r *request) { r.Spec.Actor = true } }

// Key makes a repeat of a message harmless. Without it, the sender's next attempt sends again.
func Key(key string) entropy.SendOption { return entropy.WithKey(key) }

// ErrNotActor is the error of a call that only an actor's handler may make.
var ErrNotActor = errors.New("this job is not an actor: define it with job.Actor()")

// Lab returns the cluster as this actor sees it: the jobs that it starts there are its children,
// and it reaches no other tree. It panics with [ErrNotActor] in any other job.
func (r *Run) Lab() Lab {
	if r == nil || r.Own == nil {
		panic(ErrNotActor)
	}
	return r.Own
}

// Parent returns the actor that submitted this one. Otherwise it returns nil, whose Send and Ask
// return an error.
func (r *Run) Parent() *Handle {
	if r == nil || r.Own == nil || r.Env[entropy.EnvParentID] == "" {
		return nil
	}
	return entropy.Attach(r.Own, ID(r.Env[entropy.EnvParentID]))
}

func (r *Run) mailbox() (entropy.ActorService, error) {
	if r != nil {
		if s, ok := r.Own.(entropy.ActorService); ok {
			return s, nil
		}
	}
	return nil, ErrNotActor
}

// Message is one message from an actor's mailbox.
type Message[T any] struct {
	Number uint64 // from 1, in the order in which the messages were stored
	Body   T
	From   *Handle // the actor that sent it; nil if it came from outside

	to *Run
}

// Reply answers the message; see [entropy.Handle.Ask]. The first reply counts, and later ones,
// as by another attempt, are ignored.
func (m Message[T]) Reply(ctx context.Context, body any) error {
	s, err := m.to.mailbox()
	if err != nil {
		return err
	}
	encoded, err := json.Marshal(body)
	if err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "cannot encode the reply as JSON: %v", err)
	}
	return s.Reply(ctx, m.to.JobID, m.Number, entropy.MailReply{Body: encoded})
}

// Done gives up the messages through a number for good, which makes room in the mailbox. No
// later attempt gets them, so give up only what the oldest kept checkpoint covers.
func (r *Run) Done(ctx context.Context, through uint64) error {
	s, err := r.mailbox()
	if err != nil {
		return err
	}
	return s.DoneWithMail(ctx, r.JobID, entropy.MailDone{Through: through})
}

// ReceiveOption changes what [Receive] yields.
type ReceiveOption func(*entropy.MailQuery)

// WhileChildren ends [Receive] when all children have ended and all messages are read.
func WhileChildren(q *entropy.MailQuery) { q.WhileChildren = true }

// After starts [Receive] after the message with a number, such as the one saved with a checkpoint.
func After(number uint64) ReceiveOption { return func(q *entropy.MailQuery) { q.After = &number } }

// Receive yields the messages of the current actor in order, and waits for more until ctx ends.
// Reading removes nothing: each attempt starts with the oldest message that is not done, and
// each call continues after the last message that this attempt got.
//
// A body that is not a T is yielded as an error beside the rest of its message, and the
// sequence goes on. Any other error ends it.
func Receive[T any](ctx context.Context, options ...ReceiveOption) iter.Seq2[Message[T], error] {
	return func(yield func(Message[T], error) bool) {
		r := Current(ctx)
		s, err := r.mailbox()
		if err != nil {
			yield(Message[T]{}, err)
			return
		}
		q := entropy.MailQuery{JobID: r.JobID, After: r.received.Load(), Wait: entropy.MaxWait / 2}
		for _, option := range options {
			option(&q)
		}
		for {
			page, err := s.Receive(ctx, q)
			if ctx.Err() != nil {
				err = context.Cause(ctx)
			}
			if err != nil {
				yield(Message[T]{}, err)
				return
			}
			for _, mail := range page.Messages {
				q.After = new(mail.Number)
				if r.received.Store(q.After); !yield(decodeMail[T](r, &mail)) {
					return
				}
			}
			if q.WhileChildren && page.Children == 0 && len(page.Messages) == 0 {
				return
			}
		}
	}
}

func decodeMail[T any](r *Run, mail *entropy.Mail) (Message[T], error) {
	m := Message[T]{Number: mail.Number, to: r}
	if mail.From != "" {
		m.From = entropy.Attach(r.Own, mail.From)
	}
	if err := json.Unmarshal(mail.Body, &m.Body); err != nil {
		return m, fmt.Errorf("message %d is not a %T: %w", m.Number, m.Body, err)
	}
	return m, nil
}

// Snooze returns an error that ends the attempt without spending one: the job runs again after
// d, at most a day. A job that may not be retried fails.
func Snooze(d time.Duration) error {
	return &Verdict{Err: errors.New("it asked to snooze, but it cannot run again"), After: d, Snooze: true}
}
