package api

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/format/compression"
)

var (
	errStopping = entropy.Errorf(entropy.CodeUnavailable, "the control plane is stopping").WithHint("try again after it has restarted")
	errBusy     = entropy.Errorf(entropy.CodeOverloaded, "too many concurrent requests with this credential").
			WithHint("wait for some to finish, then try again")
	errTooManyClients = entropy.Errorf(entropy.CodeOverloaded, "too many clients are waiting or following at once").
				WithHint("try again later, or send the request without waiting")
	errRole = entropy.Errorf(entropy.CodeForbidden, "permission denied: this credential has the wrong role for this route").
		WithHint("users need their own token, programs an admin token, and workers their own key; " +
			"a producer token can only request actions and follow its own; see `entropy token create --help`")
	errTooMany = entropy.Errorf(entropy.CodeOverloaded, "too many requests without a valid credential").WithHint("wait a minute and check the credential")
)

// refused returns the error for a caller whose role does not allow an activity, such as
// "submit jobs".
func refused(p core.Principal, activity string) error {
	if p.Role == core.RoleJob {
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: the token of job %s reaches only its own tree, and cannot %s", p.Name, activity)
	}
	if p.Role != core.RolePerson {
		return errRole
	}
	return entropy.Errorf(entropy.CodeForbidden, "permission denied: user %q has role %s and cannot %s", p.Name, p.Level, activity).
		WithHint("ask an admin for a different role; entropy whoami shows your current one")
}

// statusGone is the status that metrics record when the client disconnects before the response.
const statusGone = 499

// response is a ResponseWriter that records the status code.
type response struct {
	http.ResponseWriter
	rc     *http.ResponseController
	pace   pace
	status int           // 0 until the header is written
	idle   time.Duration // see Config.IdleTimeout
	job    *entropy.Job  // the job in the path, if checkScope has read it

	journal  Journal // supplies the position header; nil for unauthenticated requests
	announce Pair    // supplies the header with the pair's addresses; nil for unauthenticated requests
	pair     Pair    // if not nil, the response waits for replication to the standby
}

// WriteHeader adds the position headers, waits for the standby and records the status.
func (w *response) WriteHeader(status int) {
	if w.status == 0 && status >= 200 {
		if w.journal != nil {
			w.Header()[service.HeaderPosition] = []string{w.journal.Position().String()}
		}
		if planes := addressesOf(w.announce); planes != "" {
			w.Header()[service.HeaderPlanes] = []string{planes}
		}
		w.awaitStandby()
		w.status = status
		w.extendDeadline()
	}
	w.ResponseWriter.WriteHeader(status)
}

// Write sends p to the client, which must read it within the idle timeout.
func (w *response) Write(p []byte) (int, error) {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	} else {
		if w.pace == waiting { // any write of a stream could show a change that the standby does not have yet
			w.awaitStandby()
		}
		w.extendDeadline()
	}
	return w.ResponseWriter.Write(p)
}

// Unwrap lets http.ResponseController reach the connection.
func (w *response) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// extendDeadline renews the write deadline of a long-running response. Quick routes keep the server's deadline.
func (w *response) extendDeadline() {
	if w.pace != quick {
		w.rc.SetWriteDeadline(time.Now().Add(w.idle)) // not supported by test recorders: harmless
	}
}

// wrap builds a route's handler. It adds authorization, deadlines, panic recovery, error responses, logging and
// metrics.
func (s *Server) wrap(rt route) http.Handler {
	return http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		start := time.Now()
		w := &response{ResponseWriter: rw, rc: http.NewResponseController(rw), pace: rt.pace, idle: s.conf.IdleTimeout}
		setHeaders(w.Header())
		w.Header()[compression.HeaderPeer] = []string{r.RemoteAddr}
		if s.waitsForStandby(rt) {
			w.pair = s.conf.Pair
		}
		if s.epoch != nil {
			w.Header()[service.HeaderEpoch] = s.epoch
		}
		defer s.finish(w, r, rt, start)
		defer func() {
			if v := recover(); v != nil {
				s.recovered(w, r, v)
			}
		}()
		if err := s.enter(w, r, rt); err != nil {
			s.fail(w, r, err)
		}
	})
}

// setHeaders sets the headers common to all responses. The keys are already in canonical form.
func setHeaders(h http.Header) {
	h[service.HeaderAPI] = headerAPI
	h[service.HeaderAPILevel] = headerAPILevel
	h["Accept-Encoding"] = headerEncoding
	h["X-Content-Type-Options"] = headerNosniff
	h["Cache-Control"] = headerNoStore
	h["Referrer-Policy"] = headerNoReferrer
	h["Content-Security-Policy"] = headerCSP
}

var (
	headerAPI        = []string{service.APIVersion}
	headerAPILevel   = []string{strconv.Itoa(core.Level)}
	headerEncoding   = []string{compression.Encoding}
	headerNosniff    = []string{"nosniff"}
	headerNoStore    = []string{"no-store"}
	headerNoReferrer = []string{"no-referrer"}
	headerCSP        = []string{"default-src 'none'; frame-ancestors 'none'; sandbox"}
)

