package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

// callError is a [core.Error] that wraps its cause, so that errors.Is can match errors such as context.Canceled.
type callError struct {
	e     *core.Error
	cause error
}

// Error returns the message and the hint of the [core.Error].
func (c *callError) Error() string { return c.e.Error() }

// Unwrap returns the [core.Error] and its cause.
func (c *callError) Unwrap() []error { return []error{c.e, c.cause} }

// WithCause returns an error that reads as e, and wraps both e and cause.
func WithCause(e *core.Error, cause error) error { return &callError{e: e, cause: cause} }

// These errors distinguish the expiry of Config.RequestTimeout (errSlow) from the caller's own deadline.
var (
	errSlow        = fmt.Errorf("the request took too long: %w", context.DeadlineExceeded)
	errOwnDeadline = errors.New("the caller's deadline has passed")
)

// transportError converts the failure of a request that got no response. If the "arrived" argument is true, a mutating
// call may have taken effect.
func (c *Client) transportError(req *http.Request, err error, arrived bool) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, ErrProxyLimit) {
		return err
	}
	if e, ok := errors.AsType[*core.Error](err); ok {
		return e // the server returned this error
	}
	for _, why := range []error{errStalled, errMoved} {
		if errors.Is(err, context.Canceled) && errors.Is(context.Cause(req.Context()), why) {
			err = why
		}
	}
	if errors.Is(err, context.DeadlineExceeded) && !errors.Is(context.Cause(req.Context()), errSlow) {
		err = fmt.Errorf("%w: %w", errOwnDeadline, err)
	}
	code := core.CodeUnavailable
	if arrived {
		code = core.CodeUnknown
	}
	if isWrongServer(err) {
		code = core.CodeForbidden // this is the wrong server, so retrying cannot help
	}
	what, hint := c.diagnose(err)
	e := core.Errorf(code, "%s", what).WithHint("%s", hint)
	if arrived {
		e.Message = fmt.Sprintf("%s: the outcome is unknown, it may or may not have happened", what)
		e.Hint = "retry with the same IDs, which is safe, or check the current state first; " + hint
	}
	return &callError{e: e, cause: err}
}

// diagnose returns a human-readable description of a transport error and a hint.
func (c *Client) diagnose(err error) (what, hint string) {
	server := c.base().String()
	op, isOp := errors.AsType[*net.OpError](err)
	_, isRecord := errors.AsType[tls.RecordHeaderError](err)
	text := err.Error()
	switch {
	case errors.Is(err, errOwnDeadline):
		return "your deadline passed before " + server + " answered", "allow more time, or check the control plane with `entropy status`"
	case errors.Is(err, errStalled):
		return "the transfer with " + server + " made no progress", "check the network and try again"
	case errors.Is(err, errMoved):
		return "the control plane moved to " + server + " during this request", "try again"
	case errors.Is(err, context.Canceled):
		return "the request to " + server + " was canceled", "try again if you still need it"
	case isRecord || strings.Contains(text, "gave HTTP response to HTTPS client"):
		return server + " does not use TLS; no secret was sent",
			"check that the control plane is running, and that no other program has its port; if it runs with --insecure, use http:// in ENTROPY_SERVER"
	case isWrongServer(err):
		return server + " is not the control plane that the token or this worker belongs to; no secret was sent: " + rootCause(err),
			"check the address; if the control plane was reinstalled, use a new token from it (on a worker, first run `entropy worker reset-identity`)"
	case validityProblem(err) != "":
		return "according to this host's clock, the certificate of " + server + " is expired or not yet valid: " + validityProblem(err),
			"check the clocks of this host and the control plane (timedatectl) and correct the wrong one; nothing else needs to change"
	case isCertificateError(err) && c.conf.CAPin != "":
		return "the certificate of " + server + " is not trusted: " + rootCause(err), "check this host's clock, and use a host name that is in the certificate"
	case isCertificateError(err):
		return "the certificate of " + server + " is not trusted: " + rootCause(err),
			"set ENTROPY_CA_FILE to the control plane's ca.pem, or use a host name that is in its certificate"
	case strings.Contains(text, "malformed HTTP") || strings.Contains(text, "readLoopPeekFail"): // readLoopPeekFail: the server sent data first, as NATS does
		return server + " does not speak HTTP", "check the port: the control plane listens on 7600 by default"
	case isOp && op.Op == "proxyconnect":
		return "cannot reach the proxy for " + server + ": " + op.Err.Error(), "check HTTPS_PROXY and HTTP_PROXY, or list the control plane in NO_PROXY"
	case isOp && op.Op == "dial":
		return "cannot reach the control plane at " + server + ": " + rootCause(err), "start it with `entropy up` or `entropy control`, or set ENTROPY_SERVER"
	case errors.Is(err, context.DeadlineExceeded):
		return "the control plane at " + server + " did not answer in time", "check `entropy status` and the network, then try again"
	}
	return "the connection to " + server + " broke: " + rootCause(err), "check the network and the control plane's log, then try again"
}

// validityProblem returns the detail of an expired or not-yet-valid certificate error, or "" for any other error.
func validityProblem(err error) string {
	if e, ok := errors.AsType[x509.CertificateInvalidError](err); ok && e.Reason == x509.Expired {
		return e.Detail
	}
	return ""
}

