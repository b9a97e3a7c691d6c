package api

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// Limits of the responses that [Server.once] keeps.
const (
	maxReplays = 1000
	replayTTL  = time.Hour
)

// replays keeps recent responses in memory only, because one may hold the secret of a token.
type replays struct {
	mu  sync.Mutex
	all []*replay // oldest first
}

// replay is the response to a request with an idempotency key.
type replay struct {
	request [sha256.Size]byte
	at      time.Time

	mu     sync.Mutex // held while the request is handled
	status int        // 0 until it has succeeded
	body   bytes.Buffer
}

// of returns the replay of a request, which is empty if the request is new.
func (x *replays) of(request [sha256.Size]byte, now time.Time) *replay {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.all = slices.DeleteFunc(x.all, func(p *replay) bool { return now.Sub(p.at) > replayTTL })
	if i := slices.IndexFunc(x.all, func(p *replay) bool { return p.request == request }); i >= 0 {
		return x.all[i]
	}
	x.all = append(x.all[max(0, len(x.all)+1-maxReplays):], &replay{request: request, at: now})
	return x.all[len(x.all)-1]
}

// teeWriter copies the body of a response.
type teeWriter struct {
	http.ResponseWriter
	to io.Writer
}

func (t teeWriter) Write(p []byte) (int, error) {
	return io.MultiWriter(t.to, t.ResponseWriter).Write(p)
}

// once adds the header Idempotency-Key to a route whose change has no key in the journal. If a caller repeats a successful
// request with the same key and body, it gets the first response, and the handler is not called.
func (s *Server) once(handle func(*response, *http.Request) error) func(*response, *http.Request) error {
	return func(w *response, r *http.Request) error {
		values := r.Header[headerIdempotencyKey]
		if len(values) == 0 {
			return handle(w, r)
		}
		var body bytes.Buffer
		key, err := parseIdempotencyKey(values)
		if err := cmp.Or(err, readBody(w, r, smallBody, &body)); err != nil {
			return err
		}
		who := core.PrincipalFrom(r.Context())
		p := s.replays.of(sha256.Sum256(fmt.Appendf(nil, "%q", []string{who.String(), who.Token, r.Method, r.URL.String(), key, body.String()})), s.conf.Now())
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.status != 0 {
			w.Header()["Content-Type"] = contentJSON
			w.WriteHeader(p.status)
			w.Write(p.body.Bytes()) // an error means that the client is gone
			return nil
		}
		client := w.ResponseWriter
		r.Body, w.ResponseWriter = io.NopCloser(&body), teeWriter{client, &p.body}
		err = handle(w, r)
		w.ResponseWriter, p.status = client, w.status // the caller writes an error, so the status is still 0 after one
		return err
	}
}
