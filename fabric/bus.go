package fabric

import (
	"context"
	"crypto/x509"
	"net"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/fabric/internal/healing"
	"github.com/entropy-fabric/entropy/fabric/internal/notices"
	"github.com/entropy-fabric/entropy/fabric/internal/orders"
	"github.com/entropy-fabric/entropy/internal/files/smallfile"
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
	busDir        = "nats"
	consumersFile = "consumers.json" // unlike busDir, it is replicated and backed up
	cursorDir     = "outbox"
)

// defaultBusPort is NATS's own. Tests change it.
var defaultBusPort = "4222"

// OwnExecutor is the name of the control plane's own executor.
const OwnExecutor = orders.OwnExecutor

// openOrders starts the bus, and the relay of the journal to it. A large store is read after opened is closed.
func (c *Control) openOrders(ctx context.Context, opened <-chan struct{}) (err error) {
	conf := orders.Config{
		Dir: c.cfg.DataDir, Journal: c.journal, Tokens: c.tokens, User: c.auth.User, Logger: c.cfg.Logger, Barrier: c.cfg.pair.barrier,
		Executors: c.cfg.Executors, Builtin: c.cfg.Builtin, InProcess: slices.Concat(healing.Commands, notices.Commands),
		RegisterInProcess: func(to executor.Registry) {
			c.analysis.Register(to)
			c.notifier.Register(to)
		},
	}
	if b := &c.cfg.Bus; !b.Off {
		conf.Bus = &bus.Config{
			Name: c.ClusterID(), Dir: c.dir.Join(busDir), Listen: b.Listen, TLS: c.serverTLS, Insecure: c.cfg.Insecure,
			URL: b.URL, Replicas: b.Replicas, CredsFile: b.CredsFile, NKeySeedFile: b.NKeySeedFile, Patient: true,
			Users: busUsers{c.tokens}, MaxStore: b.MaxStore, Sources: b.Sources, Logger: c.cfg.Logger, Later: opened,
			ConsumersFile: c.dir.Join(consumersFile), Barrier: conf.Barrier, Journal: c.position(),
			Rebuild: func() { c.relays.each((*outbox.Relay).Audit) },
		}
		if b.Listen == "" && b.URL == "" {
			host := c.listener.Addr().(*net.TCPAddr).IP.String()
			conf.Bus.Listen, conf.Fallback = net.JoinHostPort(host, defaultBusPort), net.JoinHostPort(host, "0")
		}
		if b.CAFile != "" {
			if conf.Bus.RootCAs, err = readRoots(b.CAFile); err != nil {
				return err
			}
		}
	}
	if c.orders, err = orders.Open(ctx, conf); err != nil || conf.Bus == nil {
		return err
	}
	return c.addRelay(outbox.Config{Name: "bus", Sink: c.orders.Sink(), Barrier: conf.Barrier, Gather: relayGathers})
}

func readRoots(path string) (*x509.CertPool, error) {
	pem, err := smallfile.Read(path)
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "read the bus's CA: %v", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, entropy.Errorf(entropy.CodeInvalid, "%s contains no certificate", path).
			WithHint("use the PEM file of the CA that signed the NATS servers' certificates")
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
		return entropy.Errorf(entropy.CodeInvalid, "a credential, CA or replica count for an external NATS server is set, but no server is").
			WithHint("set the server with --nats nats://HOST:4222")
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
func (c *Control) Bus() *bus.Bus { return c.orders.Bus() }

// BusURL says where the bus is, for people and for clients of NATS, without a password: "" when there is none.
func (c *Control) BusURL() string {
	b := c.Bus()
	switch {
	case b == nil:
		return ""
	case c.cfg.Bus.URL != "":
		return b.URL()
	case b.Addr() == nil:
		return ""
	}
	scheme := "nats://"
	if c.serverTLS != nil {
		scheme = "tls://"
	}
	return scheme + b.Addr().String()
}
