package entropy

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
)

// SendOption configures a message.
type SendOption func(*Outgoing)

// WithKey sets a message's idempotency key, which also deduplicates across the sender's attempts; see [Outgoing].
func WithKey(key string) SendOption { return func(m *Outgoing) { m.Key = key } }

// actors returns the handle's service as an [ActorService]. It returns an error for a nil handle, which stands for the
// missing parent of a job or the missing sender of a message.
func (h *Handle) actors() (ActorService, error) {
	if h == nil {
		return nil, Errorf(CodeInvalid, "there is no such job: the parent or the sender is not an actor")
	}
	s, ok := h.service.(ActorService)
	if !ok {
		return nil, Errorf(CodeInvalid, "%T does not support messages or signals", h.service)
	}
	return s, nil
}

// Send stores body, as JSON, in the mailbox of the job, which must be an actor. It retries through a restart of the
// control plane without duplicating the message.
func (h *Handle) Send(ctx context.Context, body any, options ...SendOption) error {
	_, err := h.send(ctx, body, outgoing(options))
	return err
}

func outgoing(options []SendOption) Outgoing {
	m := Outgoing{Key: NewID()}
	for _, option := range options {
		option(&m)
	}
	return m
}

func (h *Handle) send(ctx context.Context, body any, m Outgoing) (sent Sent, err error) {
	s, err := h.actors()
	if err != nil {
		return sent, err
	}
	if m.Body, err = json.Marshal(body); err != nil {
		return sent, Errorf(CodeInvalid, "cannot encode the message as JSON: %v", err)
	}
	err = repeat(ctx, repeatFor, false, func() (err error) {
		sent, err = s.Send(ctx, h.id, m)
		return err
	})
	return sent, err
}

// Ask sends body, waits for the job's reply, and decodes it into reply. The context must have a
// deadline, because jobs that ask each other would wait forever. The message stays in the
// mailbox after an error.
func (h *Handle) Ask(ctx context.Context, body, reply any, options ...SendOption) error {
	if _, limited := ctx.Deadline(); !limited {
		return Errorf(CodeInvalid, "Ask needs a context with a deadline")
	}
	m := outgoing(options)
	if m.Delay > 0 {
		return Errorf(CodeInvalid, "Ask cannot delay a message")
	}
	sent, err := h.send(ctx, body, m)
	if err != nil {
		return err
	}
	s, _ := h.actors() // send has checked it
	var got MailReply
	for got.Body == nil {
		err := repeat(ctx, 0, true, func() (err error) {
			got, err = s.AwaitReply(ctx, h.id, sent.Number, MaxWait/2)
			return cmp.Or(err, got.CheckKey(m.Key))
		})
		if got.Body == nil && ctx.Err() != nil {
			return fmt.Errorf("job %s has not replied to message %d: %w", h.id, sent.Number, ctx.Err())
		}
		if err != nil {
			return err
		}
	}
	if err := json.Unmarshal(got.Body, reply); err != nil {
		return fmt.Errorf("the reply of job %s is not a %T: %w", h.id, reply, err)
	}
	return nil
}

// Signal sends a signal such as "USR1" to the main process of a running command. It does not retry: after
// [CodeUnknown], the signal may or may not have been sent.
func (h *Handle) Signal(ctx context.Context, name string) error {
	s, err := h.actors()
	if err != nil {
		return err
	}
	return s.Signal(ctx, h.id, SignalRequest{Signal: name})
}
