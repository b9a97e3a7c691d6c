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
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/files/serverlist"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/internal/workerclient"
)

// MemberConfig configures a [Member]. Dir, Server and Key are required, and TokenFile
// until the worker has joined.
type MemberConfig struct {
	Dir       string // the worker's data directory
	Server    string
	Key       string         // the worker's secret key
	TokenFile string         // holds the join token
	RootCAs   *x509.CertPool // verifies a proxy, and the control plane if no CA is pinned; nil means the system's roots
	Logger    *slog.Logger   // nil discards
	// Proxy chooses the proxy for requests to the control plane; see [entropy.ClientConfig].
	Proxy func(*http.Request) (*url.URL, error)

	// The remaining fields are optional callbacks, which must return quickly.
	Registered func(jobs.Registration, jobs.Registered) // called after each registration
	Gossip     func(*core.Gossip)                       // called with each heartbeat reply
	Witness    func(*core.WitnessOrder)                 // called with each heartbeat reply
	Missed     func(error)                              // called when a call fails, and with nil after a successful heartbeat
	Rekeyed    func(identity.Keyring) error             // called when the keyring changes
}

func (c MemberConfig) withDefaults() MemberConfig {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Registered == nil {
		c.Registered = func(jobs.Registration, jobs.Registered) {}
	}
	if c.Gossip == nil {
		c.Gossip = func(*core.Gossip) {}
	}
	if c.Witness == nil {
		c.Witness = func(*core.WitnessOrder) {}
	}
	if c.Missed == nil {
		c.Missed = func(error) {}
	}
	if c.Rekeyed == nil {
		c.Rekeyed = func(identity.Keyring) error { return nil }
	}
	return c
}

// Member is a worker's client for its control plane. It joins the cluster before the first registration: it verifies
// the control plane, only then sends the token and the worker's key, and saves the response to disk. From then on it
// rejects any other cluster.
type Member struct {
	*workerclient.Client
	conf   MemberConfig
	dial   workerclient.Config // client configuration without a client certificate
	secure bool                // the connection uses TLS
	stale  chan struct{}       // signaled when the control plane announces a different keyring or CA
	newest atomic.Uint64       // the latest CA rotation version that the control plane announced

	joining sync.Mutex // held while joining; acquired before mu

	mu    sync.Mutex
	known identity.Membership // zero until the worker has joined
	ring  identity.Keyring    // zero until the worker has joined
	saved bool                // the complete membership is saved on disk
}

var _ service.WorkerService = (*Member)(nil)

// NewMember returns a client for the cluster that the worker has joined, or else for the one in its token. It does
// not connect.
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
		if err != nil { // an enrolled worker needs no token, and this one would be rejected
			m.conf.Logger.Warn("this worker cannot use the token and continues without it", "error", err)
			token = ""
		}
	}
	signing, err := identity.LoadOrCreateSigningKey(filepath.Join(conf.Dir, identity.SigningKeyFile))
	if err != nil {
		return nil, err
	}
	m.dial = workerclient.Config{Key: conf.Key, SigningKey: signing, Server: conf.Server, Token: token,
		RootCAs: conf.RootCAs, ProxyCAs: conf.RootCAs, Proxy: conf.Proxy, CAPin: known.CAPin, ClusterID: known.ClusterID}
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
	m.Client, err = workerclient.New(proving)
	if err != nil {
		return nil, err
	}
	m.known, m.secure = known, strings.HasPrefix(m.Server(), "https:")
	if m.secure && known.ClusterID == "" && token == "" && conf.RootCAs == nil {
		return nil,
			entropy.Errorf(entropy.CodeInvalid, "%s, so it cannot verify the control plane at %s", reasons.NoToken, m.Server()).
				WithHint("copy the control plane's worker.token to this machine and pass it with --token-file, or start both with --trust-lan")
	}
	m.ring, err = identity.LoadKeyring(filepath.Join(conf.Dir, identity.ClusterKeyFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	m.saved = err == nil && known.ClusterID != "" && (known.CAPin != "" || !m.secure)
	return m, nil
}

// checkJoinToken returns an error unless text, read from file, is a join token.
func checkJoinToken(file, text string) error {
	c, err := identity.Parse(text)
	if err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "%s: %s", file, entropy.AsError(err).Message).WithHint("%s", entropy.AsError(err).Hint)
	}
	if c.Role != core.RoleJoin {
		return entropy.Errorf(entropy.CodeInvalid, "%s contains a token of role %s, but a worker needs a join token", file, c.Role).
			WithHint("copy the control plane's worker.token, or create a join token: entropy token create --role join")
	}
	return nil
}

