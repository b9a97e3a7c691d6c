package api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"net/http"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/format/strictjson"
)

var errNoIngest = entropy.Errorf(entropy.CodeNotFound, "this server does not accept external events").WithHint("send the request to the control plane")

// ingest returns the service that accepts external events, or an error if there is none.
func (s *Server) ingest() (entropy.IngestService, error) {
	if s.conf.Ingest == nil {
		return nil, errNoIngest
	}
	return s.conf.Ingest, nil
}

// maxIngestBody bounds a batch of items, in bytes.
const maxIngestBody = 4 << 20

func (s *Server) postIngest(w *response, r *http.Request) error {
	var body analysis.IngestRequest
	in, err := s.ingest()
	if err := cmp.Or(noQuery(r), err, readJSON(w, r, maxIngestBody, &body)); err != nil {
		return err
	}
	results, err := in.IngestFile(r.Context(), body)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, analysis.IngestReply{Results: results})
}

// decodeIngest decodes a request strictly, except for its items. Those are checked later, so that a bad one does not
// fail the others.
func decodeIngest(text []byte, r *analysis.IngestRequest) error {
	var items []json.RawMessage
	valid := utf8.Valid(text)
	rest := bytes.Clone(text) // with spaces in place of the items, so that errors have the right offsets
	d := jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	for _, err := d.ReadToken(); err == nil && valid && d.PeekKind() == '"'; {
		if name, _ := d.ReadToken(); name.String() != "items" || d.PeekKind() != '[' {
			err = d.SkipValue()
			continue
		}
		_, err = d.ReadToken()
		from := d.InputOffset()
		for err == nil && d.PeekKind() != ']' {
			var item jsontext.Value
			item, err = d.ReadValue()
			items = append(items, bytes.Clone(item))
		}
		if err == nil {
			copy(rest[from:], bytes.Repeat([]byte(" "), int(d.InputOffset()-from)))
			_, err = d.ReadToken()
		}
	}
	err := strictjson.Unmarshal(rest, r) // it also reports the errors of d
	if len(items) > 0 {
		r.Items = items
	}
	return err
}

func (s *Server) getLedger(w *response, r *http.Request) error {
	in, err := s.ingest()
	q := newQuery(r)
	f := entropy.LedgerFilter{After: uint64(q.number("after", 0, 1<<62)), Entity: q.text("entity"), CorrelationID: q.text("correlation_id"), Types: q.all("type"),
		From: q.timestamp("from"), To: q.timestamp("to"), Limit: int(q.number("limit", 1, entropy.MaxIngest))}
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	page, err := s.readLedger(r.Context(), in, f)
	w.markLimit(len(page.Entries), f.Limit, 100)
	return w.result(page, err)
}

// timestamp returns an RFC 3339 time parameter, or the zero time if it is absent.
func (q *query) timestamp(key string) time.Time {
	s := q.text(key)
	if s == "" {
		return time.Time{}
	}
	t, err := time.Parse(time.RFC3339, s)
	if err != nil {
		q.bad("%s is %.40q; it must be a time such as 2026-01-31T16:42:00Z", key, s)
	}
	return t
}

func (s *Server) listDeadItems(w *response, r *http.Request) error {
	in, err := s.ingest()
	q := newQuery(r)
	after, limit := q.number("after", 0, 1<<62), int(q.number("limit", 1, entropy.MaxIngest))
	if err := cmp.Or(err, q.err()); err != nil {
		return err
	}
	letters, err := in.DeadItems(r.Context(), after, limit)
	if err != nil {
		return err
	}
	w.markLimit(len(letters), limit, 100)
	return answer(w, http.StatusOK, analysis.DeadItemList{DeadItems: letters})
}

// deadItem returns the dead letter ID from the request path.
func deadItem(r *http.Request) (int64, error) {
	id, err := strconv.ParseInt(r.PathValue("id"), 10, 64)
	if err != nil || id < 1 {
		return 0, entropy.Errorf(entropy.CodeInvalid, "%.40q is not a dead letter number", r.PathValue("id")).WithHint("GET /v1/ingest/dead lists them")
	}
	return id, nil
}

func (s *Server) replayDeadItem(w *response, r *http.Request) error {
	in, err := s.ingest()
	id, bad := deadItem(r)
	if err := cmp.Or(noQuery(r), err, bad); err != nil {
		return err
	}
	return w.result(in.ReplayDeadItem(r.Context(), id))
}

func (s *Server) dropDeadItem(w *response, r *http.Request) error {
	in, err := s.ingest()
	id, bad := deadItem(r)
	if err := cmp.Or(noQuery(r), err, bad); err != nil {
		return err
	}
	if err := in.DropDeadItem(r.Context(), id); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
