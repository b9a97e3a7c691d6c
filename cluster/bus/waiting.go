package bus

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"
)

// Waiting returns how many executors ask for orders of a command at this moment.
func (b *Bus) Waiting(ctx context.Context, command string) (int, error) {
	c, err := b.js.Consumer(ctx, StreamOrders, CommandConsumer(command))
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, busError("look up the executors waiting for orders of "+command, err)
	}
	return c.CachedInfo().NumWaiting, nil
}
