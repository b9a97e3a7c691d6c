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
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// Config configures a [Bus]. The embedded server requires Name and Dir; an external server requires URL.
type Config struct {
	// Name is the embedded server's name, such as the cluster ID. It must not change between starts, because
	// JetStream identifies its files by it.
	Name string
	// Dir is where the embedded server stores its streams. It is created if missing. Only one process may use it at
	// a time.
	Dir string
	// ConsumersFile lists the embedded server's durable consumers, which are recreated from it
	// if their streams are lost. "" means a file in Dir.
	ConsumersFile string
	// Barrier blocks until the standby has replicated ConsumersFile. Nil means that there is no standby.
	Barrier func(context.Context) error
	// Journal is the journal's position at startup. Journal events are republished to a recreated stream, which counts
	// as complete once it reaches this position.
	Journal entropy.Position
	// Listen is the embedded server's HOST:PORT; port 0 picks a free port. If it is empty, only this process can
	// connect.
	Listen string
	// TLS configures the embedded server for network clients. It is required for a non-loopback address unless
	// Insecure is set.
	TLS *tls.Config
	// Insecure allows a non-loopback address without TLS, which exposes passwords and messages to eavesdroppers.
	Insecure bool
	// Users looks up credentials for the embedded server. If it is nil, only this process can connect.
	Users Users

	// URL lists external servers, separated by commas, to use instead of the embedded one. Name, Dir, Listen, TLS
	// and Users are then ignored.
	URL string
	// Credentials for an external server, in order of precedence: CredsFile holds a JWT and an nkey seed in nsc's
	// format, NKeySeedFile holds a bare seed, and User and Password are for password authentication.
	CredsFile, NKeySeedFile string
	User, Password          string
	// RootCAs verifies an external server's certificate; nil means the system's roots.
	RootCAs *x509.CertPool
	// Patient makes Start succeed even if the external server is down or rejects the credential. The bus keeps
	// retrying, and [Bus.Health] reports the problem.
	Patient bool
	// Later defers the start of an embedded server that has a large store: Start returns first, and the server
	// starts when Later is closed. See [Bus.AwaitStart]. If Later is nil, the server starts immediately.
	Later <-chan struct{}
	// Replicas is the number of copies of each stream in an external cluster. 0 means 3 if the cluster has that many
	// servers, and 1 otherwise. The embedded server always keeps one copy.
	Replicas int

	// MaxStore limits the total size of all streams, in bytes; each stream gets a share. 0 means 8 GiB, or less if an
	// external server lacks the space.
	MaxStore int64
	// Sources lists the prefixes below events.normalized under which external systems may publish subjects of any
	// depth. For example, "plc" allows events.normalized.plc.>.
	Sources []string
	// DeadLetter is called for each message that a consumer gives up on, before the message is removed. If it fails,
	// the message is redelivered. The default publishes the message on actions.dlq.
	DeadLetter DeadLetterFunc
	// Rebuild, if not nil, is called from a goroutine of the bus after a stream of journal events is recreated or
	// the embedded server is restarted. It should republish the journal's events, including action orders that no
	// executor has accepted.
	Rebuild func()
	Logger  *slog.Logger // nil discards

	watchEvery time.Duration // interval between health checks of the embedded server; 0 means 5 s
	formWait   time.Duration // 0 means the constant formWait
	exactStore bool          // MaxStore was set explicitly
}

// The limits of [Config].
const (
	DefaultMaxStore = 8 << 30
	minMaxStore     = 16 << 20
	maxMaxStore     = 1 << 50
	// MaxPayload bounds one message on the embedded server, in bytes.
	MaxPayload = 1 << 20
)

var tokenPattern = lazyregexp.New(`^[A-Za-z0-9_-]{1,64}$`)

func (c Config) withDefaults() Config {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.exactStore = c.MaxStore != 0; !c.exactStore {
		c.MaxStore = DefaultMaxStore
	}
	c.formWait = cmp.Or(c.formWait, formWait)
	if c.Rebuild == nil {
		c.Rebuild = func() {}
	}
	if c.Barrier == nil {
		c.Barrier = func(context.Context) error { return nil }
	}
	c.watchEvery = cmp.Or(c.watchEvery, 5*time.Second)
	return c
}

func (c Config) validate() error {
	var problems []error
	if c.URL == "" {
		problems = c.validateEmbedded()
	} else if c.Replicas < 0 || c.Replicas > 5 {
		problems = append(problems, fmt.Errorf("the number of stream replicas is %d; it must be from 1 to 5", c.Replicas))
	}
	if c.MaxStore < minMaxStore || c.MaxStore > maxMaxStore {
		problems = append(problems,
			fmt.Errorf("the storage limit of the streams is %d bytes; it must be from %d (16 MiB) to %d", c.MaxStore, minMaxStore, int64(maxMaxStore)))
	}
	for _, s := range c.Sources {
		if !tokenPattern().MatchString(s) || s == ownToken {
			problems = append(problems, fmt.Errorf("invalid event source name %q: it must be 1 to 64 letters, digits, '_' or '-', and not %q", s, ownToken))
		}
	}
	if err := errors.Join(problems...); err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "bus: %v", err)
	}
	return nil
}

func (c Config) validateEmbedded() (problems []error) {
	if !tokenPattern().MatchString(c.Name) {
		problems = append(problems, fmt.Errorf("the server name %q must be 1 to 64 letters, digits, '_' or '-'", c.Name))
	}
	if c.Dir == "" {
		problems = append(problems, errors.New("the directory is not set"))
	}
	if c.Listen == "" {
		return problems
	}
	host, _, err := net.SplitHostPort(c.Listen)
	if err != nil {
		return append(problems, fmt.Errorf("the address %q: %w", c.Listen, err))
	}
	if ip := net.ParseIP(host); c.TLS == nil && !c.Insecure && host != "localhost" && (ip == nil || !ip.IsLoopback()) {
		problems = append(problems, fmt.Errorf("the address %s is not on loopback, so it requires a certificate", c.Listen))
	}
	return problems
}
