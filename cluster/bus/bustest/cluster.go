// Package bustest runs a NATS cluster for tests of an external bus. Each server is a separate process that a test
// can kill. The servers use TLS, authenticate clients by nkey or password, and apply [bus.Permissions].
package bustest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/entropy-fabric/entropy/cluster/bus"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// Account is a user of the test cluster.
type Account struct {
	bus.Credential
	Password string // used if Seed is empty
	Seed     string // nkey seed
}

// WithPassword returns an account that authenticates with a password.
func WithPassword(name string, role bus.Role, commands ...string) Account {
	return Account{Name: name, Role: role, Commands: commands, Password: "password-of-" + name}
}

// WithNkey returns an account that authenticates with a new nkey.
func WithNkey(tb testing.TB, name string, role bus.Role, commands ...string) Account {
	tb.Helper()
	pair, err := nkeys.CreateUser()
	check(tb, err)
	seed, err := pair.Seed()
	check(tb, err)
	public, err := pair.PublicKey()
	check(tb, err)
	return Account{Name: name, Role: role, Commands: commands, PublicKey: public, Seed: string(seed)}
}

// Cluster is a test cluster of three NATS servers.
type Cluster struct {
	CAFile string // PEM file of the servers' CA certificate

	tb    testing.TB
	roots *x509.CertPool
	nodes []*node
	admin Account
}

type node struct {
	setup setup
	cmd   *exec.Cmd // nil while it is down
}

// size is the number of servers in a [Cluster]: the fewest that can tolerate losing one.
const size = 3

// Start starts the servers, and stops them when the test ends. TestMain must call [Main] first.
func Start(tb testing.TB, accounts ...Account) *Cluster {
	tb.Helper()
	c := &Cluster{tb: tb, admin: WithPassword("bustest", bus.RoleControl)}
	dir := tb.TempDir()
	cert, key := c.certificates(dir)
	var users []user
	for _, a := range append(accounts, c.admin) {
		publish, subscribe := bus.Permissions(a.Credential)
		users = append(users, user{Name: a.Name, Password: a.Password, Nkey: a.PublicKey, Publish: publish, Subscribe: subscribe})
	}
	var routes []string
	ports := make([]int, 2*size)
	for i := range ports {
		ports[i] = testenv.FreePort(tb)
	}
	for i := range size {
		s := setup{Name: fmt.Sprintf("n%d", i), Dir: filepath.Join(dir, fmt.Sprintf("n%d", i)),
			Port: ports[2*i], ClusterPort: ports[2*i+1], Cert: cert, Key: key, Users: users}
		routes = append(routes, fmt.Sprintf("nats-route://127.0.0.1:%d", s.ClusterPort))
		c.nodes = append(c.nodes, &node{setup: s})
	}
	tb.Cleanup(func() {
		for i := range c.nodes {
			c.Kill(i)
		}
	})
	for i, n := range c.nodes {
		n.setup.Routes = routes
		c.Start(i)
	}
	return c
}

// URL returns the servers' URLs, separated by commas.
func (c *Cluster) URL() string {
	var all []string
	for _, n := range c.nodes {
		all = append(all, fmt.Sprintf("tls://127.0.0.1:%d", n.setup.Port))
	}
	return strings.Join(all, ",")
}

// Len returns how many servers there are.
func (c *Cluster) Len() int { return len(c.nodes) }

// TLS returns a client configuration that trusts the servers.
func (c *Cluster) TLS() *tls.Config {
	return &tls.Config{RootCAs: c.roots, MinVersion: tls.VersionTLS13}
}

// Start starts server i, which must be down, with its existing data.
func (c *Cluster) Start(i int) {
	c.tb.Helper()
	n := c.nodes[i]
	b, err := json.Marshal(n.setup)
	check(c.tb, err)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), environment+"="+string(b))
	cmd.Stderr = os.Stderr
	_, err = cmd.StdinPipe() // the server exits when this pipe closes, however the test process ends
	check(c.tb, err)
	check(c.tb, cmd.Start())
	n.cmd = cmd
}

// Kill kills server i without a clean shutdown.
func (c *Cluster) Kill(i int) {
	n := c.nodes[i]
	if n.cmd == nil {
		return
	}
	_ = n.cmd.Process.Kill() // the process may have exited already
	_ = n.cmd.Wait()
	n.cmd = nil
}

// Wipe removes the files of a server that is down.
func (c *Cluster) Wipe(i int) {
	c.tb.Helper()
	check(c.tb, os.RemoveAll(c.nodes[i].setup.Dir))
}

// Leader waits until a stream has a leader, and returns that server's index.
func (c *Cluster) Leader(stream string) int {
	c.tb.Helper()
	nc := c.dial(c.admin)
	defer nc.Close()
	js, err := jetstream.New(nc)
	check(c.tb, err)
	ctx, cancel := context.WithTimeout(c.tb.Context(), operationTimeout)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		if s, err := js.Stream(ctx, stream); err == nil && s.CachedInfo().Cluster != nil {
			for i, n := range c.nodes {
				if n.setup.Name == s.CachedInfo().Cluster.Leader {
					return i
				}
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			c.tb.Fatalf("nobody leads the stream %s", stream)
		}
	}
}

// Publish publishes a message as an ordinary JetStream client. It retries with the same message ID until the
// message is acknowledged.
func (c *Cluster) Publish(a Account, subject, id string, data []byte) {
	c.tb.Helper()
	nc := c.dial(a)
	defer nc.Close()
	js, err := jetstream.New(nc)
	check(c.tb, err)
	ctx, cancel := context.WithTimeout(c.tb.Context(), operationTimeout)
	defer cancel()
	for {
		try, end := context.WithTimeout(ctx, 2*time.Second)
		_, err := js.Publish(try, subject, data, jetstream.WithMsgID(id))
		end()
		switch {
		case err == nil:
			return
		case ctx.Err() != nil:
			c.tb.Fatalf("publish on %s: %v", subject, err)
		}
	}
}

// operationTimeout is the timeout for cluster operations. It allows for a busy machine.
const operationTimeout = 60 * time.Second

// Try tests whether account a can connect.
func (c *Cluster) Try(a Account) error {
	nc, err := nats.Connect(c.URL(), c.options(a)...)
	if err == nil {
		nc.Close()
	}
	return err
}

func (c *Cluster) dial(a Account) *nats.Conn {
	c.tb.Helper()
	nc, err := nats.Connect(c.URL(), append(c.options(a), nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond))...)
	check(c.tb, err)
	return nc
}

func (c *Cluster) options(a Account) []nats.Option {
	options := []nats.Option{nats.Secure(c.TLS()), nats.CustomInboxPrefix(bus.Inbox(a.Name))}
	if a.Seed == "" {
		return append(options, nats.UserInfo(a.Name, a.Password))
	}
	return append(options, nats.Nkey(a.PublicKey, func(nonce []byte) ([]byte, error) {
		pair, err := nkeys.FromSeed([]byte(a.Seed))
		if err != nil {
			return nil, err
		}
		return pair.Sign(nonce)
	}))
}

func check(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}
