package fabric

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/cluster/telemetry"
	"github.com/entropy-fabric/entropy/persistence/outbox"
)

// BusConfig says over what the control plane's events go out and actions come in. The
// zero value embeds a NATS server.
type BusConfig struct {
	// Off has no bus: nothing is published, and actions come by the API alone.
	Off bool
	// Listen is HOST:PORT of the embedded server. "" means the port 4222, or a free one
	// if that is taken, on the API's host. It serves TLS where the API does. Who has a
	// token of one of the bus's roles may come.
	Listen string
	// MaxStore bounds what all streams together may have, in bytes. 0 means 8 GiB, or
	// what an external server has room for.
	MaxStore int64

	// URL names an external NATS server with JetStream, or several, comma separated,
	// instead of the embedded one. It need not be there when the control plane starts.
	URL string
	// Replicas is how many servers of an external cluster keep each stream. 0 means 3
	// in a cluster that has as many, else 1.
	Replicas int
	// Sources are the tokens below which outside sources publish events of more than
	// one token: "plc" lets them publish on events.normalized.plc.>.
	Sources []string
	// CredsFile or NKeySeedFile hold the credential for it, CAFile the authority, as
	// PEM, that vouches for it; "" means the host's.
	CredsFile, NKeySeedFile, CAFile string
}

// The bus's files in a control plane's data directory.
const (
	busDir    = "nats"
	cursorDir = "outbox"
)

// defaultBusPort is NATS's own. Tests change it.
var defaultBusPort = "4222"

// openBus starts the bus, and the relay of the journal to it. A large store is read after opened is closed.
func (c *Control) openBus(ctx context.Context, opened <-chan struct{}) error {
	b := &c.cfg.Bus
	if b.Off {
		return nil
	}
	if err := c.checkExecutors(); err != nil {
		return err
	}
	cfg := bus.Config{
		Name: c.journal.ClusterID(), Dir: c.dir.Join(busDir), Listen: b.Listen, TLS: c.serverTLS, Insecure: c.cfg.Insecure, Users: busUsers{c.tokens}, MaxStore: b.MaxStore,
		URL: b.URL, Replicas: b.Replicas, CredsFile: b.CredsFile, NKeySeedFile: b.NKeySeedFile, Patient: true, Sources: b.Sources, Logger: c.cfg.Logger,
		Rebuild: c.reissue, DeadLetter: c.bury, Later: opened,
	}
	err := c.catalog.load(ctx, c.journal)
	if err != nil {
		return err
	}
	if b.CAFile != "" {
		if cfg.RootCAs, err = readRoots(b.CAFile); err != nil {
			return err
		}
	}
	if c.bus, err = c.startBus(ctx, cfg); err != nil {
		return err
	}
	// Subscribe now, so that a request that arrives before Run waits for its answer.
	for _, subject := range []string{bus.SubjectAsk, bus.SubjectAsk + ".*"} {
		asks, err := c.bus.Subscribe(subject)
		if err != nil {
			return err
		}
		c.asks = append(c.asks, asks)
	}
	c.tokens.ShutOut = func(t entropy.TokenInfo) {
		c.bus.Revoke(bus.Credential{Name: t.Name})
		if t.Role == entropy.RoleExecutor {
			c.reissueOrders() // what waits for it may be another's now
		}
	}
	c.tokens.Executes = c.ensureCommands
	c.ensureCommands(ctx, c.tokens.Commands())
	c.facts = bus.NewSink(c.bus, c.journal)
	c.facts.TellAskers(c.askerOf)
	return c.addRelay(outbox.Config{Name: "bus", Sink: c.facts, Barrier: c.barrier, Gather: relayGathers})
}

// ensureCommands makes the queues of commands: executors bind to what is there.
func (c *Control) ensureCommands(ctx context.Context, commands []string) {
	for _, command := range commands {
		if err := c.bus.EnsureCommand(ctx, command); err != nil {
			c.cfg.Logger.Warn("cannot create the queue of a command; it will be created with the first order", "command", command, "error", err)
		}
	}
}

// relayGathers is how often sinks are written to at most under a steady flow: each
// delivery costs flushes of the disk that whoever waits for the journal needs.
const relayGathers = 20 * time.Millisecond

// relayBatch is how many events a sink gets at a time, at most.
const relayBatch = 2048

// addRelay makes a relay of the journal to a sink; runRelays runs it. The caller gives the
// name, the sink and the pace.
func (c *Control) addRelay(conf outbox.Config) error {
	conf.Source, conf.Cursor, conf.Batch, conf.Logger = c.journal, c.dir.Join(cursorDir, conf.Name), relayBatch, c.cfg.Logger
	relay, err := outbox.New(conf)
	if err != nil {
		return err
	}
	c.relaying.Lock()
	defer c.relaying.Unlock()
	c.relays = append(c.relays, relay)
	return nil
}

