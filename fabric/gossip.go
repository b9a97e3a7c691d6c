package fabric

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/boottime"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// GossipConfig configures a node's participation in gossip, which detects failed nodes within seconds. The zero
// value enables gossip.
type GossipConfig struct {
	// Off disables gossip. Failures are then detected only by lease expiry, as for a node whose gossip traffic is
	// blocked.
	Off bool
	// Listen is the HOST:PORT for UDP and TCP. "" means port 7601, or a free port if that is taken. The default
	// host is loopback if the control plane is on loopback, and otherwise all interfaces.
	Listen string
	// Advertise is the HOST or HOST:PORT at which other nodes reach this one; "" detects it automatically.
	Advertise string
	// Profile selects the timing: "lan", "fast" or "wan"; "" means "lan". Set it on the control plane; workers
	// adopt its value.
	Profile string
}

// listen opens the API's socket with short TCP keep-alives. A host that loses power does not close its connections. The
// keep-alives detect that after five seconds, which ends those connections and their open requests.
func listen(ctx context.Context, address string) (net.Listener, error) {
	lc := net.ListenConfig{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 3}}
	return lc.Listen(ctx, "tcp", address)
}

// openMembership starts gossip on this node. If local is true, it listens on loopback by default.
func (g GossipConfig) openMembership(cfg cluster.Config, local bool) (*cluster.Membership, error) {
	cfg.Listen, cfg.Advertise = g.Listen, g.Advertise
	if g.Listen != "" {
		return cluster.Open(cfg)
	}
	host := "0.0.0.0"
	if local {
		host = "127.0.0.1"
	}
	cfg.Listen = net.JoinHostPort(host, strconv.Itoa(cluster.DefaultPort))
	if m, err := cluster.Open(cfg); err == nil {
		return m, nil
	}
	cfg.Listen = net.JoinHostPort(host, "0") // another node of this machine has the port
	return cluster.Open(cfg)
}

// openGossip starts the control plane's gossip, and forwards worker failures to the actors.
func (c *Control) openGossip() (err error) {
	g := c.cfg.Gossip
	if g.Off {
		return nil
	}
	profile, err := cluster.ParseProfile(g.Profile)
	if err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "gossip: %v", err)
	}
	host, _ := os.Hostname()     // only for display
	boot, _ := boottime.BootID() // nodes with the same boot ID share a machine
	node := cluster.Node{ID: "control-" + c.ClusterID(), Name: host, Role: "control", BootID: boot, Version: c.cfg.Version}
	listen := c.listener.Addr().(*net.TCPAddr).IP
	if !listen.IsUnspecified() {
		node.API = c.URL()
		if g.Listen == "" && g.Advertise == "" {
			g.Advertise = listen.String() // workers that reach the API at this address reach gossip there too
		}
	}
	c.members, err = g.openMembership(cluster.Config{Node: node, ClusterID: c.ClusterID(), Keys: c.keys.Current().Derive(identity.Gossip),
		Profile: profile, Events: c.onMember, Logger: c.cfg.Logger,
		Moved: func(m *cluster.Membership) { c.tellGossip(m, profile) }}, listen.IsLoopback())
	if err != nil {
		return err
	}
	c.tellGossip(c.members, profile)
	return nil
}

// tellGossip sets the gossip settings that workers receive when they register.
func (c *Control) tellGossip(m *cluster.Membership, profile cluster.Profile) {
	c.system.SetGossip(core.Gossip{Address: m.Address(), Others: m.Others(), Profile: string(profile)})
}

// onMember forwards a gossip event about a worker to the actors.
func (c *Control) onMember(e cluster.Event) {
	if e.Member.Role == "worker" {
		c.system.Witness(entropy.WorkerID(e.Member.Name), e.State == auth.MemberFailed)
	}
}

// Members returns the gossip members, or an empty list if gossip is off.
func (c *Control) Members() []auth.Member {
	if c.members == nil {
		return []auth.Member{}
	}
	return c.members.Members()
}

