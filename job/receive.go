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
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// ReceiveOption configures [Receive].
type ReceiveOption func(*jobs.MailQuery)

// WhileChildren ends [Receive] when all children have ended and all messages are read.
func WhileChildren(q *jobs.MailQuery) { q.WhileChildren = true }

// Ends makes [Receive] also yield a notice when a child ends. Notices and messages form one ordered sequence.
func Ends(q *jobs.MailQuery) { q.Ends = new(uint64) }

// Idle ends [Receive] when nothing has arrived for d, which may be 0; see [Sleep]. For a timeout that must occur at the
// same point in the message sequence in every attempt, use [Delay].
func Idle(d time.Duration) ReceiveOption { return func(q *jobs.MailQuery) { q.Wait = d } }

// After starts [Receive] after the given message number, such as one saved with a checkpoint.
func After(number uint64) ReceiveOption { return func(q *jobs.MailQuery) { q.After = &number } }

// confirmTimeout limits the final request in which [Receive] marks messages as read, since its context may have ended by then.
const confirmTimeout = 5 * time.Second

// Receive yields the current actor's messages in order, and waits for more until ctx is done. Each attempt starts after
// the last message covered by [Save] or [Run.Done], and each call continues where the attempt left off. Nested and
// concurrent loops share the mailbox: each message goes to one of them.
//
// If a body cannot be decoded as a T, Receive yields the message together with an error and continues. If the loop
// stops at that point, the message is rejected: its sender and the job's owner are told, and it is not delivered again.
// Returning that error restarts the handler without counting a failure. Any other error ends the sequence.
func Receive[T any](ctx context.Context, options ...ReceiveOption) iter.Seq2[Message[T], error] {
	return func(yield func(Message[T], error) bool) {
		r := Current(ctx)
		s, err := ownLab(r)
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
				wrong.Snooze = s.Reply(ctx, r.JobID, m.Number, jobs.MailReply{Reject: fmt.Sprintf("it does not have the type %T", m.Body)}) == nil
			}
			return
		}
	}
}

// receive yields raw mailbox entries and advances the attempt's position.
func (r *Run) receive(ctx context.Context, s jobs.ActorService, options []ReceiveOption) iter.Seq2[jobs.Mail, error] {
	return func(yield func(jobs.Mail, error) bool) {
		in := r.newReceiver(s, options)
		defer in.confirm(ctx)
		for idle, since := in.query.Wait, time.Now(); ; {
			left := max(0, idle-time.Since(since))
			if idle != math.MaxInt64 {
				in.query.Timeout, in.query.Final = &idle, left <= service.MaxWait/2
			}
			page, err := in.next(ctx, min(left, service.MaxWait/2))
			if err = cmp.Or(context.Cause(ctx), err); err != nil {
				yield(jobs.Mail{}, err)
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
	service        jobs.ActorService
	query          jobs.MailQuery
	messages, ends cursor
	confirmed      *uint64 // last position reported to the control plane as read, which each request does through its After field
}

func (r *Run) newReceiver(s jobs.ActorService, options []ReceiveOption) *receiver {
	in := &receiver{service: s, query: jobs.MailQuery{JobID: r.JobID, Wait: math.MaxInt64}, messages: newCursor(&r.received)}
	for _, option := range options {
		option(&in.query)
	}
	r.ends.CompareAndSwap(nil, in.query.Ends)
	in.ends, in.messages.after = newCursor(&r.ends), cmp.Or(in.query.After, in.messages.after)
	in.confirmed = in.messages.after
	return in
}

// next fetches the page that follows the attempt's current position.
func (in *receiver) next(ctx context.Context, wait time.Duration) (jobs.MailPage, error) {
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
		// A conflict can mean that another loop has called Save; retry from there.
		if entropy.ErrorCode(err) != entropy.CodeConflict || !in.messages.catchUp() {
			return page, err
		}
	}
}

func (in *receiver) take(mail *jobs.Mail) bool {
	if mail.Ended != "" {
		return in.ends.take(mail.Seq)
	}
	return in.messages.take(mail.Number)
}

// confirm tells the control plane that the last messages were received. They would otherwise count as unread.
func (in *receiver) confirm(ctx context.Context) {
	if in.messages.after != in.confirmed {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), confirmTimeout)
		defer cancel()
		_, _ = in.service.Receive(last, jobs.MailQuery{JobID: in.query.JobID, After: in.messages.after, Confirm: true})
	}
}

func decodeMail[T any](r *Run, mail *jobs.Mail) (Message[T], error) {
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
