package bus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/redact"
)

// headerPosition is on every fact: its place in the journal, "epoch:seq".
const headerPosition = "Entropy-Position"

// Sink publishes what the journal has as facts: every event on
// events.normalized.entropy.<kind>, those of actions on their own subjects too. It is
// the only publisher of these streams: each message says which it follows, so that a
// second publisher, or a message that arrives late, is refused rather than put in the
// wrong place. An event that is in a stream already is not published there again. Its
// methods are for one goroutine at a time.
type Sink struct {
	bus     *Bus
	history History

	mu        sync.Mutex
	heads     map[string]*head // by stream; nil: to be read from the server
	rebuilt   uint64           // up to this seq the streams may lack facts
	published uint64
	redacted  entropy.Event // see message; reused
	batch     []Message     // for EVENTS; reused
	asker     AskerFunc     // nil: nobody is told

	saying sync.Mutex
	words  map[string]word // by action; not nil: they are about to be published
}

// head is where a stream stands.
type head struct {
	last uint64 // its last sequence
	pos  entropy.Position
	has  uint64 // up to which seq of this history it has its facts
	// unknown says that there were messages, and none is left to say how far they came.
	unknown    bool
	rebuilding bool
}

// History is a journal, as far as its positions go.
type History interface {
	Epoch() uint64                      // of what is published now
	Contains(pos entropy.Position) bool // reports whether the history has what was at a position
}

// NewSink returns the sink of a journal.
func NewSink(b *Bus, h History) *Sink { return &Sink{bus: b, history: h} }

// factStreams are the streams that the sink writes. Events comes last: what is in it
// says that the others have it too.
var factStreams = []string{StreamProgress, StreamResult, StreamDeadLetters, StreamEvents}

// Last returns up to which position the facts are published; the zero position when
// there are none, or when a stream of them was made anew. CodeUnknown says that the
// bus cannot tell: what it had is too old to be kept.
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

// load reads the heads.
func (s *Sink) load(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	s.heads, s.rebuilt = make(map[string]*head, len(factStreams)), s.bus.cfg.Journal.Seq
	for _, name := range factStreams {
		stream, err := s.bus.js.Stream(ctx, name)
		if err != nil {
			if errors.Is(err, jetstream.ErrStreamNotFound) {
				s.bus.miss()
			}
			return err
		}
		info := stream.CachedInfo()
		h := &head{last: info.State.LastSeq, rebuilding: info.Config.Metadata[rebuilding] != ""}
		if info.State.Msgs > 0 {
			m, err := stream.GetMsg(ctx, info.State.LastSeq)
			switch {
			case errors.Is(err, jetstream.ErrMsgNotFound): // removed by hand
				h.unknown = true
			case err != nil:
				return err
			default:
				h.pos, _ = entropy.ParsePosition(m.Header.Get(headerPosition)) // a message of another has none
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

// Deliver publishes events that follow each other in the journal. When it returns nil
// the server has all of them. After an error it is to be called again, with events
// after what Last then says.
func (s *Sink) Deliver(ctx context.Context, events []entropy.Event) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.heads == nil {
		if err := s.load(ctx); err != nil {
			s.heads = nil
			return busError("find the last published event", err)
		}
	}
	s.batch = slices.Grow(s.batch, len(events))
	defer clear(s.batch[:len(events)])
	batches := map[string][]Message{StreamEvents: s.batch}
	for i := range events {
		if err := s.sort(&events[i], batches); err != nil {
			return err
		}
	}
	for _, name := range factStreams {
		if err := s.publish(ctx, name, batches[name]); err != nil {
			s.heads = nil // some may be there
			return err
		}
	}
	if len(events) == 0 {
		return nil
	}
	s.published += uint64(len(events))
	s.tell(events)
	s.overtaken(events)
	s.speak(ctx)
	return s.settle(ctx, events[len(events)-1].Seq)
}

// sort puts an event into the batches of the streams that lack it.
func (s *Sink) sort(e *entropy.Event, batches map[string][]Message) error {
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

// message renders a fact. One that the server would refuse for its size is published
// without its attrs.
func (s *Sink) message(e *entropy.Event, pos entropy.Position) (Message, error) {
	fact := &s.redacted
	*fact = *e
	fact.Attrs = redact.Attrs(e)
	data, err := fact.Encode()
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
			after = nil // others publish there too; a repeat is known by its ID
		}
		if err := s.bus.publishAll(ctx, messages[:n], after); err != nil {
			if _, misplaced := errors.AsType[*placeError](err); misplaced && after != nil {
				s.mend(ctx, stream, h.last)
			}
			return err
		}
		pos := messages[n-1].pos
		h.pos, h.has, h.unknown = pos, pos.Seq, false
		messages = messages[n:]
	}
	return nil
}

// mend has a stream made anew that is damaged on the server's disk: it says that it ends
// at last, and does not take what follows. All that was in it is published again.
func (s *Sink) mend(ctx context.Context, name string, last uint64) {
	stream, err := s.bus.js.Stream(ctx, name)
	if err != nil || stream.CachedInfo().State.LastSeq != last {
		return // another has published there: it is looked at again
	}
	s.bus.cfg.Logger.Error("a stream of the bus is damaged; recreating and refilling it", "stream", name, "last_seq", last)
	if err := s.bus.js.DeleteStream(ctx, name); err != nil {
		s.bus.cfg.Logger.Warn("cannot recreate the damaged stream yet", "stream", name, "error", err)
		return
	}
	s.bus.miss()
}

// settle says in the streams' metadata that they lack nothing any more, once they
// have all that the journal had at the start, and that any of them had when they were looked at.
func (s *Sink) settle(ctx context.Context, seq uint64) error {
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

// Reset removes the facts, to be published anew: those that are there belong to
// another history. Dead letters stay, the journal need not have them all.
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

// eventSubject is where every event goes.
func eventSubject(e *entropy.Event) string {
	kind, _ := entropy.SplitEntity(e.EntityID)
	if !redact.Known(kind) && !entityKind().MatchString(kind) {
		kind = "other"
	}
	return subjectEvents + "." + kind
}

// actionSubject is where the events of actions go besides: an end on actions.result,
// what was given up on actions.dlq, what happens before on actions.progress.
func actionSubject(e *entropy.Event) (stream, subject string) {
	switch kind, _ := entropy.SplitEntity(e.EntityID); kind {
	case entropy.KindDeadLetter:
		return StreamDeadLetters, SubjectDeadLetter
	case entropy.KindAction:
	default:
		return "", ""
	}
	switch e.Type {
	case entropy.ActionSucceededType, entropy.ActionFailedType, entropy.ActionCanceledType:
		return StreamResult, SubjectResult
	}
	return StreamProgress, SubjectProgress
}
