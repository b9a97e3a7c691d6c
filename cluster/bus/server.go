package bus

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/internal/guesses"
)

// embedded is the in-process NATS server. It can be restarted on the same address, so that clients can reconnect.
type embedded struct {
	cfg  *Config
	auth *authenticator
	pipe atomic.Value // the latest net.Conn given to the control plane's client

	starting atomic.Bool  // the first start is postponed or under way; callers must not block on mu
	reserved net.Listener // holds the address until a postponed start begins

	mu     sync.Mutex
	server *server.Server // nil after close or a failed start
	port   int            // port of the first start, reused by restarts
	closed bool
}

// startTimeout is how long the server may take to recover its streams.
const startTimeout = 60 * time.Second

func startEmbedded(ctx context.Context, cfg *Config, controlKey string) (*embedded, error) {
	e := &embedded{cfg: cfg, auth: &authenticator{users: cfg.Users, sources: cfg.Sources,
		controlKey: controlKey, logger: cfg.Logger, failed: guesses.New(60, time.Second, time.Now)}}
	if cfg.Later != nil && sizeAtLeast(cfg.Dir, largeStore) {
		return e, e.postpone(ctx)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return e, e.start()
}

// options returns the hardened server settings; see docs/actions/nats.md.
func (e *embedded) options() (*server.Options, error) {
	o := &server.Options{
		ServerName: e.cfg.Name, DontListen: e.cfg.Listen == "", NoSigs: true, NoLog: true, DisableJetStreamBanner: true,
		JetStream: true, StoreDir: e.cfg.Dir, JetStreamMaxStore: maxMaxStore, JetStreamMaxMemory: 64 << 20, SyncAlways: true,
		MaxPayload: MaxPayload, MaxConn: 4096, MaxSubs: 4096, MaxControlLine: 4096, AuthTimeout: 5,
		PingInterval: 20 * time.Second, MaxPingsOut: 2, WriteDeadline: 10 * time.Second,
		CustomClientAuthentication: e.auth, AlwaysEnableNonce: true,
	}
	if o.DontListen {
		return o, nil
	}
	host, port, err := net.SplitHostPort(e.cfg.Listen)
	if err != nil {
		return nil, err
	}
	o.Host = host
	if o.Port, err = strconv.Atoi(port); err != nil {
		return nil, fmt.Errorf("the port %q is not a number", port)
	}
	if e.port != 0 {
		o.Port = e.port
	}
	o.Port = cmp.Or(o.Port, server.RANDOM_PORT)
	if e.cfg.TLS != nil {
		// A client may begin with TLS, or wait for the server's greeting as most do by
		// default: the greeting holds no secret, and nothing is accepted before TLS.
		o.TLSConfig, o.TLSTimeout, o.TLSHandshakeFirst, o.TLSHandshakeFirstFallback = e.cfg.TLS, 5, true, 50*time.Millisecond
	}
	return o, nil
}

// start starts the server and waits until it is ready. The caller holds mu.
func (e *embedded) start() error {
	o, err := e.options()
	if err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "bus: %v", err)
	}
	if err := os.MkdirAll(e.cfg.Dir, 0o700); err != nil {
		return entropy.Errorf(entropy.CodeUnavailable, "cannot create the bus's directory: %v", err)
	}
	s, err := server.NewServer(o)
	if err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "the embedded bus: %v", err)
	}
	log := &serverLog{Logger: e.cfg.Logger}
	s.SetLoggerV2(log, false, false, false)
	e.auth.serve(s)
	s.Start()
	ready := false
	for end := time.Now().Add(startTimeout); !ready && !log.failed() && time.Now().Before(end); {
		ready = s.ReadyForConnections(50 * time.Millisecond)
	}
	if !ready || !s.JetStreamEnabled() {
		s.Shutdown()
		s.WaitForShutdown()
		return entropy.Errorf(entropy.CodeUnavailable, "cannot start the embedded bus: %s", log.reason()).
			WithHint("check that the address %s is free and that %s is writable", e.cfg.Listen, e.cfg.Dir)
	}
	e.server = s
	if a, ok := s.Addr().(*net.TCPAddr); ok && !o.DontListen {
		e.port = a.Port
	}
	return nil
}

