package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/format/fastjson"
)

// statusError overrides the HTTP status that an [entropy.Error]'s code implies.
type statusError struct {
	status int
	Err    *entropy.Error
}

// Error returns the message.
func (e *statusError) Error() string { return e.Err.Error() }

// Unwrap returns the [entropy.Error].
func (e *statusError) Unwrap() error { return e.Err }

var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// maxPooled is the largest buffer that is kept for the next request, in bytes.
const maxPooled = 1 << 20

func getBuffer() *bytes.Buffer { return buffers.Get().(*bytes.Buffer) }

func putBuffer(b *bytes.Buffer) {
	if b.Cap() <= maxPooled {
		b.Reset()
		buffers.Put(b)
	}
}

var (
	contentJSON    = []string{"application/json"}
	contentProblem = []string{"application/problem+json"}
)

// answer writes v as JSON with a status.
func answer(w *response, status int, v any) error {
	buf := getBuffer()
	defer putBuffer(buf)
	if err := encodeAnswer(buf, v); err != nil {
		return err
	}
	w.Header()["Content-Type"] = contentJSON
	w.Header()["Content-Length"] = []string{strconv.Itoa(buf.Len())}
	w.WriteHeader(status)
	w.Write(buf.Bytes()) // an error means that the client is gone
	return nil
}

func encodeAnswer(buf *bytes.Buffer, v any) (err error) {
	b := buf.AvailableBuffer()
	switch v := v.(type) {
	case jobs.ClaimReply:
		b, err = fastjson.Append(b, &v)
	case service.CompletionReplies:
		b, err = fastjson.Append(b, &v)
	default:
		return json.NewEncoder(buf).Encode(v)
	}
	buf.Write(append(b, '\n'))
	return err
}

// result responds with v, or returns err if it is not nil.
func (w *response) result(v any, err error) error {
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, v)
}

// fail logs a handler's error and sends it to the client.
func (s *Server) fail(w *response, r *http.Request, err error) {
	if w.status != 0 || r.Context().Err() != nil && errors.Is(err, context.Canceled) {
		s.conf.Logger.Debug("request cut", "method", r.Method, "route", r.Pattern, "error", err)
		if w.status != 0 {
			panic(http.ErrAbortHandler) // a partial response must not look complete
		}
		return
	}
	status := 0
	if se, ok := errors.AsType[*statusError](err); ok {
		status = se.status
	}
	e := s.public(r, err)
	level := slog.LevelDebug
	waits := e.Code == entropy.CodeDiskFull && strings.Contains(r.Pattern, "/v1/worker/") // workers keep trying, and there is an alarm
	if !waits && s.warns(r, e.Code, err) {
		level = slog.LevelWarn
	}
	s.conf.Logger.Log(r.Context(), level, "request failed", "method", r.Method, "route", r.Pattern, "code", e.Code,
		"error", err, "principal", core.PrincipalFrom(r.Context()).String(), "from", remote(r))
	s.writeProblem(w, e, status)
	if e.Code == entropy.CodeTooLarge {
		w.drain(r)
	}
}

// warns reports whether to log a failed request as a warning. Access failures are rate-limited, so that they
// cannot flood the log; see unauthorized.
func (s *Server) warns(r *http.Request, code entropy.Code, err error) bool {
	switch {
	case code == entropy.CodeForbidden, errors.Is(err, identity.ErrRepeated):
		return s.failed.Take(remote(r))
	case errors.Is(err, identity.ErrStale): // normal: this is how a worker learns the server's run ID after either side starts
		return false
	case code == entropy.CodeUnauthorized:
		return r.Header.Get("Authorization") != "" || r.Pattern == "POST /v1/session" // a credential was actually presented
	}
	return code.HTTPStatus() >= 500
}

// public converts err to an error that is safe to send. An [entropy.Error] is returned unchanged; the details of
// any other error are hidden.
func (s *Server) public(r *http.Request, err error) *entropy.Error {
	if e, ok := errors.AsType[*entropy.Error](err); ok {
		return e
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		if r.Method == http.MethodGet {
			return entropy.Errorf(entropy.CodeUnavailable, "the request was interrupted").WithHint("try again")
		}
		return entropy.Errorf(entropy.CodeUnknown, "the request was interrupted: it may or may not have happened").WithHint("retry with the same IDs")
	}
	return entropy.Errorf(entropy.CodeInternal, "internal error").WithHint("see the control plane's log")
}

// writeProblem sends e as problem+json. A nonzero status overrides the error's own.
func (s *Server) writeProblem(w *response, e *entropy.Error, status int) {
	p := e.Problem()
	if status != 0 {
		p.Status, p.Title = status, http.StatusText(status)
	}
	h := w.Header()
	switch e.Code {
	case entropy.CodeUnauthorized:
		h.Set("WWW-Authenticate", `Bearer realm="entropy"`)
	case entropy.CodeOverloaded, entropy.CodeUnavailable:
		h.Set("Retry-After", "1")
	case entropy.CodeTooLarge:
		h.Set("Connection", "close")
	}
	b, err := json.Marshal(p)
	if err != nil {
		b = []byte(`{}`) // unreachable: p holds only strings and a number
	}
	for _, k := range []string{"Content-Disposition", "Etag", "Content-Range", "Accept-Ranges", "Last-Modified"} {
		h.Del(k)
	}
	h["Content-Type"] = contentProblem
	h["Content-Length"] = []string{strconv.Itoa(len(b))}
	w.WriteHeader(p.Status)
	w.Write(b)
}
