package executor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	ordersStream = "ACTIONS_ORDERS"
	pullFor      = 30 * time.Second // how long one pull waits at the server
	ackWait      = 30 * time.Second // default if the consumer has no AckWait; see docs/actions/writing-an-executor.md
	callTimeout  = 5 * time.Second
	maxKind      = 64 // maximum length of a failure kind, in bytes
)

// pull fetches a command's orders one at a time while a slot is free, until ctx is done. If another command takes the
// last slot first, the order is NAKed immediately, so that any executor can take it.
func (r *run) pull(ctx context.Context, h *handler) {
	var consumer jetstream.Consumer
	slots := r.slotsFor(h)
	backoff, pause := retry.Backoff{First: 100 * time.Millisecond, Max: 5 * time.Second}, time.Duration(0)
	for ctx.Err() == nil {
		if pause > 0 {
			_ = retry.SleepOrWake(ctx, pause, r.reconnected()) // ends early when the connection is back; the loop checks ctx
		}
		if slots.wait(ctx) != nil {
			return
		}
		var err error
		if consumer == nil {
			consumer, err = r.consumer(ctx, h.command)
		}
		var msg jetstream.Msg
		if err == nil {
			msg, err = r.next(ctx, consumer)
		}
		switch {
		case err != nil && ctx.Err() == nil:
			consumer = nil  // the consumer may have been recreated
			if pause == 0 { // log only once per outage
				r.log.Warn("cannot fetch orders", slog.String("command", h.command), slog.Any("error", err))
				backoff.Reset()
			}
			pause = backoff.Next()
			for _, call := range []string{"INFO", "MSG.NEXT"} {
				r.checkForbidden(fmt.Sprintf("$JS.API.CONSUMER.%s.%s.%s", call, ordersStream, r.conf.Consumer(h.command)))
			}
		case msg == nil:
			pause = 0
		case !slots.take():
			pause = 0
			msg.Nak()
		default:
			pause = 0
			wait := consumer.CachedInfo().Config.AckWait
			r.running.Go(func() {
				defer slots.give()
				r.takeOrder(h, msg, wait)
			})
		}
	}
}

// slotsFor returns the slot pool that a handler uses.
func (r *run) slotsFor(h *handler) *slots {
	if h.slots != nil {
		return h.slots
	}
	return r.slots
}

func (r *run) consumer(ctx context.Context, command string) (jetstream.Consumer, error) {
	ctx, done := context.WithTimeout(ctx, callTimeout)
	defer done()
	return r.js.Consumer(ctx, ordersStream, r.conf.Consumer(command))
}

// next waits for one order. It returns nil on timeout, and after a reconnect, which discards the pull request.
func (r *run) next(ctx context.Context, c jetstream.Consumer) (jetstream.Msg, error) {
	ctx, done := context.WithTimeout(ctx, pullFor)
	defer done()
	back := r.reconnected()
	batch, err := c.Fetch(1, jetstream.FetchContext(ctx))
	if err != nil {
		return nil, err
	}
	select {
	case msg := <-batch.Messages():
		if msg != nil {
			return msg, nil
		}
		if err := batch.Error(); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return nil, err
		}
		return nil, nil
	case <-back:
		return nil, nil
	}
}

// decode parses an order. Only the control plane can publish orders, so a parse error indicates a version mismatch.
func decode(data []byte, command string) (*record, error) {
	r := new(record)
	if err := json.Unmarshal(data, &r.Event); err != nil {
		return nil, fmt.Errorf("the envelope: %w", err)
	}
	if err := json.Unmarshal(r.Event.Attrs, &r.Order); err != nil {
		return nil, fmt.Errorf("the order: %w", err)
	}
	r.Event.Attrs = nil
	switch o := &r.Order; {
	case o.ActionID == "" || o.AttemptID == "":
		return nil, errors.New("it has no action ID or attempt ID")
	case o.Command != command:
		return nil, fmt.Errorf("it is for the command %q", o.Command)
	case o.RemainingMS < 0 || o.TimeoutMS < 0 || o.HeartbeatMS < 0:
		return nil, errors.New("it has negative times")
	}
	most := actions.MaxTTL.Milliseconds() // cap the values, so that they cannot overflow a time.Duration
	r.Order.RemainingMS, r.Order.TimeoutMS = min(r.Order.RemainingMS, most), min(r.Order.TimeoutMS, most)
	return r, nil
}

// envelope wraps a report in an event of the given type.
func (r *run) envelope(typ string, rec *record, rep actions.ActionReport) *entropy.Event {
	rep.ActionID, rep.AttemptID, rep.Executor = rec.Order.ActionID, rec.Order.AttemptID, r.conf.Name
	attrs, err := json.Marshal(rep)
	if err != nil {
		panic(fmt.Sprintf("a report has no JSON: %v", err)) // cannot happen: Result is valid JSON and Percent is never NaN
	}
	return &entropy.Event{ID: entropy.NewID(), TS: time.Now().UTC(), Type: typ, EntityID: rec.Event.EntityID,
		CorrelationID: rec.Event.CorrelationID, CausationID: rec.Event.ID,
		Source: entropy.Source{System: "executor", NS: map[string]string{"executor": r.conf.Name}},
		Tags:   rec.Event.Tags, Attrs: attrs, Schema: 1}
}

// failed builds the event that reports a failed attempt.
func (r *run) failed(rec *record, f Failure, took time.Duration) *entropy.Event {
	return r.envelope(actions.ActionFailedType, rec, actions.ActionReport{
		Error: human.Cut(f.Error(), jobs.MaxMessage), Kind: human.Cut(f.Kind, maxKind), Final: f.Final, Result: f.result,
		RetryAfter: min(max(f.After, 0), actions.MaxTTL).Milliseconds(), DurationMS: took.Milliseconds()})
}
