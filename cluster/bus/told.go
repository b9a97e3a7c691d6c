package bus

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/redact"
)

// AskerFunc returns the name of the producer that asked for an action; "" when nobody
// on the bus did.
type AskerFunc func(id entropy.ActionID) string

// word is what an executor says on its way. It is not journaled, so it has no place
// among the facts but after those that were there when it was said.
type word struct {
	event entropy.Event
	after uint64
}

// The limits of the words on progress that are published.
const (
	wordsGather = 200 * time.Millisecond // of several words on one action within it the last counts
	maxWords    = maxBatch               // wait at once; more are dropped
)

// Say publishes on actions.progress how far an executor has come, an event that is not
// journaled, once the facts up to seq are there. It does not wait, and drops what it
// cannot publish: the next word replaces it.
func (s *Sink) Say(e entropy.Event, seq uint64) {
	s.saying.Lock()
	defer s.saying.Unlock()
	if s.words == nil {
		s.words = make(map[string]word)
		time.AfterFunc(wordsGather, s.flush)
	}
	if _, again := s.words[e.EntityID]; again || len(s.words) < maxWords {
		s.words[e.EntityID] = word{e, seq}
	}
}

// flush publishes the words whose time has come. The others wait for their facts.
func (s *Sink) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	if s.heads == nil && s.load(ctx) != nil {
		s.heads = nil
		s.takeWords(^uint64(0))
		return
	}
	s.speak(ctx)
}

// overtaken forgets the words on actions of which later facts are published.
func (s *Sink) overtaken(events []entropy.Event) {
	s.saying.Lock()
	defer s.saying.Unlock()
	for i := range events {
		if w, ok := s.words[events[i].EntityID]; ok && events[i].Seq > w.after {
			delete(s.words, events[i].EntityID)
		}
	}
}

// takeWords removes and returns the words that come after nothing later than seq.
func (s *Sink) takeWords(seq uint64) (ready []entropy.Event) {
	s.saying.Lock()
	defer s.saying.Unlock()
	for id, w := range s.words {
		if w.after <= seq {
			ready = append(ready, w.event)
			delete(s.words, id)
		}
	}
	if len(s.words) == 0 {
		s.words = nil // else facts are on their way, and Deliver speaks
	}
	slices.SortFunc(ready, func(a, b entropy.Event) int { return a.TS.Compare(b.TS) })
	return ready
}

// speak publishes the words that may be said now. The caller holds s.mu, and has the
// heads.
func (s *Sink) speak(ctx context.Context) {
	ready := s.takeWords(s.heads[StreamEvents].has)
	if len(ready) == 0 {
		return
	}
	place := s.heads[StreamProgress].pos // a message without one would hide how far the facts came
	messages := make([]Message, 0, len(ready))
	for i := range ready {
		m, err := s.message(&ready[i], place)
		if err != nil {
			continue
		}
		m.Subject, m.ID = SubjectProgress, "" // one that comes twice does no harm
		messages = append(messages, m)
	}
	if err := s.publish(ctx, StreamProgress, messages); err != nil {
		s.heads = nil
		s.bus.cfg.Logger.Debug("how far executors are was not published", "error", err)
		return
	}
	s.tell(ready)
}

// TellAskers has the facts of actions told to the producers that asked for them, on
// actions.told.<producer>. It is called before anything is delivered.
func (s *Sink) TellAskers(f AskerFunc) { s.asker = f }

// tell repeats to the producers what was published of their actions.
func (s *Sink) tell(events []entropy.Event) {
	if s.asker == nil {
		return
	}
	askers := make(map[string]string) // an action has several facts in a row
	for i := range events {
		e := &events[i]
		kind, id := entropy.SplitEntity(e.EntityID)
		if kind != entropy.KindAction {
			continue
		}
		name, known := askers[id]
		if !known {
			name = s.asker(entropy.ActionID(id))
			askers[id] = name
		}
		if !tokenPattern().MatchString(name) {
			continue
		}
		last := "progress"
		if stream, _ := actionSubject(e); stream == StreamResult {
			last = "result"
		}
		fact := *e
		fact.Attrs = redact.Attrs(e)
		data, err := json.Marshal(&fact)
		if err == nil {
			err = s.bus.Tell(SubjectTold+"."+name+"."+last, data)
		}
		if err != nil { // it is on the stream
			s.bus.cfg.Logger.Debug("tell a producer of its action", "producer", name, "action", id, "error", err)
		}
	}
}
