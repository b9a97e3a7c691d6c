package executor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// link is the executor's NATS connection. It sends reports and receives the control plane's replies (verdicts).
type link struct {
	conf Config
	nc   *nats.Conn
	js   jetstream.JetStream
	own  bool // the connection is ours to close

	boot string // keeps message IDs unique across restarts
	sent atomic.Uint64

	failed chan error // receives the first fatal error

	mu      sync.Mutex
	again   chan struct{} // closed when the connection is back
	waiting map[string]chan actions.ActionVerdict
}

const publishTimeout = 5 * time.Second

// dial connects to NATS. If the server is down, it returns anyway and the client retries in the background.
func dial(conf Config) (*link, error) {
	l := &link{conf: conf, nc: conf.Conn, boot: entropy.NewID(), failed: make(chan error, 1),
		again: make(chan struct{}), waiting: map[string]chan actions.ActionVerdict{}}
	if l.nc == nil {
		opts, err := l.options()
		if err != nil {
			return nil, err
		}
		if l.nc, err = nats.Connect(conf.URL, opts...); err != nil {
			return nil, fmt.Errorf("connect to NATS: %w", err)
		}
		l.own = true
	}
	js, err := jetstream.New(l.nc)
	if err != nil {
		l.close()
		return nil, err
	}
	l.js = js
	return l, nil
}

// options configures a client that reconnects forever and detects a dead server in twenty seconds. The client buffers
// nothing while disconnected, because reports are resent anyway.
func (l *link) options() ([]nats.Option, error) {
	log := l.conf.Logger
	opts := []nats.Option{
		nats.Name("executor " + l.conf.Name),
		nats.CustomInboxPrefix("_INBOX_" + l.conf.Name),
		nats.MaxReconnects(-1), nats.RetryOnFailedConnect(true), nats.IgnoreAuthErrorAbort(),
		nats.ReconnectBufSize(-1), nats.PingInterval(10 * time.Second),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { l.asyncError(err) }),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			log.Warn("lost the connection to NATS; reconnecting", slog.Any("error", err))
		}),
		nats.ReconnectErrHandler(func(_ *nats.Conn, err error) {
			log.Warn("could not connect to NATS", slog.Any("error", err))
		}),
	}
	if l.conf.TLS != nil {
		opts = append(opts, nats.Secure(l.conf.TLS))
	}
	switch {
	case l.conf.Seed != "":
		kp, err := nkeys.FromSeed([]byte(l.conf.Seed))
		if err != nil {
			return nil, errors.New("the nkey seed is not valid") // the library's error might quote the seed
		}
		pub, err := kp.PublicKey()
		if err != nil {
			return nil, err
		}
		opts = append(opts, nats.Nkey(pub, kp.Sign))
	case l.conf.User != "":
		opts = append(opts, nats.UserInfo(l.conf.User, l.conf.Password))
	}
	return opts, nil
}

func (l *link) close() {
	if l.own {
		l.nc.Close()
	}
}

// watch signals each reconnect to waiting goroutines, until ctx is done.
func (l *link) watch(ctx context.Context) {
	status := l.nc.StatusChanged(nats.CONNECTED)
	defer l.nc.RemoveStatusListener(status)
	for {
		select {
		case <-ctx.Done():
			return
		case _, ok := <-status:
			if !ok {
				l.fail(errors.New("the connection to NATS was closed"))
				return
			}
			l.mu.Lock()
			close(l.again)
			l.again = make(chan struct{})
			l.mu.Unlock()
		}
	}
}

// reconnected returns a channel that is closed when the connection comes back.
func (l *link) reconnected() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.again
}

func (l *link) fail(err error) {
	select {
	case l.failed <- err:
	default:
	}
}

var forbiddenRe = regexp.MustCompile(`(?i)permissions violation for (publish|subscription) to "([^" ]+)"`)

