package job

import (
	"context"
	"errors"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/lossless"
)

// Actor makes a job an actor, which has its own token and a mailbox and can submit child jobs. Its handler uses these
// through [Run.Lab], [Run.Parent] and [Receive]. While the actor has unfinished descendants, they may use its slot on
// the worker. They are canceled if the actor is canceled or fails. Children do not inherit the option.
func Actor() Option { return func(r *request) { r.Spec.Actor = true } }

// Persistent makes a job an [Actor] that is held instead of failing. It keeps its state, mailbox and children, raises an
// alarm, and retries at growing intervals. Any actor is held once it calls [Load] or [Save], except after an error from [Permanent].
func Persistent() Option { return func(r *request) { r.Spec.Actor, r.Spec.Persistent = true, true } }

// Key sets a message's idempotency key. Without one, the sender's next attempt sends a duplicate.
func Key(key string) entropy.SendOption { return entropy.WithKey(key) }

// Delay delivers a message after d. An actor's next attempt does not send it again, unless the
// actor has saved its state in between.
func Delay(d time.Duration) entropy.SendOption {
	return func(m *jobs.Outgoing) { m.Delay = Duration(max(d, 1)) }
}

// ErrNotActor is returned when an actor-only function is called outside an actor's handler.
var ErrNotActor = errors.New("this job is not an actor: define it with job.Actor()")

// Lab returns a client that acts as this actor. Jobs started through it become the actor's children, and it can access
// only the actor's own job tree. Lab panics with [ErrNotActor] if the job is not an actor.
func (r *Run) Lab() Lab {
	if r == nil || r.Own == nil {
		panic(ErrNotActor)
	}
	return r.Own
}

// Parent returns the actor that submitted this one, or nil if there is none. Send and Ask on a nil handle return an
// error.
func (r *Run) Parent() *Handle {
	if r == nil || r.Own == nil || r.Env[jobs.EnvParentID] == "" {
		return nil
	}
	return entropy.Attach(r.Own, ID(r.Env[jobs.EnvParentID]))
}

// Self returns a handle for the current actor. Sending it a message with [Delay] sets a timer.
func (r *Run) Self() *Handle { return entropy.Attach(r.Lab(), r.JobID) }

// ownLab returns the client that acts as the actor, or ErrNotActor.
func ownLab(r *Run) (Lab, error) {
	if r == nil || r.Own == nil {
		return nil, ErrNotActor
	}
	return r.Own, nil
}

// Message is one message from an actor's mailbox.
type Message[T any] struct {
	Number uint64 // from 1, in the order in which the messages were stored
	Body   T
	From   *Handle // the actor that sent it; nil if it came from outside
	// Ended is set if this is not a message but a notice that a child has ended; see [Ends]. It holds the child's final
	// state, and From refers to the child.
	Ended entropy.State

	to *Run
}

// Reply answers the message; see [entropy.Handle.Ask]. Only the first reply counts. Later ones, such as from another
// attempt, are ignored.
func (m Message[T]) Reply(ctx context.Context, body any) error {
	s, err := ownLab(m.to)
	if err != nil {
		return err
	}
	encoded, err := lossless.Marshal("reply", body)
	if err != nil {
		return err
	}
	return s.Reply(ctx, m.to.JobID, m.Number, jobs.MailReply{Body: encoded})
}

// Done permanently discards the messages up to and including the given number, which makes room in the mailbox. Later
// attempts cannot receive them. An attempt may resume from any retained checkpoint, so discard only messages that were
// processed before the oldest one was saved.
func (r *Run) Done(ctx context.Context, through uint64) error {
	s, err := ownLab(r)
	if err != nil {
		return err
	}
	return s.DoneWithMail(ctx, r.JobID, jobs.MailDone{Through: through})
}

// Snooze returns an error that ends the attempt without counting it as a failure. The job runs again after d, at most a
// day. A job with NoRetry fails instead.
func Snooze(d time.Duration) error {
	return &Verdict{Err: errors.New("it asked to run again later"), After: d, Snooze: true}
}
