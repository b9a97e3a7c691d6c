package transport

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/format/fastjson"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Size limits for requests and responses, in bytes.
const (
	maxReply      = 1 << 30   // large enough to assign a worker MaxBatch jobs with the largest specs
	maxProblem    = 256 << 10 // body of an error response
	bigUpload     = 1 << 20   // uploads of at least this size use Expect: 100-continue
	minUploadRate = 64 << 10  // bytes per second assumed when extending the timeout of a large request
)

// Request describes one call of the API. Only [Client.Call] encodes Body and uses Out, Wait and Mutates.
type Request struct {
	Method, Path string
	Query        url.Values
	Header       http.Header
	Body         any           // encoded as JSON; nil for none
	Out          any           // decoded from JSON; nil to ignore the response
	Wait         time.Duration // long-poll duration
	Credential   string        // bearer token; if "", Client.credential chooses one
	Mutates      bool          // a lost response means an unknown outcome
	Repeatable   bool          // the call is idempotent, so net/http may resend it after a stale connection
}

// encodedBody is a request body that is already encoded as JSON.
type encodedBody []byte

func (q *Request) encode() ([]byte, error) {
	if b, ok := q.Body.(encodedBody); ok {
		return b, nil
	}
	return json.Marshal(q.Body)
}

func (q *Request) decode(b []byte) error {
	switch q.Out.(type) {
	case *jobs.ClaimReply, *service.CompletionReplies, *jobs.LoanReply, *jobs.NamedReceipt:
		return fastjson.Unmarshal(b, q.Out)
	}
	return json.Unmarshal(b, q.Out)
}

// Call sends a request and decodes the response. If the client uses an actor's job token, it retries while the control
// plane is unavailable or overloaded, or has lost contact with the actor's attempt. For a repeatable call it also retries
// after an unknown outcome. It stops when ctx is done, or on any other error, as when a newer attempt has replaced this one.
func (c *Client) Call(ctx context.Context, q Request) error {
	for backoff := (retry.Backoff{First: 100 * time.Millisecond, Max: time.Second}); ; {
		err := c.callOnce(ctx, q)
		repeat := retry.Busy(err) || retry.Unknown(err) && q.Repeatable
		if !repeat || c.Actor() == "" || !backoff.Wait(ctx) {
			return err
		}
	}
}

// CallWithJoinToken makes a call with both the join token and the worker key. If the token is rejected, it retries with the
// key alone, because an enrolled worker needs no token.
func (c *Client) CallWithJoinToken(ctx context.Context, req Request) error {
	if c.conf.Token == "" || c.conf.WorkerKey == "" {
		return c.Call(ctx, req)
	}
	req.Credential = c.conf.Token
	req.Header = http.Header{service.HeaderWorkerKey: {c.conf.WorkerKey}}
	err := c.Call(ctx, req)
	if core.ErrorCode(err) == core.CodeUnauthorized {
		req.Credential, req.Header = c.conf.WorkerKey, nil
		if again := c.Call(ctx, req); core.ErrorCode(again) != core.CodeUnauthorized {
			return again
		}
	}
	return err
}

// callOnce sends one request and decodes the response. It does not retry, although net/http may resend a
// repeatable call if a pooled connection turns out to be closed.
func (c *Client) callOnce(ctx context.Context, q Request) error {
	var body io.Reader
	limit := c.conf.RequestTimeout + q.Wait
	if q.Body != nil {
		b, err := q.encode()
		if err != nil {
			return core.Errorf(core.CodeInvalid, "cannot encode the request as JSON: %v", err)
		}
		body = bytes.NewReader(b)
		limit += time.Duration(len(b)/minUploadRate) * time.Second
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errSlow)
	defer cancel()
	if q.Wait > 0 {
		var stop func()
		ctx, stop = c.untilMoved(ctx)
		defer stop()
	}
	req, err := c.newRequest(ctx, q, body)
	if err != nil {
		return err
	}
	resp, sent, err := c.do(req)
	if err != nil {
		return c.transportError(req, err, q.Mutates && sent)
	}
	defer resp.Body.Close()
	if q.Out == nil || resp.StatusCode == http.StatusNoContent {
		_, err = io.Copy(io.Discard, io.LimitReader(resp.Body, maxProblem))
		return c.readError(req, err, q.Mutates)
	}
	b, err := readReply(resp)
	if err == nil {
		err = q.decode(b)
	}
	return c.readError(req, err, q.Mutates)
}

