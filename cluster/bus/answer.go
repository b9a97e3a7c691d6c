package bus

import (
	"context"
	"sync"

	"github.com/nats-io/nats.go"
)

// Answer serves requests on a subject, which may contain wildcards, until ctx is done. It runs up to n calls of h
// at a time, and replies with their results. Requests are not stored, so a client that gets no reply must retry.
func (b *Bus) Answer(ctx context.Context, subject string, n int, h func(ctx context.Context, m Message) []byte) error {
	r, err := b.Subscribe(subject)
	if err != nil {
		return err
	}
	return r.Answer(ctx, n, h)
}

// Requests is a subscription to the requests on a subject. It ends when
// [Requests.Answer] returns or the bus is closed.
type Requests struct {
	bus *Bus
	sub *nats.Subscription
}

// Subscribe subscribes to the requests on a subject, which may contain wildcards.
// Requests that arrive after it returns wait in memory until [Requests.Answer] runs.
// If the bus is disconnected, the subscription takes effect when it connects.
func (b *Bus) Subscribe(subject string) (*Requests, error) {
	sub, err := b.nc.SubscribeSync(subject)
	if err != nil {
		return nil, busError("subscribe to requests on "+subject, err)
	}
	if b.nc.IsConnected() {
		_ = b.nc.FlushTimeout(requestTimeout) // on failure, the client resubscribes when it reconnects
	}
	return &Requests{bus: b, sub: sub}, nil
}

// Answer is like [Bus.Answer] for an existing subscription. Call it only once.
func (r *Requests) Answer(ctx context.Context, n int, h func(ctx context.Context, m Message) []byte) error {
	slots := make(chan struct{}, n)
	var answering sync.WaitGroup
	defer answering.Wait()
	for ctx.Err() == nil && r.sub.IsValid() {
		m, err := r.sub.NextMsgWithContext(ctx)
		if err != nil {
			continue // the loop's condition detects the errors that are permanent
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			continue
		}
		answering.Go(func() {
			defer func() { <-slots }()
			data := h(ctx, Message{Subject: m.Subject, ID: m.Header.Get(headerID), Data: m.Data, Header: m.Header})
			if m.Reply == "" {
				return
			}
			if err := m.Respond(data); err != nil {
				r.bus.cfg.Logger.Debug("an answer was not sent", "subject", m.Subject, "error", err)
			}
		})
	}
	<-ctx.Done()
	if err := r.sub.Unsubscribe(); err != nil && r.bus.nc.IsConnected() {
		return busError("unsubscribe from requests on "+r.sub.Subject, err)
	}
	return nil
}
