package job

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/entropy-fabric/entropy"
)

// ReceiveOption changes what [Receive] yields.
type ReceiveOption func(*entropy.MailQuery)

// WhileChildren ends [Receive] when all children have ended and all messages are read.
func WhileChildren(q *entropy.MailQuery) { q.WhileChildren = true }

// Ends makes [Receive] also yield the end of each child, in one order with the messages.
func Ends(q *entropy.MailQuery) { q.Ends = new(uint64) }

// Idle ends [Receive] when nothing has arrived for d, which may be 0; see [Sleep]. For a deadline
// that each attempt must meet at the same message, use [Delay].
func Idle(d time.Duration) ReceiveOption { return func(q *entropy.MailQuery) { q.Wait = d } }

// After starts [Receive] after the message with a number, such as the one saved with a checkpoint.
func After(number uint64) ReceiveOption { return func(q *entropy.MailQuery) { q.After = &number } }

// confirmTimeout bounds the last call of a [Receive] whose context may have ended.
const confirmTimeout = 5 * time.Second

// Receive yields the messages of the current actor in order, and waits for more until ctx ends.
// Each attempt starts after the last message that is saved or done, and each call continues after
// the last one that this attempt got. Nested and concurrent loops share the messages: each goes to one.
//
// A body that is not a T is yielded as an error beside the rest of its message, and the sequence
// goes on. If the loop ends there, the message is rejected: its sender and the job's owner are
// told, and no attempt gets it again. Returning that error restarts the handler at no cost.
// Any other error ends the sequence.
func Receive[T any](ctx context.Context, options ...ReceiveOption) iter.Seq2[Message[T], error] {
	return func(yield func(Message[T], error) bool) {
		r := Current(ctx)
		s, err := serviceOf[entropy.ActorService](r)
		if err != nil {
			yield(Message[T]{}, err)
			return
		}
		for mail, err := range r.receive(ctx, s, options) {
			if err != nil {
				yield(Message[T]{}, err)
				return
			}
			m, err := decodeMail[T](r, &mail)
			if yield(m, err) {
				continue
			}
			if wrong, ok := errors.AsType[*Verdict](err); ok {
				wrong.Snooze = s.Reply(ctx, r.JobID, m.Number, entropy.MailReply{Reject: fmt.Sprintf("it does not have the type %T", m.Body)}) == nil
			}
			return
		}
	}
}

// receive yields the actor's history, and moves the attempt's position along.
func (r *Run) receive(ctx context.Context, s entropy.ActorService, options []ReceiveOption) iter.Seq2[entropy.Mail, error] {
	return func(yield func(entropy.Mail, error) bool) {
		in := r.newReceiver(s, options)
		defer in.confirm(ctx)
		for idle, since := in.query.Wait, time.Now(); ; {
			left := max(0, idle-time.Since(since))
			if idle != math.MaxInt64 {
				in.query.Timeout, in.query.Final = &idle, left <= entropy.MaxWait/2
			}
			page, err := in.next(ctx, min(left, entropy.MaxWait/2))
			if err = cmp.Or(context.Cause(ctx), err); err != nil {
				yield(entropy.Mail{}, err)
				return
			}
			if len(page.Messages) == 0 && (in.query.WhileChildren && page.Children == 0 || page.TimedOut || in.query.Final && time.Since(since) >= idle) {
				return
			}
			for _, mail := range page.Messages {
				if in.take(&mail) && !yield(mail, nil) {
					return
				}
				since = time.Now()
			}
		}
	}
}

// receiver is the state of one receiving loop.
type receiver struct {
	service        entropy.ActorService
	query          entropy.MailQuery
	messages, ends cursor
	confirmed      *uint64 // a request confirms the messages before it
}

func (r *Run) newReceiver(s entropy.ActorService, options []ReceiveOption) *receiver {
	in := &receiver{service: s, query: entropy.MailQuery{JobID: r.JobID, Wait: math.MaxInt64}, messages: newCursor(&r.received)}
	for _, option := range options {
		option(&in.query)
	}
	r.ends.CompareAndSwap(nil, in.query.Ends)
	in.ends, in.messages.after = newCursor(&r.ends), cmp.Or(in.query.After, in.messages.after)
	in.confirmed = in.messages.after
	return in
}

// next returns the page after all that the attempt has received.
func (in *receiver) next(ctx context.Context, wait time.Duration) (entropy.MailPage, error) {
	q := in.query
	if in.ends.catchUp(); q.Ends != nil {
		q.Ends = in.ends.after
	}
	for in.messages.catchUp(); ; {
		q.After, q.Wait = in.messages.after, wait
		page, err := in.service.Receive(ctx, q)
		if err == nil {
			in.confirmed = q.After
		}
		if entropy.ErrorCode(err) != entropy.CodeConflict || !in.messages.catchUp() { // else another loop has saved a later position
			return page, err
		}
	}
}

func (in *receiver) take(mail *entropy.Mail) bool {
	if mail.Ended != "" {
		return in.ends.take(mail.Seq)
	}
	return in.messages.take(mail.Number)
}

// confirm reports the last messages, which would otherwise count as unread.
func (in *receiver) confirm(ctx context.Context) {
	if in.messages.after != in.confirmed {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), confirmTimeout)
		defer cancel()
		_, _ = in.service.Receive(last, entropy.MailQuery{JobID: in.query.JobID, After: in.messages.after, Confirm: true})
	}
}

func decodeMail[T any](r *Run, mail *entropy.Mail) (Message[T], error) {
	m := Message[T]{Number: mail.Number, Ended: mail.Ended, to: r}
	if mail.From != "" {
		m.From = entropy.Attach(r.Own, mail.From)
	}
	if mail.Ended != "" {
		return m, nil
	}
	if err := json.Unmarshal(mail.Body, &m.Body); err != nil {
		return m, &Verdict{Err: fmt.Errorf("message %d is not a %T: %w", m.Number, m.Body, err)}
	}
	return m, nil
}