func (c *Client) newRequest(ctx context.Context, q Request, body io.Reader) (*http.Request, error) {
	if path.Clean(q.Path) != q.Path { // an empty or dot-only ID or name would resolve to another route
		return nil, core.Errorf(core.CodeInvalid, "the path %q contains a name that is empty or only dots", q.Path).WithHint("check the ID or the name")
	}
	c.locate(ctx)
	target := strings.TrimSuffix(c.base().String(), "/") + q.Path
	if len(q.Query) > 0 {
		target += "?" + q.Query.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, q.Method, target, body)
	if err != nil {
		return nil, core.Errorf(core.CodeInvalid, "cannot build the request to %s: %v", c.base(), err)
	}
	for k, v := range q.Header {
		req.Header[k] = v
	}
	if cred := c.credential(q); cred != "" {
		req.Header["Authorization"] = []string{"Bearer " + cred}
	}
	if body != nil && q.Body != nil {
		req.Header["Content-Type"] = []string{"application/json"}
	}
	if q.Repeatable {
		req.Header["Idempotency-Key"] = []string{} // marks the request as retryable for net/http; an empty list is not sent
	}
	identify(req.Header)
	return req, nil
}

// credential returns the bearer token for a call. Unless the call sets its own, worker protocol calls prefer the worker
// key, and other calls prefer Config.Token.
func (c *Client) credential(q Request) string {
	switch {
	case q.Credential != "":
		return q.Credential
	case c.conf.WorkerKey != "" && (c.conf.Token == "" || strings.HasPrefix(q.Path, "/v1/worker/")):
		return c.conf.WorkerKey
	}
	return c.conf.Token
}

// do is like send, but if the request was never sent and another server has taken over, it retries there.
func (c *Client) do(req *http.Request) (resp *http.Response, sent bool, err error) {
	from := c.base()
	if resp, sent, err = c.send(req); err == nil {
		return resp, sent, nil
	}
	if sent && !retry.Unanswered(c.transportError(req, err, false)) {
		return nil, sent, err // the control plane returned this error
	}
	c.missed.Store(true)
	c.located.Store(false)
	if sent || !rewind(req) {
		return nil, sent, err
	}
	c.locate(req.Context())
	route, ok := strings.CutPrefix(req.URL.String(), strings.TrimSuffix(from.String(), "/")+"/")
	to, perr := url.Parse(strings.TrimSuffix(c.Server(), "/") + "/" + route)
	if !ok || perr != nil || c.base() == from {
		return nil, sent, err
	}
	req = req.Clone(req.Context())
	req.URL, req.Host = to, to.Host
	return c.send(req)
}

// send sends the request and converts an error response to a [core.Error]. It reports whether any of the request may have
// reached the server.
func (c *Client) send(req *http.Request) (resp *http.Response, sent bool, err error) {
	var conn atomic.Pointer[net.Conn]
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) { conn.Store(&info.Conn) }}
	ctx := httptrace.WithClientTrace(req.Context(), trace)
	if strings.Contains(req.URL.Path, "/v1/worker/") { // workers retry, so abort their calls when the client switches servers
		var leave context.CancelCauseFunc
		ctx, leave = context.WithCancelCause(ctx) // released with the request's context, after the body has been read
		defer context.AfterFunc(c.at.Load().stay, func() { leave(errMoved) })()
	}
	c.sendEpoch(req)
	for tries := 1; ; tries++ {
		if err := c.sign.sign(req); err != nil {
			return nil, conn.Load() != nil, err
		}
		resp, err = c.http.Do(req.WithContext(ctx))
		if err != nil {
			return nil, conn.Load() != nil, err
		}
		if tries == maxSigned || !c.sign.prepareRetry(req, resp) && !c.recertify(req, resp) {
			break
		}
	}
	if used := conn.Load(); used != nil {
		c.noteLink(*used, resp)
	}
	if err = c.checkEpoch(resp); err == nil {
		c.learn(req, resp)
		err = c.checkAnswer(req, resp)
	}
	if err != nil {
		resp.Body.Close()
		return nil, !errors.Is(err, errMoved), err // a TLS server does not read a plain request
	}
	return resp, true, nil
}

// readReply reads the whole response body, with a single allocation if its size is known.
func readReply(resp *http.Response) ([]byte, error) {
	if resp.ContentLength > maxReply {
		return nil, core.Errorf(core.CodeTooLarge, "the response has %d bytes, at most %d are allowed", resp.ContentLength, maxReply)
	}
	if n := resp.ContentLength; n >= 0 && n <= service.MaxRequest {
		b := make([]byte, n)
		_, err := io.ReadFull(resp.Body, b)
		return b, err
	}
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxReply+1))
	if err == nil && len(b) > maxReply {
		err = core.Errorf(core.CodeTooLarge, "the response has more than %d bytes", maxReply)
	}
	return b, err
}

// rewind resets a request's body to its beginning, and reports whether that was possible.
func rewind(req *http.Request) bool {
	if req.Body == nil || req.Body == http.NoBody {
		return true
	}
	if req.GetBody == nil {
		return false
	}
	body, err := req.GetBody()
	if err == nil {
		req.Body = body
	}
	return err == nil
}
