package bus

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/internal/format/redact"
)

// AskerFunc returns the name of the producer that requested an action, or "" if no bus user did.
type AskerFunc func(id entropy.ActionID) string

// progressUpdate is a progress update from an executor. It is not journaled, so it is ordered by its "after" field,
// which holds the journal's sequence number at the time of the update.
type progressUpdate struct {
	event entropy.Event
	after uint64
}

// Limits on published progress updates.
const (
	updateWindow = 200 * time.Millisecond // within this window, only an action's last update is published
	maxUpdates   = maxBatch               // maximum number of pending updates; further ones are dropped
)

// Say publishes an executor's progress update, which is not journaled, on actions.progress once the journal events
// up to seq are published. It does not block. It drops updates that it cannot publish, since later ones replace them.
func (s *Sink) Say(e entropy.Event, seq uint64) {
	s.updatesMu.Lock()
	defer s.updatesMu.Unlock()
	if s.updates == nil {
		s.updates = make(map[string]progressUpdate)
		time.AfterFunc(updateWindow, s.flush)
	}
	if _, again := s.updates[e.EntityID]; again || len(s.updates) < maxUpdates {
		s.updates[e.EntityID] = progressUpdate{e, seq}
	}
}

// flush publishes the progress updates that are ready. The rest wait for the journal events that precede them.
func (s *Sink) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	if s.heads == nil && s.load(ctx) != nil {
		s.heads = nil
		s.takeUpdates(^uint64(0))
		return
	}
	s.publishUpdates(ctx)
}

// dropStaleUpdates drops progress updates that are superseded by a later event of the same action.
func (s *Sink) dropStaleUpdates(events []entropy.Event) {
	s.updatesMu.Lock()
	defer s.updatesMu.Unlock()
	for i := range events {
		if w, ok := s.updates[events[i].EntityID]; ok && events[i].Seq > w.after {
			delete(s.updates, events[i].EntityID)
		}
	}
}

// takeUpdates removes and returns the progress updates that are ready once seq is published.
func (s *Sink) takeUpdates(seq uint64) (ready []entropy.Event) {
	s.updatesMu.Lock()
	defer s.updatesMu.Unlock()
	for id, w := range s.updates {
		if w.after <= seq {
			ready = append(ready, w.event)
			delete(s.updates, id)
		}
	}
	if len(s.updates) == 0 {
		s.updates = nil // otherwise more events are coming, and Deliver publishes the rest
	}
	slices.SortFunc(ready, func(a, b entropy.Event) int { return a.TS.Compare(b.TS) })
	return ready
}

// publishUpdates publishes the progress updates that are ready. The caller holds s.mu and has loaded s.heads.
func (s *Sink) publishUpdates(ctx context.Context) {
	ready := s.takeUpdates(s.heads[StreamEvents].has)
	if len(ready) == 0 {
		return
	}
	place := s.heads[StreamProgress].pos // repeat the stream's journal position, because Sink.load reads it from the last message
	messages := make([]Message, 0, len(ready))
	for i := range ready {
		m, err := s.message(&ready[i], place)
		if err != nil {
			continue
		}
		m.Subject, m.ID = SubjectProgress, "" // duplicates are harmless
		messages = append(messages, m)
	}
	if err := s.publish(ctx, StreamProgress, messages); err != nil {
		s.heads = nil
		s.bus.cfg.Logger.Debug("how far executors are was not published", "error", err)
		return
	}
	s.notifyProducers(ready)
}

// TellAskers makes the sink also send each action's events to the producer that requested it, on
// actions.told.<producer>. Call it before the first Deliver.
func (s *Sink) TellAskers(f AskerFunc) { s.asker = f }

// notifyProducers forwards published action events to the producers that requested the actions.
func (s *Sink) notifyProducers(events []entropy.Event) {
	if s.asker == nil {
		return
	}
	askers := make(map[string]string) // cache: an action often has several events in a row
	for i := range events {
		e := &events[i]
		kind, id := entropy.SplitEntity(e.EntityID)
		if kind != actions.KindAction {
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
		fact.Attrs = redact.AttrsForRequester(e)
		data, err := json.Marshal(&fact)
		if err == nil {
			err = s.bus.Tell(SubjectTold+"."+name+"."+last, data)
		}
		if err != nil { // not fatal: the event is already stored in the stream
			s.bus.cfg.Logger.Debug("tell a producer of its action", "producer", name, "action", id, "error", err)
		}
	}
}
