package fabric

import (
	"context"
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/connect"
)

// actorKeys is the subdirectory of a worker's data directory that holds the client certificates of running handlers.
const actorKeys = "actor-keys"

type actorClientKey struct{}

// actorClients gives each attempt of an actor's handler an API client, with the worker's connection settings and the
// attempt's token. An attempt takes over the connections of one that has ended, so that a wake needs no handshake.
type actorClients struct {
	conf    *WorkerConfig
	servers func() string

	mu   sync.Mutex
	idle []*actorLink
}

// actorLink holds the connections that one attempt at a time uses.
type actorLink struct {
	client    *entropy.Client
	target    string                               // the servers and their pin
	attempt   atomic.Pointer[entropy.ClientConfig] // supplies the client certificate
	certified atomic.Bool                          // a connection has the attempt's certificate, so no other attempt may use it
}

// wrap returns the worker's handlers. When one runs an actor job, its context has a client.
func (c *actorClients) wrap() map[string]worker.Handler {
	all := make(map[string]worker.Handler, len(c.conf.Handlers))
	for name, handle := range c.conf.Handlers {
		if handle == nil {
			all[name] = nil // keep the nil handler, so that the worker rejects it
			continue
		}
		all[name] = func(ctx context.Context, run *worker.Run) (any, error) {
			if !run.Actor {
				return handle(ctx, run)
			}
			keys := filepath.Join(c.conf.DataDir, actorKeys, string(run.AssignmentID))
			conf := entropy.ClientConfig{Server: run.Env[jobs.EnvServer], Token: run.Env[jobs.EnvToken], RootCAs: c.conf.RootCAs, Proxy: c.conf.Proxy}
			conf.Standbys = func() []string { return strings.Split(c.servers(), ",") }
			link, err := c.take(connect.CertifiedIn(keys, conf))
			if err != nil {
				return nil, err
			}
			defer c.release(link, keys)
			client, err := link.client.WithToken(conf.Token)
			if err != nil {
				return nil, err
			}
			return handle(context.WithValue(ctx, actorClientKey{}, client), run)
		}
	}
	return all
}

// take returns an idle link to the servers in conf, or a new one.
func (c *actorClients) take(conf entropy.ClientConfig) (_ *actorLink, err error) {
	ticket, _ := auth.ParseTicket(conf.Token) // a plain token has no pin
	target := conf.Server + " " + ticket.CAPin
	c.mu.Lock()
	defer c.mu.Unlock()
	for n := len(c.idle) - 1; n >= 0; n-- {
		l := c.idle[n]
		if c.idle = c.idle[:n]; l.target == target && !l.certified.Load() {
			l.attempt.Store(&conf)
			return l, nil
		}
		l.client.CloseIdle()
	}
	l := &actorLink{target: target}
	if l.attempt.Store(new(conf)); conf.Certificate != nil {
		conf.Certificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			l.certified.Store(true)
			return l.attempt.Load().Certificate(request)
		}
	}
	l.client, err = entropy.NewClient(conf)
	return l, err
}

// release ends an attempt's use of a link, and removes its directory of keys.
func (c *actorClients) release(l *actorLink, keys string) {
	if l.certified.Load() {
		l.client.CloseIdle()
		_ = os.RemoveAll(keys) // the certificate is useless once the attempt has ended
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = append(c.idle, l)
}

// closeIdle closes the connections that no attempt uses.
func (c *actorClients) closeIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.idle {
		l.client.CloseIdle()
	}
}
