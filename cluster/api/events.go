package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"mime"
	"net/http"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

const (
	maxEvents    = 10_000 // maximum number of events per page
	maxSearch    = 256    // bytes
	streamEvents = 500    // events per batch of a stream; bounds the memory that a slow reader holds
)

// events responds with a page of journal events, or with server-sent events if the client accepts them.
func (s *Server) events(w *response, r *http.Request) error {
	f, search, err := eventFilter(r)
	if err == nil {
		f.Entity, err = s.scheduleEntity(r.Context(), f.Entity)
	}
	if err == nil && f.Entity == "" && callingJob(r.Context()) != nil {
		err = refused(core.PrincipalFrom(r.Context()), "read all events")
	}
	if err == nil && f.Entity != "" && core.PrincipalFrom(r.Context()).Within() != "" {
		err = s.ownEntity(r.Context(), f.Entity)
	}
	if err == nil && core.PrincipalFrom(r.Context()).Role == core.RoleProducer {
		kind, id := entropy.SplitEntity(f.Entity)
		if kind != actions.KindAction {
			return errRole
		}
		err = s.mayFollow(r.Context(), entropy.ActionID(id))
	}
	if err != nil {
		return err
	}
	if acceptsStream(r) {
		return s.streamEvents(w, r, f, nil)
	}
	page, err := s.readEvents(r.Context(), f)
	page.Events = s.searchEvents(r.Context(), page.Events, search)
	return w.result(page, err)
}

// searchEvents keeps the events in which every word occurs, ignoring case. An event's text includes the number and name
// of its job. The events must be redacted already, or a search would reveal hidden values.
func (s *Server) searchEvents(ctx context.Context, events []entropy.Event, search string) []entropy.Event {
	words, found := strings.Fields(strings.ToLower(strings.ReplaceAll(search, `"`, " "))), map[entropy.JobID]*entropy.Job{}
	if len(words) == 0 {
		return events
	}
	return slices.DeleteFunc(slices.Clone(events), func(e entropy.Event) bool {
		text := strings.ToLower(fmt.Sprintln(e.Seq, e.ID, e.Type, e.EntityID, s.jobWords(ctx, e.EntityID, found), e.CorrelationID, e.Tags, string(e.Attrs)))
		return slices.ContainsFunc(words, func(word string) bool { return !containsWord(text, word) })
	})
}

// containsWord reports whether word occurs in text. A number must not be part of a longer number, an ID or a time, and #17 is only a job's.
func containsWord(text, word string) bool {
	if strings.Trim(word, "#0123456789.") != "" {
		return strings.Contains(text, word)
	}
	for field := range strings.FieldsFuncSeq(strings.ReplaceAll(text, `":`, " "), func(c rune) bool { return strings.ContainsRune(" \n\",()[]{}", c) }) {
		if field += "."; strings.HasPrefix(field, word+".") || strings.HasPrefix(field, "#"+word+".") {
			return true
		}
	}
	return false
}

// jobWords returns the number and name of an entity that is a job or an array, or "". It caches the jobs in found. A
// member is named after its array, so that a page of a large array's events costs one lookup.
func (s *Server) jobWords(ctx context.Context, entity string, found map[entropy.JobID]*entropy.Job) string {
	kind, id := entropy.SplitEntity(entity)
	if kind != entropy.KindJob && kind != jobs.KindArray {
		return ""
	}
	find := func(id entropy.JobID) *entropy.Job {
		j, known := found[id]
		if within := core.PrincipalFrom(ctx).Within(); !known {
			if j, _ = s.conf.Service.Job(ctx, id); j != nil && within != "" && j.TenantName() != within { // j is nil if it was pruned
				j = nil
			}
			found[id] = j
		}
		return j
	}
	if i := strings.LastIndexByte(id, '.'); i > 0 {
		if array := find(entropy.JobID(id[:i])); array != nil && array.Array != nil {
			return fmt.Sprint("#", array.Number, id[i:], " ", array.Spec.Name)
		}
	}
	if j := find(entropy.JobID(id)); j != nil {
		return fmt.Sprint("#", j.Number, " ", j.Spec.Name)
	}
	return ""
}

func acceptsStream(r *http.Request) bool {
	for part := range strings.SplitSeq(r.Header.Get("Accept"), ",") {
		if media, _, err := mime.ParseMediaType(part); err == nil && media == "text/event-stream" {
			return true
		}
	}
	return false
}

