package job

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/entropy-fabric/entropy"
)

// Actor gives a job a token, children and a mailbox. Its handler reaches them through [Run.Lab],
// [Run.Parent] and [Receive]. While it has unfinished descendants it lends its slot to them, and
// they are canceled if it is canceled or fails. Children do not inherit the option.
func Actor() Option { return func(r *request) { r.Spec.Actor = true } }

// Key makes a repeat of a message harmless. Without it, the sender's next attempt sends again.
func Key(key string) entropy.SendOption { return entropy.WithKey(key) }

// Delay delivers a message after d. An actor's next attempt does not send it again, unless the
// actor has saved its state in between.
func Delay(d time.Duration) entropy.SendOption {
	return func(m *entropy.Outgoing) { m.Delay = Duration(max(d, 1)) }
}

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

// Self returns the current actor, to which it can send a timer; see [Delay].
func (r *Run) Self() *Handle { return entropy.Attach(r.Lab(), r.JobID) }

// serviceOf returns one of the services that only an actor has.
func serviceOf[S any](r *Run) (none S, _ error) {
	if r != nil {
		if s, ok := r.Own.(S); ok {
			return s, nil
		}
	}
	return none, ErrNotActor
}

// Message is one message from an actor's mailbox.
type Message[T any] struct {
	Number uint64 // from 1, in the order in which the messages were stored
	Body   T
	From   *Handle // the actor that sent it; nil if it came from outside
	// Ended is set if this is no message, but the end of the child From; see [Ends].
	Ended entropy.State

	to *Run
}

// Reply answers the message; see [entropy.Handle.Ask]. The first reply counts, and later ones,
// as by another attempt, are ignored.
func (m Message[T]) Reply(ctx context.Context, body any) error {
	s, err := serviceOf[entropy.ActorService](m.to)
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
	s, err := serviceOf[entropy.ActorService](r)
	if err != nil {
		return err
	}
	return s.DoneWithMail(ctx, r.JobID, entropy.MailDone{Through: through})
}

// Snooze returns an error that ends the attempt without spending one: the job runs again after
// d, at most a day. A job that may not be retried fails.
func Snooze(d time.Duration) error {
	return &Verdict{Err: errors.New("it asked to run again later"), After: d, Snooze: true}
}
