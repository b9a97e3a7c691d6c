package fabric

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/discovery"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/host/locate"
	"github.com/entropy-fabric/entropy/internal/host/systemd"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/internal/workerclient"
)

// serverFile is where a worker remembers its control plane's address.
const serverFile = identity.ServerFile

// openDiscovery starts answering workers' discovery queries. Unless the control plane listens on loopback, it also
// advertises it over mDNS. Failures are only logged.
func (c *Control) openDiscovery() {
	if c.cfg.pair == nil { // otherwise RunControl answers, also while this host does not serve
		c.answerer = c.cfg.answerDiscovery(c.listener.Addr(), c.secure, func() *Control { return c }, func() []string { return nil })
	}
	at := c.listener.Addr().(*net.TCPAddr)
	if c.cfg.NoDiscovery || at.IP.IsLoopback() {
		return
	}
	ad := discovery.Advert{Cluster: c.ClusterID(), Version: c.cfg.Version, Port: uint16(at.Port), TLS: c.secure}
	ad.Host, _ = os.Hostname() // only for display
	if !at.IP.IsUnspecified() {
		ad.Only = at.IP
	}
	var err error
	if c.advertiser, err = discovery.Advertise(ad, c.cfg.Logger); err != nil {
		c.cfg.Logger.Info("browsers of the network do not see this control plane; its workers still do", "error", err)
	}
}

// answerDiscovery answers the queries for the given names, and those of workers and logins while serving returns a
// control plane. It returns nil if discovery is off or unavailable.
func (c *ControlConfig) answerDiscovery(api net.Addr, secure bool, serving func() *Control, names func() []string) *discovery.Answerer {
	at := api.(*net.TCPAddr)
	if c.NoDiscovery || at.IP.IsLoopback() && at.IP.To4() == nil {
		return nil
	}
	cfg := discovery.AnswerConfig{Self: discovery.Self{Port: uint16(at.Port), TLS: secure}, IPv6: at.IP.To4() == nil, Logger: c.Logger}
	cfg.Self.Node, _ = os.Hostname() // only for display
	if !at.IP.IsUnspecified() {
		cfg.Host = at.IP
	}
	cfg.Pin = func() (pin [32]byte) {
		if control := serving(); control != nil {
			pin = control.pin()
		}
		return pin
	}
	cfg.Keys = func(id discovery.KeyID) []byte {
		if control := serving(); control != nil {
			return control.discoveryKeys()(id)
		}
		return nil
	}
	cfg.Names = func() []string {
		if control := serving(); control != nil && !control.mayBeRehearsal() {
			return append(names(), locate.Cluster(control.ClusterID()))
		}
		return names()
	}
	answerer, err := discovery.Listen(cfg)
	if err != nil {
		c.Logger.Warn("discovery is unavailable; workers need this control plane's address", "error", err)
	}
	return answerer
}

// mayBeRehearsal reports whether the control plane was restored and awaits confirmation. Workers and logins must not move to it.
func (c *Control) mayBeRehearsal() bool { return c.settings.rehearsal.Active() }

// pin returns the fingerprint of the control plane's CA.
func (c *Control) pin() [32]byte {
	pin, _ := c.authority.Proof()
	return identity.PinBytes(pin)
}

// discoveryKeys returns a function that looks up, by ID, the key that authenticates a discovery query. It knows the
// cluster's keys, those of valid join tokens and, with TrustLAN, the publicly known open key.
func (c *Control) discoveryKeys() func(discovery.KeyID) []byte {
	return func(id discovery.KeyID) []byte {
		if c.mayBeRehearsal() {
			return nil
		}
		if key := c.keys.DiscoveryKey(id); key != nil {
			return key
		}
		if key := c.tokens.DiscoveryKey(id); key != nil || !c.cfg.TrustLAN || id != discovery.IDOf(discovery.OpenKey[:]) {
			return key
		}
		return discovery.OpenKey[:]
	}
}

// finder discovers a worker's control plane on the local networks. It searches at startup if no address is
// configured, and again whenever the control plane stops responding at its last address.
type finder struct {
	cfg  WorkerConfig
	lost chan struct{} // signals that a call got no response; buffer of one
}

func newFinder(cfg WorkerConfig) *finder { return &finder{cfg: cfg, lost: make(chan struct{}, 1)} }