// InProcessConn implements nats.InProcessConnProvider for the current server instance.
func (e *embedded) InProcessConn() (net.Conn, error) {
	if e.starting.Load() {
		return nil, errStarting
	}
	e.mu.Lock()
	s := e.server
	e.mu.Unlock()
	if s == nil {
		return nil, errors.New("the embedded bus is not running")
	}
	pipe, err := s.InProcessConn()
	if err == nil {
		e.pipe.Store(pipe)
	}
	return pipe, err
}

// health returns an error if the server is unusable: a stream stopped after a write error, JetStream shut down, or
// the directory was removed.
func (e *embedded) health() error {
	if e.starting.Load() {
		return errStarting
	}
	e.mu.Lock()
	s, closed := e.server, e.closed
	e.mu.Unlock()
	switch {
	case closed:
		return nil
	case s == nil:
		return errors.New("it is not running")
	}
	for _, t := range streamTable(nil) { // the server itself is slow to notice
		if !exists(filepath.Join(e.cfg.Dir, "jetstream", server.DEFAULT_GLOBAL_ACCOUNT, "streams", t.name, "msgs")) {
			return fmt.Errorf("the directory of the stream %s is missing", t.name)
		}
	}
	if h := s.Healthz(&server.HealthzOptions{}); h.Status != "ok" {
		return errors.New(h.Error)
	}
	return nil
}

// probeSize is the number of bytes that must be writable before a server that ran out of space is restarted.
const probeSize = 1 << 20

// writable returns an error unless probeSize bytes can be written to the server's directory.
func (e *embedded) writable() error {
	if err := os.MkdirAll(e.cfg.Dir, 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(e.cfg.Dir, "probe")
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, probeSize))
	return errors.Join(err, f.Sync(), f.Close(), os.Remove(f.Name()))
}

// restart ends the server, and starts another on the same directory and address.
func (e *embedded) restart() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.end()
	if e.closed {
		return nil
	}
	return e.start()
}

func (e *embedded) end() {
	if e.reserved != nil {
		_ = e.reserved.Close() // it may be closed already
	}
	if e.server != nil {
		e.server.Shutdown()
		e.server.WaitForShutdown()
		e.server = nil
	}
}

func (e *embedded) close() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.closed = true
	e.end()
}

func (e *embedded) addr() net.Addr {
	if e.cfg.Listen == "" {
		return nil
	}
	if e.starting.Load() {
		return e.reserved.Addr()
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.server == nil {
		return nil
	}
	return e.server.Addr()
}

// serverLog adapts the NATS server's logging to slog. It demotes notices to debug level, and records fatal errors
// instead of exiting the process.
type serverLog struct {
	*slog.Logger
	mu    sync.Mutex
	fatal string // the last fatal message
}

// Noticef implements server.Logger.
func (l *serverLog) Noticef(format string, v ...any) {
	l.Debug("the NATS server", slog.String("says", fmt.Sprintf(format, v...)))
}

// Warnf implements server.Logger.
func (l *serverLog) Warnf(format string, v ...any) {
	l.Warn("the NATS server", slog.String("says", fmt.Sprintf(format, v...)))
}

// Errorf implements server.Logger.
func (l *serverLog) Errorf(format string, v ...any) {
	l.Warn("the NATS server", slog.String("says", fmt.Sprintf(format, v...)))
}

// Fatalf implements server.Logger.
func (l *serverLog) Fatalf(format string, v ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fatal = fmt.Sprintf(format, v...)
	l.Error("the NATS server", slog.String("says", l.fatal))
}

// Debugf implements server.Logger.
func (l *serverLog) Debugf(string, ...any) {}

// Tracef implements server.Logger.
func (l *serverLog) Tracef(string, ...any) {}

func (l *serverLog) failed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.fatal != ""
}

func (l *serverLog) reason() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return cmp.Or(l.fatal, "it did not become ready in time")
}

// tlsConfig returns a client configuration that trusts roots and requires TLS 1.3.
func tlsConfig(roots *x509.CertPool) *tls.Config {
	return &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS13}
}
