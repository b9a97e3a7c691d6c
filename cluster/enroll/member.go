package enroll

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/files/serverlist"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// MemberConfig configures a [Member]. Dir, Server and Key are required, and TokenFile
// until the worker has joined.
type MemberConfig struct {
	Dir       string // the worker's data directory
	Server    string
	Key       string         // the worker's own
	TokenFile string         // holds the join token
	RootCAs   *x509.CertPool // may vouch for the control plane where nothing pins it, and for a proxy; nil means the system's
	Logger    *slog.Logger   // nil discards
	// Proxy chooses the proxy for requests to the control plane; see [entropy.ClientConfig].
	Proxy func(*http.Request) (*url.URL, error)

	// The rest is told what is heard, quickly; nil means that nobody is.
	Registered func(entropy.Registration, entropy.Registered) // of every registration
	Gossip     func(*entropy.Gossip)                          // of every heartbeat that was answered
	Witness    func(*entropy.WitnessOrder)                    // likewise
	Missed     func(error)                                    // of a call that may have reached nobody
	Rekeyed    func(identity.Keyring) error                   // of every keyring that is not the one it had
}

func (c MemberConfig) withDefaults() MemberConfig {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Registered == nil {
		c.Registered = func(entropy.Registration, entropy.Registered) {}
	}
	if c.Gossip == nil {
		c.Gossip = func(*entropy.Gossip) {}
	}
	if c.Witness == nil {
		c.Witness = func(*entropy.WitnessOrder) {}
	}
	if c.Missed == nil {
		c.Missed = func(error) {}
	}
	if c.Rekeyed == nil {
		c.Rekeyed = func(identity.Keyring) error { return nil }
	}
	return c
}

// Member is a worker's way to its control plane. Before the first registration it
// joins: the control plane proves itself, only then the token and the worker's key
// are sent, and what comes back is remembered on disk. From then on it talks to
// that cluster and to no other.
type Member struct {
	*entropy.Client
	conf   MemberConfig
	dial   entropy.ClientConfig // without a certificate
	secure bool                 // over TLS
	stale  chan struct{}        // has room for one: the control plane has another keyring or authority
	newest atomic.Uint64        // the rotation of the authority that the control plane has told of

	joining sync.Mutex // held while the worker is let in, which may need mu

	mu    sync.Mutex
	known identity.Membership // zero before it has joined
	ring  identity.Keyring    // zero before it has joined
	whole bool                // all that is to be remembered is on disk
}

var _ entropy.WorkerService = (*Member)(nil)

