package bus

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// proves A-3: an order (the message that tells an executor to run an action) is queued only once, even if it is
// published twice. After an executor has taken it, publishing it again queues it again.
func TestOrderIsGivenOutAgain(t *testing.T) {
	t.Parallel()
	b := start(t, Config{})
	must(t, b.EnsureCommand(t.Context(), "c"))
	consumer, err := b.js.Consumer(t.Context(), StreamOrders, CommandConsumer("c"))
	must(t, err)
	for range 3 {
		for range 2 {
			must(t, b.PublishOrder(t.Context(), Message{Subject: SubjectRequested + ".c", ID: "attempt", Data: []byte("x")}))
		}
		if n := len(stored(t, b, StreamOrders)); n != 1 {
			t.Fatalf("%d orders are stored", n)
		}
		order, err := consumer.Next(jetstream.FetchMaxWait(requestTimeout))
		must(t, err)
		must(t, order.DoubleAck(t.Context()))
	}
}
