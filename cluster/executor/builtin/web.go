package builtin

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/internal/files/smallfile"
)

// The failure kinds that built-in executors report for external calls; see docs/actions/writing-an-executor.md.
const (
	KindNotAllowed     = "not_allowed"
	KindUnavailable    = "unavailable"
	KindOverloaded     = "overloaded"
	KindOutcomeUnknown = "outcome_unknown"
	KindNotFound       = "not_found"
	KindUnauthorized   = "unauthorized"
	KindForbidden      = "forbidden"
	KindConflict       = "conflict"
)

// NotAllowedf returns a non-retryable failure for a request that the settings forbid.
func NotAllowedf(format string, args ...any) error {
	return executor.Final(fmt.Errorf(format, args...), KindNotAllowed)
}

// NewClient returns an HTTP client that cannot be diverted from an allowed host: it uses no proxy, and follows only
// redirects to the same scheme and host. A redirect that would turn a POST into a GET is returned as the response.
// Unless private is set, the client refuses to connect to loopback, private, link-local and multicast addresses,
// checked after name resolution. ca optionally names a PEM file of certificates to trust in addition to the system's.
//
// Each request uses a new connection. On a reused one, a request can race with the server closing it, and then it is
// impossible to tell whether the request arrived.
func NewClient(private bool, ca string) (*http.Client, error) {
	d := &net.Dialer{Timeout: 10 * time.Second}
	if !private {
		d.Control = refusePrivate
	}
	trusted, err := authorities(ca)
	if err != nil {
		return nil, err
	}
	return &http.Client{
		Transport: &http.Transport{DialContext: d.DialContext, TLSHandshakeTimeout: 10 * time.Second, ForceAttemptHTTP2: true,
			TLSClientConfig: &tls.Config{RootCAs: trusted}, DisableKeepAlives: true, MaxResponseHeaderBytes: 256 << 10},
		CheckRedirect: func(req *http.Request, via []*http.Request) error {
			if first := via[0].URL; req.URL.Scheme != first.Scheme || req.URL.Host != first.Host {
				return NotAllowedf("a redirect from %s://%s to %s://%s is not followed", first.Scheme, first.Host, req.URL.Scheme, req.URL.Host)
			}
			if len(via) >= 5 {
				return NotAllowedf("more than five redirects")
			}
			if req.Method != via[0].Method {
				return http.ErrUseLastResponse
			}
			return nil
		},
	}, nil
}

// authorities returns the system's root CAs plus those in file. If file is "", it returns nil, which selects the
// system's roots.
func authorities(file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	pem, err := smallfile.Read(file)
	if err != nil {
		return nil, fmt.Errorf("ca: %w", err)
	}
	pool, err := x509.SystemCertPool()
	if err != nil { // the machine has no system roots
		pool = x509.NewCertPool()
	}
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("ca: %s contains no PEM certificate", file)
	}
	return pool, nil
}

var (
	sharedAddresses = netip.MustParsePrefix("100.64.0.0/10") // RFC 6598
	thisNetwork     = netip.MustParsePrefix("0.0.0.0/8")
)

// refusePrivate rejects non-public addresses at dial time. Checking earlier is not enough, because a name can resolve
// differently each time.
func refusePrivate(_, address string, _ syscall.RawConn) error {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return err
	}
	ip := at.Addr().Unmap()
	if !ip.IsGlobalUnicast() || ip.IsPrivate() || sharedAddresses.Contains(ip) || thisNetwork.Contains(ip) {
		return NotAllowedf("%s is not a public address", ip)
	}
	return nil
}

// Response is an HTTP response whose body was read up to a limit.
type Response struct {
	Method string // the request's method
	Status int
	Header http.Header
	Body   []byte
	Cut    bool // the body was truncated
}

// Do sends a request and reads at most limit bytes of the response. Errors never include the URL, which may be a
// secret. The error's kind is unavailable if the request cannot have had an effect, and outcome_unknown otherwise.
func Do(client *http.Client, req *http.Request, limit int64) (*Response, error) {
	var connected atomic.Bool // whether a connection was made; after redirects, this applies to the last request
	req = req.WithContext(httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{
		GetConn: func(string) { connected.Store(false) },
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	}))
	res, err := client.Do(req)
	if err != nil {
		return nil, sendError(req, err, connected.Load())
	}
	defer res.Body.Close()
	b, err := io.ReadAll(io.LimitReader(res.Body, limit+1))
	if err != nil && len(b) == 0 {
		return nil, sendError(req, err, true)
	}
	r := &Response{Method: req.Method, Status: res.StatusCode, Header: res.Header, Body: b}
	if int64(len(b)) > limit {
		r.Body, r.Cut = b[:limit], true
	}
	return r, nil
}