func eventFilter(r *http.Request) (f entropy.EventFilter, search string, err error) {
	q := newQuery(r)
	if search = q.text("search"); len(search) > maxSearch || search != "" && acceptsStream(r) {
		q.bad("search takes at most %d bytes, and cannot be used with a stream", maxSearch)
	}
	f = entropy.EventFilter{Latest: q.flag("latest"), Entity: q.text("entity"), Type: q.text("type"),
		Limit: int(q.number("limit", 0, maxEvents)), Wait: q.wait("wait")}
	after := q.text("after")
	if last := r.Header.Get("Last-Event-ID"); last != "" && acceptsStream(r) {
		after, f.Latest = last, false // resuming a stream overrides the original query
	}
	if after != "" && f.Latest {
		q.bad("after and latest cannot be used together")
	}
	if err = q.err(); err == nil && after != "" {
		f.After, err = core.ParsePosition(after)
	}
	return f, search, err
}

// streamEvents sends events until the client disconnects. Each event's id is its position, so the client can resume
// with Last-Event-ID. A batch is read only after the previous one is sent, so a slow client holds one batch in memory.
// A client that reads nothing for the idle timeout is disconnected. The optional "last" function is called with each
// event's type, and ends the stream after the current batch by returning true.
func (s *Server) streamEvents(w *response, r *http.Request, f entropy.EventFilter, last func(typ string) bool) error {
	f.Limit, f.Wait = streamEvents, 0
	piece := getBuffer()
	defer putBuffer(piece)
	page, err := s.readBacklog(r.Context(), f, piece) // read before writing the header, so that an error can set the status
	if err != nil {
		return err
	}
	w.Header()["Content-Type"] = []string{"text/event-stream"}
	w.Header().Set("X-Accel-Buffering", "no")
	w.WriteHeader(http.StatusOK)
	for {
		if _, err := w.Write(piece.Bytes()); err != nil || w.flush() != nil {
			return nil // the client is gone
		}
		if last != nil && slices.ContainsFunc(page.Events, func(e entropy.Event) bool { return last(e.Type) }) {
			return nil
		}
		f.After, f.Latest, f.Wait = page.Next, false, 0
		if page, err = s.readBacklog(r.Context(), f, piece); err == nil && len(page.Events) == 0 {
			f.After, f.Wait = page.Next, s.conf.KeepAlive
			if page, err = s.readEvents(r.Context(), f); err == nil {
				err = writeBatch(piece, page)
			}
		}
		if cause := context.Cause(r.Context()); cause != nil {
			err = cause
		}
		if err != nil {
			s.endStream(w, r, err)
			return nil
		}
	}
}

// readBacklog reads the next batch of stored events and encodes it into the given buffer. Concurrency is limited,
// because hundreds of streams catching up at once would delay every other request.
func (s *Server) readBacklog(ctx context.Context, f entropy.EventFilter, piece *bytes.Buffer) (page entropy.EventPage, err error) {
	select {
	case s.pages <- struct{}{}:
		defer func() { <-s.pages }()
	case <-ctx.Done():
		return page, ctx.Err()
	}
	if page, err = s.readEvents(ctx, f); err == nil {
		err = writeBatch(piece, page)
	}
	return page, err
}

// writeBatch replaces the contents of buf with one batch of server-sent events. An empty batch still advances the
// client's position and acts as a keep-alive.
func writeBatch(buf *bytes.Buffer, page entropy.EventPage) error {
	buf.Reset()
	for _, e := range page.Events {
		data, err := json.Marshal(e)
		if err != nil {
			return err
		}
		pos := entropy.Position{Epoch: page.Next.Epoch, Seq: e.Seq}
		fmt.Fprintf(buf, "id: %s\nevent: %s\ndata: %s\n\n", pos, oneLine(e.Type), data)
	}
	if n := len(page.Events); n == 0 || page.Events[n-1].Seq != page.Next.Seq {
		fmt.Fprintf(buf, ": keep-alive\nid: %s\n\n", page.Next) // an id without data advances the client's position but fires no event
	}
	return nil
}

// oneLine strips line breaks, which would corrupt the stream. Entropy's own event types contain none.
func oneLine(s string) string {
	return strings.Map(func(c rune) rune {
		if c == '\n' || c == '\r' {
			return -1
		}
		return c
	}, s)
}

// endStream sends a final error event, if the client is still connected.
func (s *Server) endStream(w *response, r *http.Request, err error) {
	data, merr := json.Marshal(s.public(r, err).Problem())
	if merr != nil {
		return
	}
	if _, err := fmt.Fprintf(w, "event: error\ndata: %s\n\n", data); err == nil {
		w.flush()
	}
}