func isCertificateError(err error) bool {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return true
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok { // from the CA pin check
		return true
	}
	if _, ok := errors.AsType[x509.HostnameError](err); ok {
		return true
	}
	if _, ok := errors.AsType[x509.CertificateInvalidError](err); ok {
		return true
	}
	return isWrongServer(err)
}

// isWrongServer reports whether err means that the server does not match the pinned identity.
func isWrongServer(err error) bool {
	_, ok := errors.AsType[wrongServerError](err)
	return ok
}

// rootCause returns the innermost error's message, which omits the addresses that wrappers add.
func rootCause(err error) string {
	for {
		next := errors.Unwrap(err)
		if next == nil {
			return err.Error()
		}
		err = next
	}
}

// readError converts the error from a truncated or undecodable response.
func (c *Client) readError(req *http.Request, err error, mutates bool) error {
	if err == nil {
		return nil
	}
	_, syntax := errors.AsType[*json.SyntaxError](err)
	_, kind := errors.AsType[*json.UnmarshalTypeError](err)
	if syntax || kind {
		return &callError{cause: err, e: core.Errorf(core.CodeUnknown, "cannot parse the response from %s to %s %s: %v", c.base(), req.Method, req.URL.Path, err).
			WithHint("check that the client and the control plane run compatible releases")}
	}
	return c.transportError(req, err, mutates)
}

// checkAnswer returns nil for a successful response from a control plane, and a [core.Error] for any other response.
func (c *Client) checkAnswer(req *http.Request, resp *http.Response) error {
	media, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if resp.Header.Get(service.HeaderAPI) == "" {
		return c.notEntropy(req, resp, media)
	}
	if resp.StatusCode < 300 {
		return nil
	}
	var p core.Problem
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxProblem))
	if err == nil && media == "application/problem+json" {
		err = json.Unmarshal(b, &p)
	}
	if err != nil || p.Code == "" {
		return statusError(resp)
	}
	return c.withUpgradeHint(req, resp, p.Err())
}

// statusError derives an error from the status code alone, for a HEAD request or a truncated response.
func statusError(resp *http.Response) *core.Error {
	for _, code := range []core.Code{core.CodeInvalid, core.CodeUnauthorized, core.CodeForbidden,
		core.CodeNotFound, core.CodeConflict, core.CodeTooLarge, core.CodeOverloaded, core.CodeUnknown, core.CodeDiskFull} {
		if code.HTTPStatus() == resp.StatusCode {
			return core.Errorf(code, "the control plane answered %s", resp.Status)
		}
	}
	return core.Errorf(core.CodeInternal, "the control plane answered %s", resp.Status).WithHint("see the control plane's log")
}

// notEntropy returns the error for a response that did not come from a control plane.
func (c *Client) notEntropy(req *http.Request, resp *http.Response, media string) error {
	head, _ := io.ReadAll(io.LimitReader(resp.Body, 512))
	switch {
	case resp.StatusCode == http.StatusBadRequest && strings.Contains(string(head), "HTTP request to an HTTPS server"):
		if c.upgradeToTLS(req.URL) {
			return errMoved
		}
		return core.Errorf(core.CodeUnavailable, "%s requires TLS", c.base()).WithHint("use https:// in ENTROPY_SERVER or --server")
	case resp.StatusCode == http.StatusRequestEntityTooLarge:
		return c.proxyLimit(resp)
	case resp.StatusCode >= 502 && resp.StatusCode <= 504, resp.StatusCode == http.StatusInternalServerError, resp.StatusCode == http.StatusInsufficientStorage:
		code := core.CodeUnavailable
		if req.Method != http.MethodGet {
			code = core.CodeUnknown
		}
		return core.Errorf(code, "a proxy in front of %s answered %s", c.base(), resp.Status).
			WithHint("check the proxy and that the control plane is running, then try again")
	}
	media = cmp.Or(media, "no content type")
	return core.Errorf(core.CodeUnavailable, "%s is not an Entropy control plane: it answered %s with %s", c.base(), resp.Status, media).
		WithHint("check ENTROPY_SERVER or --server: the control plane listens on port 7600 by default")
}

// ErrProxyLimit is wrapped by the error of a request that a proxy rejected because of its size.
var ErrProxyLimit = errors.New("a proxy limits the size of requests")

// proxyLimit returns the error for a 413 response from a proxy.
func (c *Client) proxyLimit(resp *http.Response) error {
	return &callError{cause: ErrProxyLimit,
		e: core.Errorf(core.CodeTooLarge, "a proxy in front of %s rejected the request as too large (HTTP %d)", c.base(), resp.StatusCode).
			WithHint("remove the proxy's limit on request bodies; for nginx, set client_max_body_size 0")}
}

// proxyRefusal returns an error if a forward proxy rejects the CONNECT to the control plane.
func proxyRefusal(_ context.Context, proxy *url.URL, req *http.Request, resp *http.Response) error {
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	hint := "check that the proxy allows CONNECT to that port and that the control plane is running, or list the host in NO_PROXY"
	if resp.StatusCode == http.StatusProxyAuthRequired {
		hint = "put the proxy's credentials in HTTPS_PROXY, as in http://USER:PASSWORD@HOST:PORT"
	}
	return core.Errorf(core.CodeUnavailable, "the proxy %s answered %s when asked to connect to %s", proxy.Host, resp.Status, req.Host).WithHint("%s", hint)
}