// enter admits the request and runs the route's handler.
func (s *Server) enter(w *response, r *http.Request, rt route) error {
	if err := s.checkHost(r); err != nil {
		return err
	}
	if err := s.origin.Check(r); err != nil {
		return entropy.Errorf(entropy.CodeForbidden, "cross-site requests are not allowed").WithHint("use the CLI, or open the web console at its own address")
	}
	ctx, err := withRuns(r.Context(), r)
	if err != nil {
		return err
	}
	if s.superseded.Load() && rt.access != public {
		return errSuperseded
	}
	if rt.access != public && (rt.access&ifOpen == 0 || !s.conf.OpenMetrics) {
		p, expires, err := s.identify(w, r, rt)
		if err != nil {
			return err
		}
		w.journal, w.announce = s.conf.Journal, s.conf.Pair
		place := inFlightKey{p, classOf(&rt, r)}
		if err := s.flight.enter(place); err != nil {
			return err
		}
		defer s.flight.leave(place)
		if !expires.IsZero() {
			w.Header().Set("Entropy-Token-Expires", expires.UTC().Format(time.RFC3339))
		}
		if ctx, err = s.withCaller(ctx, p); err != nil {
			return err
		}
		if rt.pace != quick {
			var stop func()
			ctx, stop = s.conf.Auth.Guard(ctx, r)
			defer stop()
		}
	}
	if rt.pace != quick {
		var done func()
		ctx, done = s.relaxDeadlines(ctx, w, r, rt)
		defer done()
	}
	if ctx != r.Context() {
		r = r.WithContext(ctx)
	}
	if err := cmp.Or(s.expandPathID(r, rt.scope), s.checkScope(w, r, rt)); err != nil {
		return err
	}
	err = rt.handle(w, r)
	if cause := context.Cause(ctx); err != nil && cause != nil {
		if e, ok := errors.AsType[*entropy.Error](cause); ok {
			return e // the server canceled the request, for shutdown or a revoked credential
		}
	}
	return err
}

// identify authenticates and authorizes a request. It returns the caller and the credential's expiry time.
func (s *Server) identify(w *response, r *http.Request, rt route) (p core.Principal, expires time.Time, err error) {
	p, expires, err = s.conf.Auth.Identify(r)
	switch {
	case errors.Is(err, identity.ErrStale):
		w.Header().Set(auth.HeaderSignFor, s.conf.Auth.Run().String())
	case err != nil:
		err = s.unauthorized(r, err)
	case !rt.admits(p):
		err = refused(p, rt.activity())
	default:
		if err = s.checkCertificate(w, r, p, rt); err == nil {
			err = cmp.Or(s.checkEpoch(r, p), w.refuseIfBlocked())
		}
	}
	return p, expires, err
}

// relaxDeadlines replaces the server's deadlines for a long-running route. The read deadline must be cleared even if
// there is no body: net/http reads in the background to detect disconnects, and treats a timeout as one.
func (s *Server) relaxDeadlines(ctx context.Context, w *response, r *http.Request, rt route) (context.Context, func()) {
	w.rc.SetWriteDeadline(time.Time{})
	if r.ContentLength == 0 {
		w.rc.SetReadDeadline(time.Time{})
	}
	if rt.pace != waiting {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	unhook := context.AfterFunc(s.stopping, func() { cancel(errStopping) })
	return ctx, func() {
		unhook()
		cancel(nil)
	}
}

// unauthorized counts a failed authentication. An address that exceeds one failure per second gets errTooMany and
// is no longer logged. Valid credentials are still accepted, and requests without a credential do not count.
func (s *Server) unauthorized(r *http.Request, err error) error {
	if r.Header.Get("Authorization") == "" {
		return err
	}
	if !s.failed.Take(remote(r)) {
		return errTooMany
	}
	return err
}

// remote returns the client's address without its port.
func remote(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil {
		return r.RemoteAddr
	}
	return host
}

// recovered logs a handler's panic and fails only that request.
func (s *Server) recovered(w *response, r *http.Request, v any) {
	if v == http.ErrAbortHandler {
		panic(v)
	}
	s.conf.Logger.Error("panic in a request", "method", r.Method, "route", r.Pattern, "panic", v, "stack", string(debug.Stack()))
	if w.status == 0 {
		s.writeProblem(w, entropy.Errorf(entropy.CodeInternal, "internal error").WithHint("see the control plane's log"), 0)
		return
	}
	panic(http.ErrAbortHandler) // abort the connection, so that the partial response does not look complete
}

// finish logs a request and records its metrics.
func (s *Server) finish(w *response, r *http.Request, rt route, start time.Time) {
	took := time.Since(start)
	method := r.Method
	if rt.method == "" {
		method = "other" // without a route, the method is arbitrary client input
	}
	s.conf.Observe(rt.pattern, method, cmp.Or(w.status, statusGone), took)
	if s.conf.Logger.Enabled(r.Context(), slog.LevelDebug) {
		s.conf.Logger.Debug("request", "method", r.Method, "path", r.URL.Path, "status", w.status, "took", took)
	}
}

// noRoute responds with 404 for an unknown path, or 405 for an unsupported method. Clients detect a missing route
// with OPTIONS, so no route may accept that method.
func (s *Server) noRoute(w *response, r *http.Request) error {
	var allowed []string
	for _, m := range []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"} {
		if _, pattern := s.mux.Handler(&http.Request{Method: m, URL: r.URL, Host: r.Host}); pattern != "/" && pattern != "" {
			allowed = append(allowed, m)
		}
	}
	if len(allowed) == 0 {
		return entropy.Errorf(entropy.CodeNotFound, "unknown route %.200q", r.URL.Path).WithHint("see GET /v1/openapi.yaml")
	}
	w.Header().Set("Allow", strings.Join(allowed, ", "))
	return &statusError{status: http.StatusMethodNotAllowed, Err: entropy.Errorf(entropy.CodeInvalid, "%.20q is not allowed on this route", r.Method).
		WithHint("use %s", strings.Join(allowed, " or "))}
}