func sendError(req *http.Request, err error, connected bool) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err
	}
	if f, ok := errors.AsType[*executor.Failure](err); ok {
		return f
	}
	if err = HintCA(err); !connected {
		return executor.OfKind(fmt.Errorf("%s %s: nothing was sent: %w", req.Method, req.URL.Host, err), KindUnavailable)
	}
	wrapped := fmt.Errorf("%s %s: %w", req.Method, req.URL.Host, err)
	switch {
	case errors.Is(err, context.Canceled):
		return wrapped
	case reads(req.Method):
		return executor.OfKind(wrapped, KindUnavailable)
	}
	return executor.OfKind(wrapped, KindOutcomeUnknown)
}

// reads reports whether a method is read-only, so that a request can safely be repeated after a lost response.
func reads(method string) bool { return method == http.MethodGet || method == http.MethodHead }

// HintCA adds configuration advice to an unknown-authority certificate error. It returns other errors unchanged.
func HintCA(err error) error {
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("%w (if this is the right server, set ca in the settings to its CA file)", err)
	}
	return err
}

// StatusError converts an HTTP status into a retryable or final failure, with detail appended to the message. It
// returns nil for 2xx.
func StatusError(r *Response, detail string) error {
	if r.Status >= 200 && r.Status < 300 {
		return nil
	}
	err := fmt.Errorf("the server answered %d %s", r.Status, http.StatusText(r.Status))
	if detail = strings.TrimSpace(detail); detail != "" {
		err = fmt.Errorf("%w: %s", err, detail)
	}
	switch r.Status {
	case http.StatusMovedPermanently, http.StatusFound:
		return executor.Final(fmt.Errorf("%w; a %s request does not follow redirects: use the address that it redirects to", err, r.Method), executor.KindInvalid)
	case http.StatusSeeOther:
		return executor.Final(fmt.Errorf("%w; it is unknown whether the request was carried out", err), KindOutcomeUnknown)
	case http.StatusTooManyRequests:
		return executor.Retryable(executor.OfKind(err, KindOverloaded), RetryAfter(r.Header, time.Now()))
	case http.StatusServiceUnavailable:
		return executor.Retryable(executor.OfKind(err, KindUnavailable), RetryAfter(r.Header, time.Now()))
	case http.StatusBadGateway, http.StatusGatewayTimeout:
		if !reads(r.Method) { // the upstream server may have processed the request
			return executor.OfKind(err, KindOutcomeUnknown)
		}
	case http.StatusUnauthorized:
		return executor.Final(err, KindUnauthorized)
	case http.StatusForbidden:
		return executor.Final(err, KindForbidden)
	case http.StatusNotFound, http.StatusGone:
		return executor.Final(err, KindNotFound)
	case http.StatusConflict:
		return executor.Final(err, KindConflict)
	case http.StatusRequestTimeout, http.StatusTooEarly:
		return executor.OfKind(err, KindUnavailable)
	}
	if r.Status >= 500 {
		return executor.OfKind(err, KindUnavailable)
	}
	return executor.Final(err, executor.KindInvalid)
}

// RetryAfter parses the Retry-After header (RFC 9110 §10.2.3), which holds seconds or a date. It returns 0 if the
// header is absent or invalid.
func RetryAfter(h http.Header, now time.Time) time.Duration {
	v := strings.TrimSpace(h.Get("Retry-After"))
	if n, err := strconv.ParseUint(v, 10, 31); err == nil {
		return time.Duration(n) * time.Second
	}
	if at, err := http.ParseTime(v); err == nil {
		return max(0, at.Sub(now))
	}
	return 0
}

// Patiently calls f, and retries whenever f fails with a Retry-After delay. It gives up if the delay exceeds the given
// maximum, or would pass ctx's deadline.
func Patiently(ctx context.Context, most time.Duration, f func() error) error {
	for {
		err := f()
		failure, ok := errors.AsType[*executor.Failure](err)
		if !ok || failure.Final || failure.After <= 0 || failure.After > most {
			return err
		}
		if at, ok := ctx.Deadline(); ok && time.Until(at) <= failure.After {
			return err
		}
		t := time.NewTimer(failure.After)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return err
		}
	}
}
