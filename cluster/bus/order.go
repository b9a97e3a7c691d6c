package bus

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
)

// ownSuffix marks the control plane's own queues. No command name can contain it.
const ownSuffix = "@fabric"

// OwnQueue returns the name of the queue from which the control plane's built-in executor takes a command's
// orders. Use it in place of the command name, as in [Bus.EnsureCommand] and [CommandConsumer].
func OwnQueue(command string) string { return command + ownSuffix }

// PublishOrder queues an order (the message that tells an executor to run an action), unless the order with m.ID is
// still queued. If it was consumed but never reported on, it is stored again. That copy gets a derived ID, because
// JetStream would drop the same ID as a duplicate.
func (b *Bus) PublishOrder(ctx context.Context, m Message) error {
	if err := b.checkSpace(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	for first := m.ID; ; {
		ack, err := b.js.PublishMsg(ctx, b.natsMsg(m))
		if err != nil || !ack.Duplicate {
			return b.publishError(m.Subject, err)
		}
		s, err := b.js.Stream(ctx, StreamOrders)
		if err != nil {
			return busError("look for an order", err)
		}
		if _, err = s.GetMsg(ctx, ack.Sequence); !errors.Is(err, jetstream.ErrMsgNotFound) {
			return b.publishError(m.Subject, err)
		}
		m.ID = fmt.Sprintf("%s-%d", first, ack.Sequence)
	}
}
