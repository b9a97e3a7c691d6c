package bus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/fastjson"
	"github.com/entropy-fabric/entropy/internal/format/redact"
)

// headerPosition carries a published event's journal position, as "epoch:seq".
const headerPosition = "Entropy-Position"

// Sink publishes journal events on the bus. Every event goes to events.normalized.entropy.<kind>, and action events
// also go to their own subjects. Events that a stream already has are skipped.
//
// The sink is the only publisher of these streams. Each message carries the expected last sequence, so the server
// rejects a second publisher or a late message instead of storing it out of order. A Sink is not safe for
// concurrent use.
type Sink struct {
	bus     *Bus
	history History

	mu        sync.Mutex
	heads     map[string]*head // by stream name; nil if they must be reloaded from the server
	rebuilt   uint64           // recreated streams are complete once this journal seq is published
	published uint64
	redacted  entropy.Event // scratch space for Sink.message
	batch     []Message     // reusable buffer for the EVENTS stream
	encoded   []byte        // reusable buffer for the data of one call's messages
	asker     AskerFunc     // nil disables notifications to producers

	updatesMu sync.Mutex
	updates   map[string]progressUpdate // pending progress updates by action; non-nil while a flush is due
}

// head records how far a stream has been written.
type head struct {
	last uint64 // last stream sequence
	pos  entropy.Position
	has  uint64 // last seq of this journal that the stream contains
	// unknown means that the stream's last message is gone, so its journal position cannot be determined.
	unknown    bool
	rebuilding bool
}

// History provides the sink with journal positions.
type History interface {
	Epoch() uint64                      // returns the current epoch
	Contains(pos entropy.Position) bool // reports whether pos is part of this journal's history
}

// NewSink returns a Sink that publishes a journal's events on b. h supplies the journal's positions.
func NewSink(b *Bus, h History) *Sink { return &Sink{bus: b, history: h} }

// factStreams are the streams that the sink writes. EVENTS is written last, so an event that is in it is also in
// the others.
var factStreams = []string{StreamProgress, StreamResult, StreamDeadLetters, StreamEvents}

// Last returns the position of the last published event. It returns the zero position if there is none, or if a stream
// was recreated and all events must be published again. It fails with CodeUnknown if the published events have expired.
func (s *Sink) Last(ctx context.Context) (entropy.Position, error) {
	if !s.bus.AwaitStart(ctx) {
		return entropy.Position{}, busError("wait for the embedded bus", ctx.Err())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.load(ctx); err != nil {
		s.heads = nil
		return entropy.Position{}, busError("find the last published event", err)
	}
	for _, h := range s.heads {
		if h.rebuilding {
			return entropy.Position{}, nil
		}
	}
	events := s.heads[StreamEvents]
	if events.unknown {
		return entropy.Position{}, entropy.Errorf(entropy.CodeUnknown, "the stream %s is empty but held events before", StreamEvents)
	}
	return events.pos, nil
}

// load reads each stream's last sequence number and journal position from the server into s.heads.
func (s *Sink) load(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	s.heads, s.rebuilt = make(map[string]*head, len(factStreams)), s.bus.cfg.Journal.Seq
	for _, name := range factStreams {
		stream, err := s.bus.js.Stream(ctx, name)
		if err != nil {
			if errors.Is(err, jetstream.ErrStreamNotFound) {
				s.bus.reportMissing()
			}
			return err
		}
		info := stream.CachedInfo()
		h := &head{last: info.State.LastSeq, rebuilding: info.Config.Metadata[rebuilding] != ""}
		if info.State.Msgs > 0 {
			m, err := stream.GetMsg(ctx, info.State.LastSeq)
			switch {
			case errors.Is(err, jetstream.ErrMsgNotFound): // the last message was deleted manually
				h.unknown = true
			case err != nil:
				return err
			default:
				h.pos, _ = core.ParsePosition(m.Header.Get(headerPosition)) // other publishers' messages have no position
			}
		} else {
			h.unknown = info.State.LastSeq > 0
		}
		s.heads[name] = h
		if s.history.Contains(h.pos) {
			h.has = h.pos.Seq
			s.rebuilt = max(s.rebuilt, h.has)
		}
	}
	return nil
}

// Deliver publishes consecutive journal events. A nil result means that the server has stored them all. After an
// error, call Last and resume from the position that it returns.
func (s *Sink) Deliver(ctx context.Context, events []entropy.Event) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.heads == nil {
		if err := s.load(ctx); err != nil {
			s.heads = nil
			return busError("find the last published event", err)
		}
	}
	s.batch, s.encoded = slices.Grow(s.batch, len(events)), s.encoded[:0]
	defer clear(s.batch[:len(events)])
	batches := map[string][]Message{StreamEvents: s.batch}
	for i := range events {
		if err := s.addToBatches(&events[i], batches); err != nil {
			return err
		}
	}
	for _, name := range factStreams {
		if err := s.publish(ctx, name, batches[name]); err != nil {
			s.heads = nil // some messages may have been stored
			return err
		}
	}
	if len(events) == 0 {
		return nil
	}
	s.published += uint64(len(events))
	s.notifyProducers(events)
	s.dropStaleUpdates(events)
	s.publishUpdates(ctx)
	return s.finishRefill(ctx, events[len(events)-1].Seq)
}

