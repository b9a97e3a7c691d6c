package bus

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// A consumer publishes where its maker tells it to, with the server's own rights. So a
// reader's wish for one comes here first, and a subject that it names for deliveries
// is one in the reader's account, whatever it is called.

// The limits of readers' consumers.
const (
	maxConsumers  = 1000 // of one stream
	makesAtOnce   = 16
	pullAtMost    = 10 * time.Minute // may a pull wait for messages
	unusedAtMost  = 30 * day         // then a durable one is removed: the facts are no older
	deliverAnyBox = "any"
	deliverOwnBox = "own"
)

// inboxes are where consumers may deliver to in the account of a reader, by the token
// that stands for each in the control plane's account.
func inboxes(name string) map[string]string {
	return map[string]string{deliverAnyBox: "_INBOX", deliverOwnBox: Inbox(name)}
}

// delivered returns the subject in the control plane's account from which an inbox in
// a reader's account hears; false when it is no inbox.
func delivered(name, subject string) (string, bool) {
	for token, box := range inboxes(name) {
		if rest, ok := strings.CutPrefix(subject, box+"."); ok && rest != "" {
			return subjectDelivered + "." + name + "." + token + "." + rest, true
		}
	}
	return "", false
}

// makeConsumer answers a reader who wants a consumer: subjectConsumers.<reader>.<stream>,
// and what follows the stream in the server's own subject.
func (b *Bus) makeConsumer(ctx context.Context, m Message) []byte {
	name, place, _ := strings.Cut(strings.TrimPrefix(m.Subject, subjectConsumers+"."), ".")
	stream, _, _ := strings.Cut(place, ".")
	// Read and written as the server does it: it takes a field in any case, and the last
	// of several, so that nothing else may be passed on.
	var request server.CreateConsumerRequest
	if err := json.Unmarshal(m.Data, &request); err != nil {
		return refusedConsumer(400, "the request is not a valid consumer configuration: "+err.Error())
	}
	if _, state, err := b.streamConfigured(ctx, stream); err != nil {
		return refusedConsumer(503, err.Error())
	} else if state.Consumers >= maxConsumers {
		return refusedConsumer(429, fmt.Sprintf("the stream %s has reached its limit of %d consumers", stream, state.Consumers))
	}
	c := &request.Config
	c.Direct, c.Sourcing = false, false // those are the server's own
	here := c.DeliverSubject
	if here != "" {
		var ok bool
		if c.DeliverSubject, ok = delivered(name, here); !ok {
			return refusedConsumer(403, fmt.Sprintf("a consumer must deliver to an inbox such as _INBOX.x, not to %.80q", here))
		}
	}
	if here == "" && (c.MaxRequestExpires == 0 || c.MaxRequestExpires > pullAtMost) {
		c.MaxRequestExpires = pullAtMost // a longer one is refused, else its way back would be gone: see silence
	}
	if c.Durable != "" {
		c.Name = cmp.Or(c.Name, c.Durable) // older clients leave it out
		c.InactiveThreshold = cmp.Or(c.InactiveThreshold, unusedAtMost)
	}
	answer, err := b.createConsumer(ctx, stream, place, &request)
	if err != nil {
		return refusedConsumer(503, "cannot create the consumer: "+err.Error())
	}
	return withOwnInbox(name, answer)
}

// createConsumer passes a checked request on to the server, and returns its reply.
func (b *Bus) createConsumer(ctx context.Context, stream, place string, request *server.CreateConsumerRequest) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	name := request.Config.Durable
	valid := name != "" && len(name) <= server.JSMaxNameLen && !strings.ContainsAny(name, ".*> \t\r\n\f") // the server refuses other names
	if b.durables != nil && valid {
		return b.durables.Create(ctx, stream+"."+name, place, *request)
	}
	data, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	answer, err := b.nc.RequestWithContext(ctx, apiCreate+place, data)
	if err != nil {
		return nil, err
	}
	return answer.Data, nil
}

// withOwnInbox undoes [delivered] in a reply that describes a consumer to a reader.
func withOwnInbox(name string, reply []byte) []byte {
	for token, box := range inboxes(name) {
		reply = bytes.ReplaceAll(reply, []byte(`"`+subjectDelivered+"."+name+"."+token+"."), []byte(`"`+box+"."))
	}
	return reply
}

// refusedConsumer refuses in the server's own words, which clients of JetStream know.
func refusedConsumer(code int, why string) []byte {
	b, _ := json.Marshal(map[string]any{ // it encodes
		"type":  "io.nats.jetstream.api.v1.consumer_create_response",
		"error": map[string]any{"code": code, "err_code": 10012, "description": why},
	})
	return b
}
