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

// A push consumer publishes to any subject that its creator names, with the server's own permissions. To prevent
// abuse, a reader's requests to create consumers pass through this file, which confines the delivery subject to
// the reader's own account.

// Limits on the JetStream consumers that read-only clients (readers) create.
const (
	maxConsumers         = 1000 // per stream
	maxConcurrentCreates = 16
	maxPullWait          = 10 * time.Minute // longest time that a pull may wait for messages
	maxInactivity        = 30 * day         // expiry of an inactive durable consumer; matches the retention of events
	deliverAnyBox        = "any"
	deliverOwnBox        = "own"
)

// inboxes returns the inbox prefixes that a reader's consumers may deliver to. Each key is the subject token that
// represents the prefix in the control plane's account.
func inboxes(name string) map[string]string {
	return map[string]string{deliverAnyBox: "_INBOX", deliverOwnBox: Inbox(name)}
}

// delivered translates an inbox subject of the named reader into the control plane's NATS account. Messages published
// on the returned subject arrive in that inbox. It returns false if subject is not an inbox.
func delivered(name, subject string) (string, bool) {
	for token, box := range inboxes(name) {
		if rest, ok := strings.CutPrefix(subject, box+"."); ok && rest != "" {
			return subjectDelivered + "." + name + "." + token + "." + rest, true
		}
	}
	return "", false
}

// makeConsumer handles a reader's request to create a consumer. The subject is subjectConsumers.<reader>.<stream>,
// followed by the rest of the JetStream API subject.
func (b *Bus) makeConsumer(ctx context.Context, m Message) []byte {
	name, place, _ := strings.Cut(strings.TrimPrefix(m.Subject, subjectConsumers+"."), ".")
	stream, _, _ := strings.Cut(place, ".")
	// Decode and re-encode with the server's own type. The server matches field names case-insensitively and uses
	// the last duplicate, so forwarding the raw bytes could bypass these checks.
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
	c.Direct, c.Sourcing = false, false // for the server's internal use only
	here := c.DeliverSubject
	if here != "" {
		var ok bool
		if c.DeliverSubject, ok = delivered(name, here); !ok {
			return refusedConsumer(403, fmt.Sprintf("a consumer must deliver to an inbox such as _INBOX.x, not to %.80q", here))
		}
	}
	if here == "" && (c.MaxRequestExpires == 0 || c.MaxRequestExpires > maxPullWait) {
		c.MaxRequestExpires = maxPullWait // replies to a longer pull would no longer be routed; see responseThresholds
	}
	if c.Durable != "" {
		c.Name = cmp.Or(c.Name, c.Durable) // older clients omit Name
		c.InactiveThreshold = cmp.Or(c.InactiveThreshold, maxInactivity)
	}
	answer, err := b.createConsumer(ctx, stream, place, &request)
	if err != nil {
		return refusedConsumer(503, "cannot create the consumer: "+err.Error())
	}
	return withOwnInbox(name, answer)
}

// createConsumer passes a checked request on to the server, and returns its reply.
func (b *Bus) createConsumer(ctx context.Context, stream, place string, request *server.CreateConsumerRequest) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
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

// withOwnInbox rewrites the delivery subject in a consumer info reply to the reader's own inbox. It is the inverse of
// [delivered].
func withOwnInbox(name string, reply []byte) []byte {
	for token, box := range inboxes(name) {
		reply = bytes.ReplaceAll(reply, []byte(`"`+subjectDelivered+"."+name+"."+token+"."), []byte(`"`+box+"."))
	}
	return reply
}

// refusedConsumer returns an error response in the JetStream API's format.
func refusedConsumer(code int, why string) []byte {
	b, _ := json.Marshal(map[string]any{ // cannot fail
		"type":  "io.nats.jetstream.api.v1.consumer_create_response",
		"error": map[string]any{"code": code, "err_code": 10012, "description": why},
	})
	return b
}