// NewMember returns the way to the control plane that a worker remembers, or, for
// one that has not joined, that its token names. It opens no connection.
func NewMember(conf MemberConfig) (*Member, error) {
	m := &Member{conf: conf.withDefaults(), stale: make(chan struct{}, 1)}
	known, err := identity.LoadMembership(conf.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	token := ""
	if conf.TokenFile != "" {
		if token, err = identity.ReadSecretFile(conf.TokenFile); err == nil {
			err = checkJoinToken(conf.TokenFile, token)
		}
		if err != nil && known.ClusterID == "" {
			return nil, err
		}
		if err != nil { // it needs none, and this one would only be refused
			m.conf.Logger.Warn("this worker cannot use the token and continues without it", "error", err)
			token = ""
		}
	}
	signing, err := identity.LoadOrCreateSigningKey(filepath.Join(conf.Dir, identity.SigningKeyFile))
	if err != nil {
		return nil, err
	}
	m.dial = entropy.ClientConfig{Server: conf.Server, Token: token, WorkerKey: conf.Key, SigningKey: signing,
		RootCAs: conf.RootCAs, Proxy: conf.Proxy, CAPin: known.CAPin, ClusterID: known.ClusterID}
	m.dial.ProxyCAs = conf.RootCAs
	if m.dial.Epoch, err = identity.LoadEpoch(conf.Dir); err != nil {
		return nil, err
	}
	proving, standbys := m.dial, serverlist.File(filepath.Join(conf.Dir, serverlist.Name))
	proving.Standbys, proving.OnStandbys = standbys.Read, func(servers []string) {
		if err := standbys.Update(servers); err != nil {
			m.conf.Logger.Warn("cannot save the standby's address", "error", err)
		}
	}
	proving.OnEpoch = func(epoch uint64) {
		if err := identity.SaveEpoch(conf.Dir, epoch); err != nil {
			m.conf.Logger.Warn("cannot save the control plane's epoch", "epoch", epoch, "error", err)
		}
	}
	proving.Certificate = (&identity.ClientCertificate{KeyFile: filepath.Join(conf.Dir, identity.ClientKeyFile),
		CertFile: filepath.Join(conf.Dir, identity.ClientCertFile),
		Fetch:    m.certify, Logger: m.conf.Logger}).Get
	m.Client, err = entropy.NewClient(proving)
	if err != nil {
		return nil, err
	}
	m.known, m.secure = known, strings.HasPrefix(m.Server(), "https:")
	if m.secure && known.ClusterID == "" && token == "" && conf.RootCAs == nil {
		return nil,
			entropy.Errorf(entropy.CodeInvalid, "this worker has not joined a cluster and has no token, so it cannot verify the control plane at %s", m.Server()).
				WithHint("copy the control plane's worker.token to this machine and pass it with --token-file, or start both with --trust-lan")
	}
	m.ring, err = identity.LoadKeyring(filepath.Join(conf.Dir, identity.ClusterKeyFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	m.whole = err == nil && known.ClusterID != "" && (known.CAPin != "" || !m.secure)
	return m, nil
}

// checkJoinToken says why the text in a file is no join token.
func checkJoinToken(file, text string) error {
	c, err := identity.Parse(text)
	if err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "%s: %s", file, entropy.AsError(err).Message).WithHint("%s", entropy.AsError(err).Hint)
	}
	if c.Role != entropy.RoleJoin {
		return entropy.Errorf(entropy.CodeInvalid, "%s contains a token of role %s, but a worker needs a join token", file, c.Role).
			WithHint("copy the control plane's worker.token, or create a join token: entropy token create --role join")
	}
	return nil
}

// Register implements [entropy.WorkerService]: it joins at first, and refuses the
// answer of another cluster.
func (m *Member) Register(ctx context.Context, r entropy.Registration) (entropy.Registered, error) {
	if err := m.join(ctx); err != nil {
		m.conf.Missed(err)
		return entropy.Registered{}, err
	}
	r.Keyring = m.keyring()
	reply, err := m.Client.Register(ctx, r)
	if err == nil {
		err = m.check(reply.ClusterID)
	}
	if err != nil {
		m.conf.Missed(err)
		return entropy.Registered{}, err
	}
	m.conf.Registered(r, reply)
	m.compare(reply.Keyring, reply.Authority)
	return reply, nil
}

// Heartbeat implements [entropy.WorkerService].
func (m *Member) Heartbeat(ctx context.Context, h entropy.Heartbeat) (entropy.HeartbeatReply, error) {
	h.Keyring, h.Authority = m.keyring(), m.authority()
	reply, err := m.Client.Heartbeat(ctx, h)
	m.conf.Missed(err)
	if err == nil {
		m.conf.Gossip(reply.Gossip)
		m.conf.Witness(reply.Witness)
	}
	m.compare(reply.Keyring, reply.Authority)
	return reply, err
}

// authority returns the rotation of the authority that the worker has followed.
func (m *Member) authority() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.known.Authority
}

// keyring returns the version of the keyring that the worker holds.
func (m *Member) keyring() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ring.Version
}

// compare has the keyring and the authority fetched when the control plane has others.
func (m *Member) compare(keyring, authority uint64) {
	if (keyring == 0 || keyring == m.keyring()) && (authority == 0 || authority == m.authority()) {
		return
	}
	m.newest.Store(authority)
	retry.Wake(m.stale)
}

// Follow fetches the cluster's keyring and authority whenever they have changed, until ctx
// ends. What fails is tried again when the next heartbeat has been answered.
func (m *Member) Follow(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.stale:
		}
		if err := m.renew(ctx); err != nil && ctx.Err() == nil {
			m.conf.Logger.Warn("cannot fetch the new cluster keys yet", "error", err)
		}
	}
}