// asyncError stops the executor on a permission violation, and logs other errors. NATS reports violations only
// asynchronously; the call itself just times out.
func (l *link) asyncError(err error) {
	m := forbiddenRe.FindStringSubmatch(err.Error())
	if m == nil || !errors.Is(err, nats.ErrPermissionViolation) {
		l.conf.Logger.Warn("NATS", slog.Any("error", err))
		return
	}
	l.fail(l.forbidden(m[1], m[2]))
}

func (l *link) forbidden(verb, subject string) error {
	return entropy.Errorf(entropy.CodeForbidden, "the credential of executor %s does not allow %s to %s", l.conf.Name, strings.ToLower(verb), subject).
		WithHint("the credential must be named %s and must allow every command that the executor handles", l.conf.Name)
}

// checkForbidden stops the executor if a publish to subject was denied. It covers connections from Config.Conn, which
// do not use our error handler.
func (l *link) checkForbidden(subject string) {
	if err := l.nc.LastError(); err != nil && errors.Is(err, nats.ErrPermissionViolation) && strings.Contains(err.Error(), `"`+subject+`"`) {
		l.fail(l.forbidden("publish", subject))
	}
}

// publish stores a report in its stream. It uses a new message ID each time, so that NATS does not drop a resent
// report as a duplicate.
func (l *link) publish(ctx context.Context, ev *entropy.Event, data []byte) error {
	ctx, done := context.WithTimeout(ctx, publishTimeout)
	defer done()
	subject := l.subject(ev.Type)
	_, err := l.js.Publish(ctx, subject, data, jetstream.WithMsgID(fmt.Sprintf("%s:%s.%d", ev.ID, l.boot, l.sent.Add(1))))
	if err != nil {
		l.checkForbidden(subject)
	}
	return err
}

func (l *link) subject(typ string) string {
	switch typ {
	case actions.ActionSucceededType, actions.ActionFailedType, actions.ActionCanceledType:
		return "actions.result." + l.conf.Name
	}
	return "actions.progress." + l.conf.Name
}

// publishProgress publishes a progress report without waiting or retrying, since the next one replaces it.
func (l *link) publishProgress(ev *entropy.Event) error {
	data, err := json.Marshal(ev)
	if err != nil {
		return err
	}
	return l.nc.Publish(l.subject(ev.Type), data)
}

// report sends ev until the control plane replies or ctx is done. It resends with exponential backoff from Resend to
// ResendMax, and immediately after a reconnect.
func (l *link) report(ctx context.Context, ev *entropy.Event) (actions.ActionVerdict, error) {
	data, err := json.Marshal(ev)
	if err != nil {
		return actions.ActionVerdict{}, err
	}
	answer := make(chan actions.ActionVerdict, 1)
	l.mu.Lock()
	l.waiting[ev.ID] = answer
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		delete(l.waiting, ev.ID)
		l.mu.Unlock()
	}()
	for backoff := (retry.Backoff{First: l.conf.Resend, Max: l.conf.ResendMax}); ; {
		back, wait := l.reconnected(), backoff.Next()
		if err := l.publish(ctx, ev, data); err != nil && ctx.Err() == nil {
			l.conf.Logger.Debug("a report could not be published yet", slog.String("report", ev.ID), slog.Any("error", err))
		}
		t := time.NewTimer(wait + rand.N(wait/8+1))
		select {
		case v := <-answer:
			t.Stop()
			return v, nil
		case <-ctx.Done():
			t.Stop()
			return actions.ActionVerdict{}, context.Cause(ctx)
		case <-back:
		case <-t.C:
		}
		t.Stop()
	}
}

// dispatchVerdict passes the control plane's reply to the [link.report] call that is waiting for it.
func (l *link) dispatchVerdict(v actions.ActionVerdict) {
	l.mu.Lock()
	answer := l.waiting[v.Report]
	l.mu.Unlock()
	if answer == nil {
		return
	}
	select {
	case answer <- v:
	default: // a repeated verdict
	}
}