// missed triggers a search if err shows that the control plane was unreachable.
func (f *finder) missed(err error) {
	if !retry.Unanswered(err) {
		return
	}
	retry.Wake(f.lost)
}

// start returns the control plane's saved address, or discovers it if none is saved.
func (f *finder) start(ctx context.Context) (string, error) {
	b, err := os.ReadFile(filepath.Join(f.cfg.DataDir, serverFile))
	if err == nil && strings.TrimSpace(string(b)) != "" {
		return strings.TrimSpace(string(b)), nil
	}
	f.cfg.Logger.Info("looking for the control plane on the local networks")
	hint := time.AfterFunc(searchFor, func() {
		systemd.Ready(ctx)
		f.cfg.Logger.Warn("no control plane found yet, still searching; check that it runs, or use --join HOST if it is on another network")
	})
	defer hint.Stop()
	found, err := f.find(ctx, "")
	if err == nil {
		f.cfg.Logger.Info("found a control plane", "server", found.URL, "host", found.Node)
	}
	return found.URL, err
}

// remember keeps the address for the next start.
func (f *finder) remember(server string) {
	path := filepath.Join(f.cfg.DataDir, serverFile)
	if b, err := os.ReadFile(path); err == nil && strings.TrimSpace(string(b)) == server {
		return
	}
	if err := os.WriteFile(path, []byte(server+"\n"), 0o644); err != nil {
		f.cfg.Logger.Warn("cannot save the control plane's address", "error", err)
	}
}

// The timeout of one search for the control plane, and the pause between searches.
const (
	searchFor   = 10 * time.Second
	searchPause = time.Second
)

// run searches for the control plane whenever it is unreachable, and points the client at its new address.
func (f *finder) run(ctx context.Context, client *workerclient.Client) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.lost:
		}
		if connect.OnLoopback(strings.Join(client.Servers(), ",")) { // it cannot have moved, and has no standby on another host
			continue
		}
		search, cancel := context.WithTimeout(ctx, searchFor)
		found, err := f.find(search, client.Server())
		cancel()
		if err == nil && found.URL != client.Server() {
			old := client.Server()
			if err = client.SetServer(found.URL); err == nil {
				f.cfg.Logger.Info("the control plane has moved", "from", old, "to", found.URL)
			}
		}
		if err != nil && ctx.Err() == nil {
			f.cfg.Logger.Debug("search for the control plane", "error", err)
		}
		if retry.Sleep(ctx, searchPause) != nil {
			return
		}
	}
}

// find sends a discovery query to all local networks and to the control plane's previous address.
func (f *finder) find(ctx context.Context, was string) (discovery.Found, error) {
	ask, err := f.credential()
	if err != nil {
		return discovery.Found{}, err
	}
	ask.Node = string(f.cfg.Name)
	if u, err := url.Parse(was); err == nil && was != "" {
		if addr, err := netip.ParseAddr(u.Hostname()); err == nil {
			ask.Also = append(ask.Also, netip.AddrPortFrom(addr, discovery.Port))
		}
	}
	return discovery.Find(ctx, ask)
}

// credential returns the key that authenticates discovery queries: the cluster key if the worker has joined, and
// otherwise its join token. The CA named in the reply is not checked here, because it may have been rotated. It is
// verified when the worker connects.
func (f *finder) credential() (discovery.AskConfig, error) {
	member, err := identity.LoadMembership(f.cfg.DataDir)
	if err == nil {
		keys, err := identity.LoadKeyring(filepath.Join(f.cfg.DataDir, identity.ClusterKeyFile))
		if err != nil {
			return discovery.AskConfig{}, err
		}
		return discovery.AskConfig{Cluster: member.ClusterID, Secret: keys.Derive(identity.Discovery)[0]}, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return discovery.AskConfig{}, err
	}
	if f.cfg.TokenFile == "" {
		return discovery.AskConfig{},
			entropy.Errorf(entropy.CodeInvalid, "%s, so it cannot identify its control plane", reasons.NoToken).
				WithHint("copy the control plane's worker.token to this machine and pass it with --token-file")
	}
	token, err := identity.ReadSecretFile(f.cfg.TokenFile)
	if err != nil {
		return discovery.AskConfig{}, err
	}
	c, err := identity.Parse(token)
	if err != nil {
		return discovery.AskConfig{}, err
	}
	key, err := identity.BeaconKey(token)
	return discovery.AskConfig{Cluster: c.Cluster, Secret: key}, err
}