// renew takes over the control plane's keyring and authority: they are on disk before
// they are used, and a keyring is in use before that is confirmed.
func (m *Member) renew(ctx context.Context) error {
	host, _ := os.Hostname() // for people only
	joined, err := m.Client.Join(ctx, entropy.JoinRequest{Hostname: host, Keyring: m.keyring(), Authority: m.newest.Load()})
	if err != nil {
		return err
	}
	m.mu.Lock()
	next, ring, err := m.accept(joined)
	if err == nil {
		err = identity.SaveMembership(m.conf.Dir, next, ring)
	}
	old, rekeyed := m.known, ring.Version != m.ring.Version
	if err == nil {
		m.known, m.ring = next, ring
	}
	m.mu.Unlock()
	if err != nil {
		return err
	}
	if next.CAPin != old.CAPin {
		if err := m.Client.SetCAPin(next.CAPin); err != nil {
			return err
		}
		m.conf.Logger.Info("the cluster has another authority", "ca_pin", next.CAPin)
	}
	if !rekeyed {
		return nil
	}
	if err := m.conf.Rekeyed(ring); err != nil {
		return err
	}
	m.conf.Logger.Info("the cluster's keys have changed", "keyring", ring.Version, "stage", ring.Stage())
	_, err = m.Client.Join(ctx, entropy.JoinRequest{Hostname: host, Keyring: ring.Version, Authority: next.Authority})
	return err
}

// certify has the worker's certificate issued, by a control plane that wants one. That may be
// the call by which the worker is let in.
func (m *Member) certify(ctx context.Context, csr string) (string, error) {
	m.mu.Lock()
	conf, known, keyring := m.dial, m.known, m.ring.Version
	m.mu.Unlock()
	conf.Standbys = m.Servers // the client may be choosing among them just now
	if !strings.Contains(conf.Server, ",") {
		conf.Server = m.Server()
	}
	if conf.CAPin != "" {
		conf.CAPin = known.CAPin
	}
	client, err := entropy.NewClient(conf)
	if err != nil {
		return "", err
	}
	defer client.CloseIdle()
	host, _ := os.Hostname() // for people only
	joined, err := client.Join(ctx, entropy.JoinRequest{Hostname: host, Keyring: keyring, Authority: known.Authority, CSR: csr})
	return joined.Certificate, err
}

// Host returns the host of the control plane's address.
func (m *Member) Host() string {
	u, err := url.Parse(m.Server())
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// join asks to be let in, unless the worker remembers all it needs.
func (m *Member) join(ctx context.Context) error {
	m.joining.Lock()
	defer m.joining.Unlock()
	m.mu.Lock()
	whole := m.whole
	m.mu.Unlock()
	if whole {
		return nil
	}
	host, _ := os.Hostname() // for people only
	joined, err := m.Client.Join(ctx, entropy.JoinRequest{Hostname: host})
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	next, ring, err := m.accept(joined)
	if err != nil {
		return err
	}
	if err := identity.SaveMembership(m.conf.Dir, next, ring); err != nil {
		return err
	}
	m.conf.Logger.Info("joined a cluster", "cluster", next.ClusterID, "ca_pin", next.CAPin)
	m.known, m.ring, m.whole = next, ring, true
	return nil
}

// accept judges what a control plane says when it lets the worker in; the caller holds mu.
func (m *Member) accept(j entropy.Joined) (identity.Membership, identity.Keyring, error) {
	fail := func(err error) (identity.Membership, identity.Keyring, error) {
		return identity.Membership{}, identity.Keyring{}, err
	}
	if err := m.sameCluster(j.ClusterID); err != nil {
		return fail(err)
	}
	next := identity.Membership{ClusterID: j.ClusterID, Authority: j.Authority}
	if j.CA != "" {
		cert, err := identity.ParseCertificate("the control plane's CA certificate", j.CA)
		if err != nil {
			return fail(err)
		}
		next.CAPin = identity.PinOf(cert)
	}
	// The answer came over a connection for which the known authority vouches, by itself or
	// through its successors: who rotates the authority may name another.
	if old := m.known.CAPin; old != "" && next.CAPin != old && (j.Authority == 0 || next.CAPin == "") {
		return fail(entropy.Errorf(entropy.CodeForbidden, "the control plane at %s uses a different CA from the one this worker trusts", m.Server()).
			WithHint("check the address; if the control plane was reinstalled, run entropy worker reset-identity and join with a new token"))
	}
	ring, err := identity.ParseKeyring(j.ClusterKey)
	if err != nil {
		return fail(err)
	}
	return next, ring, nil
}

func (m *Member) check(clusterID string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sameCluster(clusterID)
}

func (m *Member) sameCluster(clusterID string) error {
	if old := m.known.ClusterID; old != "" && clusterID != old {
		return entropy.Errorf(entropy.CodeForbidden, "the control plane at %s belongs to cluster %s; this worker belongs to %s", m.Server(), clusterID, old).
			WithHint("check --server; to move the worker permanently, run entropy worker reset-identity and join with a token from the other cluster")
	}
	return nil
}
