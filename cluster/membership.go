package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// Membership runs this node's gossip and tracks the cluster's members. It is safe for concurrent use.
type Membership struct {
	cfg     Config
	meta    atomic.Pointer[[]byte] // the encoded announcement
	box     *mailbox
	keyring *memberlist.Keyring

	mu       sync.Mutex
	roster   *roster
	list     *memberlist.Memberlist // nil during a move to a new address, or after a failed one
	instance string                 // memberlist name of this process at its current address
	address  string                 // HOST:PORT by which others reach this node
	unheard  map[string]bool        // instances not seen since the last address change

	nudge   chan struct{} // signaled to trigger an immediate rejoin
	stop    context.CancelFunc
	running sync.WaitGroup
	closing sync.Once
}

// Open starts listening and gossiping. The node has no peers until Join is called or Config.Seeds returns one.
func Open(cfg Config) (*Membership, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "gossip: %v", err)
	}
	_, err := announcement{Node: cfg.Node, Leaving: true}.encode() // check that the largest announcement fits
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeInvalid, "gossip: %v", err).WithHint("choose a shorter name")
	}
	meta, err := announcement{Node: cfg.Node}.encode()
	if err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	keyring, err := memberlist.NewKeyring(cfg.Keys, cfg.Keys[0])
	if err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	ctx, stop := context.WithCancel(context.Background())
	m := &Membership{cfg: cfg, box: newMailbox(), keyring: keyring, roster: newRoster(), nudge: make(chan struct{}, 1), stop: stop}
	m.meta.Store(&meta)
	if err := m.create(); err != nil {
		stop()
		return nil, entropy.Errorf(entropy.CodeUnavailable, "gossip on %s: %v", cfg.Listen, err).
			WithHint("check whether another node is running here; " +
				"choose another address with --gossip-listen, or set the address that other nodes reach with --advertise")
	}
	m.running.Go(func() { m.pump(ctx) })
	m.running.Go(func() { m.rejoin(ctx) })
	m.running.Go(func() { m.watchAddress(ctx) })
	return m, nil
}

// create starts a memberlist instance under a new, unique name.
func (m *Membership) create() error {
	instance := m.cfg.Node.ID + "." + entropy.NewID()
	conf, err := m.cfg.memberlist(instance, &delegate{instance: instance, meta: &m.meta, box: m.box})
	if err != nil {
		return err
	}
	conf.Keyring = m.keyring
	host, port, err := m.cfg.advertise()
	if err != nil {
		return err
	}
	if conf.Transport == nil && conf.BindPort == 0 {
		if err := bindFreePort(conf); err != nil {
			return err
		}
	}
	if host != "" {
		conf.AdvertiseAddr, conf.AdvertisePort = host, cmp.Or(port, conf.BindPort)
	}
	m.mu.Lock()
	m.instance = instance // before the first callback
	m.mu.Unlock()
	list, err := memberlist.Create(conf)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.list, m.address = list, list.LocalNode().Address() // read it now: later reads would race with memberlist
	return nil
}

// bindFreePort gives conf a transport on a free port. If memberlist chose the port, it would override AdvertisePort.
func bindFreePort(conf *memberlist.Config) (err error) {
	for range 10 { // a port that is free for TCP may be in use for UDP
		var t *memberlist.NetTransport
		if t, err = memberlist.NewNetTransport(&memberlist.NetTransportConfig{BindAddrs: []string{conf.BindAddr}, Logger: conf.Logger}); err == nil {
			conf.Transport, conf.BindPort = t, t.GetAutoBindPort()
			break
		}
	}
	return err
}

// current returns the memberlist instance, or nil if there is none.
func (m *Membership) current() *memberlist.Memberlist {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.list
}

// pump applies memberlist's notifications to the roster, and delivers the resulting events.
func (m *Membership) pump(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.box.ready:
		}
		for _, s := range m.box.take() {
			m.mu.Lock()
			if m.outdated(&s) {
				m.mu.Unlock()
				continue
			}
			self := s.instance == m.instance
			if self {
				s.rtt = 0
			}
			delete(m.unheard, s.instance)
			e, ok := m.roster.see(s, time.Now())
			m.mu.Unlock()
			if ok && !self {
				m.cfg.Logger.Info("gossip: a member has changed", "state", e.State, "role", e.Member.Role, "name", e.Member.Name, "address", e.Member.Address)
				m.cfg.Events(e)
			}
		}
	}
}