// addToBatches puts an event into the batches of the streams that lack it.
func (s *Sink) addToBatches(e *entropy.Event, batches map[string][]Message) error {
	actionStream, onAction := actionSubject(e)
	var m Message
	pos := entropy.Position{Epoch: s.history.Epoch(), Seq: e.Seq}
	for _, to := range [...][2]string{{StreamEvents, eventSubject(e)}, {actionStream, onAction}} {
		stream, subject := to[0], to[1]
		if stream == "" || e.Seq <= s.heads[stream].has {
			continue
		}
		if m.Data == nil {
			var err error
			if m, err = s.message(e, pos); err != nil {
				return err
			}
		}
		m.Subject = subject
		batches[stream] = append(batches[stream], m)
	}
	return nil
}

// encodedBytes is the size of Sink.encoded, which suffices for a batch of ordinary events.
const encodedBytes = 1 << 20

var appendEvent = fastjson.Appender[entropy.Event]()

// encode is like [entropy.Event.Encode], but the result is valid only until the next call of Deliver.
func (s *Sink) encode(e *entropy.Event) ([]byte, error) {
	if s.encoded == nil {
		s.encoded = make([]byte, 0, encodedBytes)
	}
	free := s.encoded[len(s.encoded):]
	if cap(free) < 256+len(e.Attrs) {
		return e.Encode()
	}
	data, err := appendEvent(free, e)
	s.encoded = s.encoded[:min(len(s.encoded)+len(data), encodedBytes)]
	return slices.Clip(data), err
}

// message encodes a redacted journal event. It omits the attrs if the message would be too large.
func (s *Sink) message(e *entropy.Event, pos entropy.Position) (Message, error) {
	fact := &s.redacted
	*fact = *e
	fact.Attrs = redact.Attrs(e)
	data, err := s.encode(fact)
	if err != nil {
		return Message{}, fmt.Errorf("encode event %s: %w", e.ID, err)
	}
	if room := int(s.bus.nc.MaxPayload()) - 16<<10; room > 0 && len(data) > room {
		fact.Attrs = redact.Withheld("it is larger than a message may be", len(e.Attrs))
		if data, err = fact.Encode(); err != nil {
			return Message{}, fmt.Errorf("encode event %s: %w", e.ID, err)
		}
	}
	return Message{ID: e.ID, Data: data, fact: e, pos: pos}, nil
}

func (s *Sink) publish(ctx context.Context, stream string, messages []Message) error {
	h := s.heads[stream]
	for len(messages) > 0 {
		n := min(len(messages), maxBatch)
		after := &h.last
		if stream == StreamDeadLetters {
			after = nil // this stream has other publishers, so rely on deduplication by ID
		}
		if err := s.bus.publishAll(ctx, messages[:n], after); err != nil {
			if _, misplaced := errors.AsType[*sequenceError](err); misplaced && after != nil {
				s.recreateStream(ctx, stream, h.last)
			}
			return err
		}
		pos := messages[n-1].pos
		h.pos, h.has, h.unknown = pos, pos.Seq, false
		messages = messages[n:]
	}
	return nil
}

// recreateStream recreates a stream that is corrupt on the server's disk: it reports the given sequence as its final
// one, yet rejects the next message. Its events are then republished.
func (s *Sink) recreateStream(ctx context.Context, name string, last uint64) {
	stream, err := s.bus.js.Stream(ctx, name)
	if err != nil || stream.CachedInfo().State.LastSeq != last {
		return // another publisher wrote to the stream; Deliver reloads s.heads
	}
	s.bus.cfg.Logger.Error("a stream of the bus is damaged; recreating and refilling it", "stream", name, "last_seq", last)
	if err := s.bus.js.DeleteStream(ctx, name); err != nil {
		s.bus.cfg.Logger.Warn("cannot recreate the damaged stream yet", "stream", name, "error", err)
		return
	}
	s.bus.reportMissing()
}

// finishRefill marks recreated streams as complete once the journal has been republished up to s.rebuilt. That is the
// journal's position at startup, or the newest event that Sink.load found in any stream, whichever is later. seq is the
// last event published.
func (s *Sink) finishRefill(ctx context.Context, seq uint64) error {
	if seq < s.rebuilt {
		return nil
	}
	for name, h := range s.heads {
		if !h.rebuilding {
			continue
		}
		if err := s.bus.markRefilled(ctx, name); err != nil {
			return err
		}
		h.rebuilding = false
	}
	return nil
}

// Reset purges the published events because they belong to a different journal history, so that they can be
// republished. It keeps dead letters, because the journal may not have them all.
func (s *Sink) Reset(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heads = nil
	for _, name := range factStreams {
		if name == StreamDeadLetters {
			continue
		}
		stream, err := s.bus.js.Stream(ctx, name)
		if err == nil {
			err = stream.Purge(ctx)
		}
		if err != nil {
			return busError("empty the stream "+name, err)
		}
	}
	return nil
}

// eventSubject returns an event's subject in the EVENTS stream.
func eventSubject(e *entropy.Event) string {
	kind, _ := entropy.SplitEntity(e.EntityID)
	if kind == entropy.KindJob {
		return subjectEvents + "." + entropy.KindJob // a constant needs no allocation
	}
	if !redact.Known(kind) && !entityKind().MatchString(kind) {
		kind = "other"
	}
	return subjectEvents + "." + kind
}

// actionSubject returns an event's additional stream and subject, if any: actions.result for the end of an action,
// actions.progress for its earlier events, and actions.dlq for dead letters.
func actionSubject(e *entropy.Event) (stream, subject string) {
	switch kind, _ := entropy.SplitEntity(e.EntityID); kind {
	case actions.KindDeadLetter:
		return StreamDeadLetters, SubjectDeadLetter
	case actions.KindAction:
	default:
		return "", ""
	}
	switch e.Type {
	case actions.ActionSucceededType, actions.ActionFailedType, actions.ActionCanceledType:
		return StreamResult, SubjectResult
	}
	return StreamProgress, SubjectProgress
}
