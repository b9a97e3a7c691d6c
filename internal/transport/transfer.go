package transport

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"net/url"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/compression"
)

var (
	errStalled  = errors.New("the transfer made no progress")
	errDetached = errors.New("the server responded before the upload finished")
)

// Download starts a download, which the caller ends by closing the body.
func (c *Client) Download(ctx context.Context, q Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	req, err := c.newRequest(ctx, q, nil)
	if err != nil {
		cancel(nil)
		return nil, err
	}
	if c.compress.Load() {
		req.Header["Accept-Encoding"] = []string{compression.Encoding}
	}
	watch := newStallWatch(c.conf.StallTimeout, cancel)
	resp, _, err := c.do(req)
	if err != nil {
		watch.stop()
		return nil, c.transportError(req, err, false)
	}
	resp.Body = &watchedBody{ReadCloser: resp.Body, watch: watch, fail: func(err error) error { return c.transportError(req, err, false) }}
	decompress(resp)
	return resp, nil
}

// Stream sends a request with a body, and returns the body of the response. Neither has a timeout.
func (c *Client) Stream(ctx context.Context, q Request, body io.Reader) (io.ReadCloser, error) {
	req, err := c.newRequest(ctx, q, body)
	if err != nil {
		return nil, err
	}
	resp, _, err := c.do(req)
	if err != nil {
		return nil, c.transportError(req, err, false)
	}
	return resp.Body, nil
}

// Upload sends r as a request body of the given size; a negative size means unknown. If out is not nil, the response is
// decoded into it.
func (c *Client) Upload(ctx context.Context, path string, query url.Values, size int64, r io.Reader, out any) error {
	ctx, cancel := context.WithCancelCause(ctx)
	watch := newStallWatch(c.conf.StallTimeout, cancel)
	defer watch.stop()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{Got1xxResponse: func(int, textproto.MIMEHeader) error {
		watch.progress() // the control plane is still storing the file
		return nil
	}})
	content, err := c.newUploadBody(path, size, r)
	if err != nil {
		return err
	}
	body := &watchedReader{r: content.open(), watch: watch}
	defer func() { body.detach() }()
	var send io.Reader = body
	if size == 0 || r == nil {
		send = http.NoBody
	}
	req, err := c.newRequest(ctx, Request{Method: "PUT", Path: path, Query: query, Header: content.header}, send)
	if err != nil {
		return err
	}
	if again := c.sign.rewinder(content.source); again != nil && send != http.NoBody {
		req.GetBody = func() (io.ReadCloser, error) {
			body.detach()
			body = &watchedReader{r: content.open(), watch: watch}
			return io.NopCloser(body), again()
		}
	}
	if content.length >= 0 {
		req.ContentLength = content.length
	}
	resp, sent, err := c.do(req)
	if err != nil {
		return c.transportError(req, err, sent)
	}
	defer resp.Body.Close()
	if out == nil {
		return nil
	}
	b, err := readReply(resp)
	if err == nil {
		err = json.Unmarshal(b, out)
	}
	return c.readError(req, err, true)
}

// stallWatch cancels a transfer that makes no progress for a while.
type stallWatch struct {
	limit  time.Duration
	timer  *time.Timer
	cancel context.CancelCauseFunc
}

func newStallWatch(limit time.Duration, cancel context.CancelCauseFunc) *stallWatch {
	return &stallWatch{limit: limit, cancel: cancel, timer: time.AfterFunc(limit, func() { cancel(errStalled) })}
}

func (w *stallWatch) progress() { w.timer.Reset(w.limit) }

func (w *stallWatch) stop() {
	w.timer.Stop()
	w.cancel(nil)
}

// watchedReader is an upload body monitored by a stallWatch. net/http may keep reading it after the response arrives;
// detach stops that, so that the caller can safely reuse its reader once the call returns.
type watchedReader struct {
	mu    sync.Mutex
	r     io.Reader
	watch *stallWatch
	done  bool
}

// Read reads from the upload's source.
func (w *watchedReader) Read(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.done {
		return 0, errDetached
	}
	n, err := w.r.Read(p)
	w.watch.progress()
	return n, err
}

func (w *watchedReader) detach() {
	w.mu.Lock()
	w.done = true
	w.mu.Unlock()
}

// watchedBody is a download body monitored by a stallWatch.
type watchedBody struct {
	io.ReadCloser
	watch *stallWatch
	fail  func(error) error
	once  sync.Once
}

// Read reads from the download. It converts errors other than io.EOF with b.fail.
func (b *watchedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		b.watch.progress()
	}
	if err != nil && err != io.EOF {
		err = b.fail(err)
	}
	return n, err
}

// Close ends the download.
func (b *watchedBody) Close() error {
	b.once.Do(b.watch.stop)
	return b.ReadCloser.Close()
}