// Join tries each HOST:PORT address in turn, and returns nil as soon as one responds. It resolves names on every call.
// Each address takes at most the profile's TCP timeout: 2 s for Fast, 5 s for LAN and 30 s for WAN.
func (m *Membership) Join(ctx context.Context, addresses ...string) error {
	var errs []error
	for _, a := range addresses {
		if err := ctx.Err(); err != nil {
			return err
		}
		resolved, err := resolve(ctx, a)
		if err == nil {
			err = m.joinOne(resolved)
		}
		if err == nil {
			return nil
		}
		errs = append(errs, fmt.Errorf("join %s: %w", a, err))
	}
	return errors.Join(errs...)
}

func (m *Membership) joinOne(addresses []string) error {
	list := m.current()
	if list == nil {
		return errors.New("this node has no address now")
	}
	_, err := list.Join(addresses)
	return err
}

// Nudge triggers an immediate attempt to join missing nodes. Call it after learning a new address.
func (m *Membership) Nudge() { retry.Wake(m.nudge) }

// Members returns the live and departed members, including this node. Control planes come first, and then members are
// sorted by name.
func (m *Membership) Members() []auth.Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := m.roster.list()
	for i := range all {
		all[i].Self = all[i].Instance == m.instance
	}
	return all
}

// Alone reports whether no other node is known to be alive.
func (m *Membership) Alone() bool {
	return !slices.ContainsFunc(m.Members(), func(x auth.Member) bool { return !x.Self && x.State == auth.MemberAlive })
}

// Address returns this node's most recently advertised HOST:PORT.
func (m *Membership) Address() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.address
}

// Health returns this node's local health score, based on missed probes. 0 is healthy, and higher is worse (Lifeguard,
// arXiv:1707.00788).
func (m *Membership) Health() int {
	if list := m.current(); list != nil {
		return list.GetHealthScore()
	}
	return 0
}

// SetKeys replaces the gossip keys. The first encrypts, and all are tried for decryption. To rotate without an outage,
// apply each of these steps on every node before starting the next: [old, new], [new, old], [new].
func (m *Membership) SetKeys(keys [][]byte) error {
	if err := checkKeys(keys); err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "gossip: %v", err)
	}
	for _, k := range keys {
		if err := m.keyring.AddKey(k); err != nil {
			return fmt.Errorf("add gossip key: %w", err)
		}
	}
	if err := m.keyring.UseKey(keys[0]); err != nil {
		return fmt.Errorf("use gossip key: %w", err)
	}
	for _, old := range m.keyring.GetKeys() {
		if !slices.ContainsFunc(keys, func(k []byte) bool { return string(k) == string(old) }) {
			if err := m.keyring.RemoveKey(old); err != nil {
				return fmt.Errorf("remove gossip key: %w", err)
			}
		}
	}
	return nil
}

// The timeouts for the two steps of Leave.
const (
	announceWithin = time.Second
	leaveWithin    = 2 * time.Second
)

// Leave announces this node's departure, so that other nodes see it as left rather than failed, and then closes. It
// takes at most three seconds.
func (m *Membership) Leave() {
	list := m.current()
	meta, err := (announcement{Node: m.cfg.Node, Leaving: true}).encode()
	if list != nil && err == nil {
		m.meta.Store(&meta)
		if err := list.UpdateNode(announceWithin); err != nil {
			m.cfg.Logger.Debug("gossip: the leave was not heard", "error", err)
		}
		if err := list.Leave(leaveWithin); err != nil {
			m.cfg.Logger.Debug("gossip: the goodbye was not heard", "error", err)
		}
	}
	m.Close()
}

// Close stops at once, as a crash would: others see this node fail. It is idempotent.
func (m *Membership) Close() {
	m.closing.Do(func() {
		m.stop()
		m.shutdown() // unblocks the background goroutines
		m.running.Wait()
		m.shutdown() // a concurrent move may have created a new instance
	})
}

// shutdown closes the sockets.
func (m *Membership) shutdown() {
	list := m.current()
	if list == nil {
		return
	}
	if err := list.Shutdown(); err != nil && !errors.Is(err, net.ErrClosed) {
		m.cfg.Logger.Debug("gossip: shut down", "error", err)
	}
}