// eachRelay calls f, which is quick, with every relay.
func (c *Control) eachRelay(f func(*outbox.Relay)) {
	c.relaying.RLock()
	defer c.relaying.RUnlock()
	for _, r := range c.relays {
		f(r)
	}
}

// runRelays relays the journal to its sinks until ctx ends.
func (c *Control) runRelays(ctx context.Context) {
	var running sync.WaitGroup
	c.eachRelay(func(r *outbox.Relay) { running.Go(func() { r.Run(ctx) }) })
	running.Wait()
}

// startBus listens where it was told to, or where there is room.
func (c *Control) startBus(ctx context.Context, cfg bus.Config) (*bus.Bus, error) {
	if cfg.Listen != "" || cfg.URL != "" {
		return bus.Start(ctx, cfg)
	}
	host := c.listener.Addr().(*net.TCPAddr).IP.String()
	for _, port := range []string{defaultBusPort, "0"} {
		cfg.Listen = net.JoinHostPort(host, port)
		b, err := bus.Start(ctx, cfg)
		if err == nil || port == "0" || entropy.ErrorCode(err) != entropy.CodeUnavailable {
			return b, err
		}
	}
	return nil, errors.New("unreachable")
}

func readRoots(path string) (*x509.CertPool, error) {
	pem, err := os.ReadFile(path)
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "read the bus's CA: %v", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, entropy.Errorf(entropy.CodeInvalid, "%s contains no certificate", path).WithHint("use the PEM file of the CA that signed the NATS servers' certificates")
	}
	return roots, nil
}

// Validate reports what is wrong with the settings as they are written.
func (b *BusConfig) Validate() error {
	if b.Off && len(b.Sources) > 0 {
		return entropy.Errorf(entropy.CodeInvalid, "the event sources %v need the bus, which is disabled", b.Sources).WithHint("remove --no-bus or --nats-source")
	}
	embedded := b.Listen != ""
	external := b.URL != "" || b.Replicas != 0 || b.CredsFile != "" || b.NKeySeedFile != "" || b.CAFile != ""
	switch {
	case b.Off && (embedded || external || b.MaxStore != 0):
		return entropy.Errorf(entropy.CodeInvalid, "bus settings were given, but the bus is disabled").WithHint("remove either --no-bus or the other bus flags")
	case b.URL != "" && embedded:
		return entropy.Errorf(entropy.CodeInvalid, "an external and an embedded NATS server cannot be used together").WithHint("remove --nats or --nats-listen")
	case b.URL == "" && external:
		return entropy.Errorf(entropy.CodeInvalid, "a credential, CA or replica count for an external NATS server is set, but no server is").WithHint("set the server with --nats nats://HOST:4222")
	}
	if b.Listen != "" {
		if _, _, err := net.SplitHostPort(b.Listen); err != nil {
			return entropy.Errorf(entropy.CodeInvalid, "--nats-listen %q is not an address: %v", b.Listen, err).WithHint("use HOST:PORT, for example 127.0.0.1:4222")
		}
	}
	for u := range strings.SplitSeq(b.URL, ",") {
		if b.URL != "" && !strings.HasPrefix(u, "nats://") && !strings.HasPrefix(u, "tls://") {
			return entropy.Errorf(entropy.CodeInvalid, "%q is not the URL of a NATS server", u).WithHint("use tls://HOST:4222 or nats://HOST:4222")
		}
	}
	return nil
}

// Bus returns the control plane's bus; nil when it has none.
func (c *Control) Bus() *bus.Bus { return c.bus }

// Outbox returns how far the journal is relayed to each of its sinks.
func (c *Control) Outbox() (stats []outbox.Stats) {
	c.eachRelay(func(r *outbox.Relay) { stats = append(stats, r.Stats()) })
	return stats
}

// BusURL says where the bus is, for people and for clients of NATS, without a password: "" when there is none.
func (c *Control) BusURL() string {
	switch {
	case c.bus == nil:
		return ""
	case c.cfg.Bus.URL != "":
		return c.bus.URL()
	case c.bus.Addr() == nil:
		return ""
	}
	scheme := "nats://"
	if c.serverTLS != nil {
		scheme = "tls://"
	}
	return scheme + c.bus.Addr().String()
}

// outboxStats gives telemetry the outbox's figures in its own words.
func (c *Control) outboxStats() (all []telemetry.OutboxStats) {
	if s, ok := c.ClickHouse(); ok {
		all = append(all, telemetry.OutboxStats{Sink: "clickhouse", Lag: s.Behind, LagFor: s.For, Delivered: s.Sent, Failures: s.Failures})
	}
	for _, s := range c.Outbox() {
		all = append(all, telemetry.OutboxStats{Sink: s.Name, Lag: s.Lag, LagFor: s.LagFor, Delivered: s.Delivered, Failures: s.Failures})
	}
	return all
}