// workerGossip manages a worker's gossip membership. It starts once the control plane has sent its settings. The
// worker keeps running if gossip fails.
type workerGossip struct {
	cfg  WorkerConfig
	id   string        // node ID
	host func() string // returns the control plane's current host
	seed atomic.Pointer[core.Gossip]

	mu           sync.Mutex
	registration jobs.Registration // the latest registration; reply is its response
	reply        jobs.Registered
	members      *cluster.Membership
	profile      cluster.Profile
	closed       bool
}

// registered joins gossip with the settings in a registration reply.
func (w *workerGossip) registered(r jobs.Registration, reply jobs.Registered) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.registration, w.reply = r, reply
	w.join(reply.Gossip)
}

// onHeartbeat rejoins gossip if the settings in a heartbeat reply have changed. A restarted control plane may use a
// different port, and a worker that it already knows does not register again.
func (w *workerGossip) onHeartbeat(g *core.Gossip) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.reply.Gossip == nil && g == nil || g != nil && w.reply.Gossip != nil && g.Equal(w.reply.Gossip) {
		return
	}
	w.reply.Gossip = g
	w.join(g)
}

// join joins gossip with the control plane's settings. The caller holds the lock.
func (w *workerGossip) join(g *core.Gossip) {
	if g == nil || w.cfg.Gossip.Off || w.closed {
		return
	}
	w.seed.Store(g)
	profile, err := cluster.ParseProfile(g.Profile)
	if err == nil && w.members != nil && profile != w.profile {
		w.members.Close() // the control plane restarted with a different profile
		w.members = nil
	}
	if err == nil && w.members == nil {
		node := cluster.Node{ID: w.id, Name: string(w.cfg.Name), Role: "worker", BootID: w.registration.BootID, Version: w.cfg.Version}
		w.members, err = w.open(node, w.reply.ClusterID, profile)
		w.profile = profile
	}
	if err != nil {
		w.cfg.Logger.Warn("gossip is unavailable; only lease expiry will detect the loss of this worker", "error", err)
		return
	}
	w.members.Nudge()
}

func (w *workerGossip) open(node cluster.Node, clusterID string, profile cluster.Profile) (*cluster.Membership, error) {
	keys, err := identity.LoadKeyring(filepath.Join(w.cfg.DataDir, identity.ClusterKeyFile))
	if err != nil {
		return nil, err
	}
	return w.cfg.Gossip.openMembership(cluster.Config{Node: node, ClusterID: clusterID, Keys: keys.Derive(identity.Gossip),
		Profile: profile, Toward: w.host, Seeds: w.seeds, Logger: w.cfg.Logger}, onLoopback(w.host()))
}

// rekeyed switches gossip to new keys, which must already be on disk.
func (w *workerGossip) rekeyed(keys identity.Keyring) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.members == nil {
		return nil // gossip has not started, and reads the keys from disk when it does
	}
	if err := w.members.SetKeys(keys.Derive(identity.Gossip)); err != nil {
		return err
	}
	w.members.Nudge()
	return nil
}

// seeds returns the control plane's gossip addresses. In case the advertised ones are incomplete, it adds the
// gossip port on the host at which this worker reaches the API.
func (w *workerGossip) seeds() [][]string {
	told := w.seed.Load()
	all := append([]string{told.Address}, told.Others...)
	_, port, err := net.SplitHostPort(told.Address)
	if host := w.host(); err == nil && !strings.Contains(host, "%") { // gossip does not support IPv6 zones
		all = append(all, net.JoinHostPort(host, port))
	}
	return [][]string{all}
}

func onLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// leave leaves gossip gracefully. Later registrations are ignored.
func (w *workerGossip) leave() {
	w.mu.Lock()
	members := w.members
	w.closed, w.members = true, nil
	w.mu.Unlock()
	if members != nil {
		members.Leave()
	}
}
