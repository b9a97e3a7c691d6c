package fabric

import (
	"context"
	"encoding/json"

	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/cluster/cloudevent"
)

// openRequest makes an envelope of a request that is a CloudEvent. It reports whether it
// could, and notes why not: a dead letter then has all that the message said.
func openRequest(m *bus.Message) bool {
	var err error
	if m.Data, err = cloudevent.Envelope(m.Header, m.Data); err != nil {
		m.Note = err
	}
	return err == nil
}

// takeEvent takes an event from outside into the ledger.
func (c *Control) takeEvent(ctx context.Context, m bus.Message) bus.Disposition {
	doc := cloudevent.Document(m.Header, m.Data)
	if _, err := c.inbox.Take(ctx, "nats:"+m.Subject, []json.RawMessage{doc}); err != nil || c.barrier(ctx) != nil {
		return bus.Later(0)
	}
	return bus.Ack()
}
