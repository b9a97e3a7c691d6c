package fabric

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"path/filepath"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/api"
	"github.com/entropy-fabric/entropy/cluster/enroll"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/fabric/internal/orders"
)

// openIdentity loads the CA, the cluster key and the tokens, creating them at the first start. Unless the API is
// served to other hosts without TLS, it then wraps the listener.
func (c *Control) openIdentity(ctx context.Context) error {
	dir, clusterID := c.cfg.DataDir, c.journal.ClusterID()
	err := c.openKeys(ctx, filepath.Join(dir, identity.ClusterKeyFile))
	if err != nil {
		return err
	}
	if err = c.openAuthority(ctx); err != nil {
		return err
	}
	if c.sealer, err = identity.OpenSealer(filepath.Join(dir, identity.SealKeyFile)); err != nil {
		return err
	}
	signing := identity.Signing(c.cfg.SignedWorkers)
	if !slices.Contains([]identity.Signing{identity.SignOnceSeen, identity.SignRequired, identity.SignIgnored}, signing) {
		return entropy.Errorf(entropy.CodeInvalid, "invalid SignedWorkers value %q", signing).
			WithHint("use %s, %s, or an empty string", identity.SignRequired, identity.SignIgnored)
	}
	c.auth = identity.NewAuthenticator(identity.Config{Signing: signing, ClusterID: clusterID,
		KnownPin: c.authority.Knows, SessionKey: c.sealer.Derive("sessions")})
	c.tokens = enroll.NewTokens(enroll.Config{Journal: c.journal, Auth: c.auth, Keyring: c.keys, Sealer: c.sealer, ClusterID: clusterID, Authority: c.authority,
		Reserved: orders.ReservedNames, Logger: c.cfg.Logger})
	if err := c.tokens.Load(ctx); err != nil {
		return err
	}
	if err := c.openVault(ctx, c.sealer); err != nil {
		return err
	}
	for _, first := range []struct {
		role core.Role
		file string
	}{{core.RoleAdmin, AdminTokenFile}, {core.RoleJoin, WorkerTokenFile}} {
		if err := c.tokens.First(ctx, first.role, filepath.Join(dir, first.file)); err != nil {
			return err
		}
	}
	host, _, _ := net.SplitHostPort(c.cfg.Listen) // CheckListen has split it already
	served := identity.NewServerCertificate(c.authority, func() []string { return identity.Hosts(host) }, nil).Config()
	switch {
	case c.cfg.MTLS:
		c.listener, c.serverTLS = tls.NewListener(c.listener, c.authority.AskClients(served, false)), c.authority.AskClients(served, true)
	case c.secure:
		c.listener, c.serverTLS = tls.NewListener(c.listener, served), served
	case api.Loopback(c.listener.Addr()):
		c.listener = optionalTLS{c.listener, served}
	}
	return nil
}

// openAuthority opens the cluster's certificate authority.
func (c *Control) openAuthority(ctx context.Context) (err error) {
	c.authority, err = enroll.OpenAuthority(ctx,
		enroll.AuthorityConfig{Dir: c.cfg.DataDir, ClusterID: c.journal.ClusterID(), Journal: c.journal, Logger: c.cfg.Logger,
			Silent: !c.secure && !api.Loopback(c.listener.Addr()),
			Alive: func(ctx context.Context) ([]entropy.WorkerInfo, error) {
				all, err := c.system.Workers(ctx)
				return slices.DeleteFunc(all, func(w entropy.WorkerInfo) bool { return c.keys.Local(w.ID) }), err
			},
			Changed: func() { c.tokens.RenewFiles() }})
	return err
}

// openKeys opens the keyring that all members share.
func (c *Control) openKeys(ctx context.Context, path string) (err error) {
	c.keys, err = enroll.OpenKeyring(ctx, enroll.KeyringConfig{Path: path, Journal: c.journal, Logger: c.cfg.Logger,
		Alive: func(ctx context.Context) ([]entropy.WorkerInfo, error) { return c.system.Workers(ctx) },
		Use: func(r identity.Keyring) {
			if c.members == nil {
				return
			}
			if err := c.members.SetKeys(r.Derive(identity.Gossip)); err != nil {
				c.cfg.Logger.Error("cannot update the gossip keys; keeping the old ones", "error", err)
			}
		}})
	return err
}

// ClusterID returns the cluster's random name.
func (c *Control) ClusterID() string { return c.journal.ClusterID() }

// Keyring returns the secrets that all members of the cluster share.
func (c *Control) Keyring() identity.Keyring { return c.keys.Current() }

// Secure reports whether the API requires TLS.
func (c *Control) Secure() bool { return c.secure }

// warnInsecure logs a warning if plain HTTP is served to other hosts.
func (c *Control) warnInsecure(logger *slog.Logger) {
	if !c.secure && !api.Loopback(c.listener.Addr()) {
		logger.Warn("serving plain HTTP to other hosts: tokens, keys and output are not encrypted", "listen", c.listener.Addr().String())
	}
}