// Register implements [service.WorkerService]. It joins first if necessary, and rejects a reply from another cluster.
func (m *Member) Register(ctx context.Context, r jobs.Registration) (jobs.Registered, error) {
	if err := m.join(ctx); err != nil {
		m.conf.Missed(err)
		return jobs.Registered{}, err
	}
	r.Keyring = m.keyring()
	reply, err := m.Client.Register(ctx, r)
	if err == nil {
		err = m.check(reply.ClusterID)
	}
	if err != nil {
		m.conf.Missed(err)
		return jobs.Registered{}, err
	}
	m.conf.Registered(r, reply)
	m.checkVersions(reply.Keyring, reply.Authority)
	return reply, nil
}

// Heartbeat implements [service.WorkerService].
func (m *Member) Heartbeat(ctx context.Context, h jobs.Heartbeat) (jobs.HeartbeatReply, error) {
	h.Keyring, h.Authority = m.keyring(), m.authority()
	reply, err := m.Client.Heartbeat(ctx, h)
	m.conf.Missed(err)
	if err == nil {
		m.conf.Gossip(reply.Gossip)
		m.conf.Witness(reply.Witness)
	}
	m.checkVersions(reply.Keyring, reply.Authority)
	return reply, err
}

// authority returns the CA rotation version that the worker has applied.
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

// checkVersions triggers a refresh if the control plane's keyring or CA version differs from the worker's.
func (m *Member) checkVersions(keyring, authority uint64) {
	if (keyring == 0 || keyring == m.keyring()) && (authority == 0 || authority == m.authority()) {
		return
	}
	m.newest.Store(authority)
	retry.Wake(m.stale)
}

// Follow fetches the cluster's keyring and CA whenever they change, until ctx is done. A failed fetch is retried
// after the next heartbeat reply.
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

// renew adopts the control plane's keyring and CA. It saves them before using them, and activates a keyring before
// confirming it to the control plane.
func (m *Member) renew(ctx context.Context) error {
	host, _ := os.Hostname() // for display only
	joined, err := m.Client.Join(ctx, auth.JoinRequest{Hostname: host, Keyring: m.keyring(), Authority: m.newest.Load()})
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
	_, err = m.Client.Join(ctx, auth.JoinRequest{Hostname: host, Keyring: ring.Version, Authority: next.Authority})
	return err
}

// certify requests a client certificate from a control plane that requires one. The request is a join, so it may also
// enroll the worker.
func (m *Member) certify(ctx context.Context, csr string) (string, error) {
	m.mu.Lock()
	conf, known, keyring := m.dial, m.known, m.ring.Version
	m.mu.Unlock()
	conf.Standbys = m.Servers // the main client may still be choosing a server
	if !strings.Contains(conf.Server, ",") {
		conf.Server = m.Server()
	}
	if conf.CAPin != "" {
		conf.CAPin = known.CAPin
	}
	client, err := workerclient.New(conf)
	if err != nil {
		return "", err
	}
	defer client.CloseIdle()
	host, _ := os.Hostname() // for display only
	joined, err := client.Join(ctx, auth.JoinRequest{Hostname: host, Keyring: keyring, Authority: known.Authority, CSR: csr})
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

// join enrolls the worker, unless its complete membership is already saved.
func (m *Member) join(ctx context.Context) error {
	m.joining.Lock()
	defer m.joining.Unlock()
	m.mu.Lock()
	whole := m.saved
	m.mu.Unlock()
	if whole {
		return nil
	}
	host, _ := os.Hostname() // for display only
	joined, err := m.Client.Join(ctx, auth.JoinRequest{Hostname: host})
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
	m.known, m.ring, m.saved = next, ring, true
	return nil
}

// accept validates a join response, and returns the resulting membership and keyring. The caller holds mu.
func (m *Member) accept(j auth.Joined) (identity.Membership, identity.Keyring, error) {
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
	// The pinned CA, or a successor that it signed, has authenticated this connection. So a response that reports a CA
	// rotation may change the pin. Any other change of the pin is rejected.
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
