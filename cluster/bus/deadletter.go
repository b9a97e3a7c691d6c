package bus

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/cloudevent"
	"github.com/entropy-fabric/entropy/internal/format/redact"
)

// DeadLetter holds a message that a consumer gave up on, and the reason.
type DeadLetter struct {
	ID         string    `json:"id"` // stays the same if the message is dead-lettered again
	Stream     string    `json:"stream"`
	Seq        uint64    `json:"seq"` // the message's sequence number in the stream
	Subject    string    `json:"subject"`
	MessageID  string    `json:"message_id,omitempty"`
	Consumer   string    `json:"consumer"`
	Deliveries uint64    `json:"deliveries"`
	Stored     time.Time `json:"stored"` // when the message was stored, by the server's clock
	Reason     string    `json:"reason"`
	Data       []byte    `json:"data"` // the original bytes, in base64
}

// DeadLetterType is the event type under which dead letters are published when Config.DeadLetter is nil.
const DeadLetterType = "action.dead_letter"

// DeadLetterFunc stores a dead letter. It may be called more than once with the same ID.
type DeadLetterFunc func(ctx context.Context, d DeadLetter) error

// storeDeadLetter stores a message as a dead letter. It must succeed before the message is removed from its stream.
func (b *Bus) storeDeadLetter(ctx context.Context, consumer string, m Message, reason string) error {
	if !utf8.ValidString(reason) {
		reason = printable(reason)
	}
	d := DeadLetter{
		ID: fmt.Sprintf("dlq-%s-%d-%d", m.Stream, m.Stored.UnixNano(), m.Seq), Stream: m.Stream, Seq: m.Seq, Subject: m.Subject, MessageID: m.ID,
		Consumer: consumer, Deliveries: m.Deliveries, Stored: m.Stored.UTC(), Reason: reason[:min(len(reason), 1024)], Data: m.Data,
	}
	if b.cfg.DeadLetter != nil {
		return b.cfg.DeadLetter(ctx, d)
	}
	return b.PublishDeadLetter(ctx, d)
}

// PublishDeadLetter publishes d on actions.dlq, whose stream drops its oldest messages when full. If d would exceed
// the server's payload limit, its data is truncated and the reason notes this.
func (b *Bus) PublishDeadLetter(ctx context.Context, d DeadLetter) error {
	d.Data = redact.Message(d.Data) // every viewer can read the subject
	if room := int(b.nc.MaxPayload())/4*3 - 8<<10; len(d.Data) > room {
		d.Reason += fmt.Sprintf(" (of its %d bytes the first %d are kept)", len(d.Data), room)
		d.Data = d.Data[:room]
	}
	attrs, err := json.Marshal(d)
	if err != nil {
		return fmt.Errorf("encode a dead letter: %w", err)
	}
	e := entropy.Event{
		ID: d.ID, TS: d.Stored, Type: DeadLetterType, EntityID: core.Entity("letter", d.ID), Schema: 1,
		Source: entropy.Source{System: "entropy", NS: map[string]string{"component": "bus"}}, Attrs: attrs,
	}
	data, err := json.Marshal(&e)
	if err != nil {
		return fmt.Errorf("encode a dead letter: %w", err)
	}
	return b.PublishMessage(ctx, Message{Subject: SubjectDeadLetter, ID: d.ID, Data: data, Header: cloudevent.Headers(&e)})
}
