package api

import (
	"bytes"
	"errors"
	"io"
	"mime"
	"net/http"
	"os"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/fastjson"
	"github.com/entropy-fabric/entropy/internal/format/strictjson"
)

// Limits of JSON bodies, in bytes.
const (
	smallBody = 64 << 10 // for a single operation or claim
	batchBody = 1 << 20  // up to MaxBatch identifiers with a few words each
	largeBody = service.MaxRequest
)

// largeBodyTimeout is the timeout for reading a large JSON body. It is generous because the sender is authenticated and
// may be on a slow link.
const largeBodyTimeout = 2 * time.Minute

// readJSON reads a JSON body of at most limit bytes into v, which points to a request type, and applies the header
// Idempotency-Key to it. After an error, v must not be used.
func readJSON(w *response, r *http.Request, limit int64, v any) error {
	return readWith(decodeJSON, w, r, limit, v)
}

// readWith is like readJSON, with the given decoder.
func readWith(decode func([]byte, any) error, w *response, r *http.Request, limit int64, v any) error {
	if err := checkContent(r, "application/json"); err != nil {
		return err
	}
	buf := getBuffer()
	defer putBuffer(buf)
	if err := readBody(w, r, limit, buf); err != nil {
		return err
	}
	if err := decode(buf.Bytes(), v); err != nil {
		return err
	}
	return applyIdempotencyKey(r, v)
}

// readOptionalJSON is like readJSON, but treats an empty body as the zero value.
func readOptionalJSON(w *response, r *http.Request, limit int64, v any) error {
	if r.ContentLength == 0 {
		return applyIdempotencyKey(r, v)
	}
	return readJSON(w, r, limit, v)
}

// checkContent rejects a body that has the wrong content type, or is compressed.
func checkContent(r *http.Request, want string) error {
	if enc := r.Header.Get("Content-Encoding"); enc != "" && enc != "identity" {
		return &statusError{status: http.StatusUnsupportedMediaType, Err: entropy.Errorf(entropy.CodeInvalid, "unsupported content encoding %.40q", enc).
			WithHint("send the body uncompressed")}
	}
	return checkType(r, want)
}

func checkType(r *http.Request, want string) error {
	got := r.Header.Get("Content-Type")
	if got == want {
		return nil
	}
	media, _, err := mime.ParseMediaType(got)
	if err != nil || media != want {
		return &statusError{status: http.StatusUnsupportedMediaType, Err: entropy.Errorf(entropy.CodeInvalid, "the content type is %.80q; it must be %s", got, want).
			WithHint("send Content-Type: %s", want)}
	}
	return nil
}

func tooLarge(limit int64) error {
	return entropy.Errorf(entropy.CodeTooLarge, "the body is larger than %d bytes", limit).WithHint("send fewer items at once, or send large data with --input")
}

// readBody reads the whole body into buf. If Content-Length exceeds limit, it rejects the body without reading it.
func readBody(w *response, r *http.Request, limit int64, buf *bytes.Buffer) error {
	if r.ContentLength > limit {
		return tooLarge(limit)
	}
	if n := r.ContentLength; n >= 0 && n <= smallBody {
		buf.Grow(int(n) + bytes.MinRead)
	} else {
		w.rc.SetReadDeadline(time.Now().Add(largeBodyTimeout))
		w.rc.SetWriteDeadline(time.Now().Add(largeBodyTimeout + w.idle))
	}
	_, err := buf.ReadFrom(http.MaxBytesReader(w.ResponseWriter, r.Body, limit))
	if err != nil {
		return bodyError(err, limit)
	}
	if w.pace == waiting {
		w.rc.SetReadDeadline(time.Time{}) // see relaxDeadlines
	}
	return nil
}

// Limits for draining a body that was rejected as too large. Draining lets a client that writes before it reads
// see the response instead of a broken connection.
const (
	drainBytes = 32 << 20
	drainTime  = time.Second
)

// drain discards the rest of a rejected body, up to drainBytes and drainTime.
func (w *response) drain(r *http.Request) {
	if w.rc.Flush() != nil || w.rc.SetReadDeadline(time.Now().Add(drainTime)) != nil {
		return
	}
	io.CopyN(io.Discard, r.Body, drainBytes) // an error just ends the draining early
	w.rc.SetReadDeadline(time.Now())
}

// bodyError converts a failure to read the body into an API error.
func bodyError(err error, limit int64) error {
	if e, ok := errors.AsType[*entropy.Error](err); ok {
		return e // the body does not match its signature
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return tooLarge(limit)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) { // the network has stalled, so the same request may succeed later
		return &statusError{status: http.StatusRequestTimeout, Err: entropy.Errorf(entropy.CodeUnavailable, "timed out reading the request body").
			WithHint("check the network and try again")}
	}
	return entropy.Errorf(entropy.CodeInvalid, "the request body is truncated").WithHint("check the network and try again")
}

// decodeJSON decodes b into v, strictly.
func decodeJSON(b []byte, v any) error {
	var err error
	switch v := v.(type) {
	case *analysis.IngestRequest:
		err = decodeIngest(b, v)
	case *jobs.CompleteRequest, *jobs.LoanRequest, *jobs.NamedMessage:
		if err = strictjson.Check(b); err == nil && !fastjson.TryUnmarshal(b, v) {
			err = strictjson.Unmarshal(b, v)
		}
	default:
		err = strictjson.Unmarshal(b, v)
	}
	if err == nil {
		return nil
	}
	return entropy.Errorf(entropy.CodeInvalid, "the request is not valid: %v", err).WithHint("see GET /v1/openapi.yaml for the fields and their types")
}
