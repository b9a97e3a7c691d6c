package cluster

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"
)

// addressPollInterval is the interval between checks of the machine's addresses.
const addressPollInterval = time.Second

// reappearTimeout is how long known members have to reappear after this node changes its address. After that, they count as
// failed.
const reappearTimeout = 30 * time.Second

// watchAddress watches for address changes, such as a new DHCP lease. If the advertised address is gone and two consecutive
// checks find the same replacement, the node rejoins at the new address. Other nodes see no departure, because the new
// instance appears before the old one is declared dead.
func (m *Membership) watchAddress(ctx context.Context) {
	tick := time.NewTicker(addressPollInterval)
	defer tick.Stop()
	seen, moved := "", time.Time{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if !moved.IsZero() && time.Since(moved) > reappearTimeout {
			moved = time.Time{}
			m.failUnseen()
		}
		next := m.newAddress()
		if next == "" || next != seen {
			seen = next
			continue
		}
		seen, moved = "", time.Now()
		m.move(ctx)
	}
}

// newAddress returns the new host address to advertise, or "" if the current one is still valid or there is no other.
func (m *Membership) newAddress() string {
	if m.cfg.Transport != nil {
		return "" // a test transport's address never changes
	}
	host, _, err := net.SplitHostPort(m.Address())
	if err != nil || m.current() != nil && host != loopbackAddress && m.reachedAt(host) {
		return ""
	}
	next, _, err := m.cfg.advertise()
	if err != nil || next == host && m.current() != nil {
		return ""
	}
	return next
}

// reachedAt reports whether the IP address host still reaches this node: it is assigned to the machine, or the
// advertised name resolves to it.
func (m *Membership) reachedAt(host string) bool {
	if m.cfg.Advertise != "" {
		name, _, err := net.SplitHostPort(m.cfg.Advertise)
		if err != nil {
			name = m.cfg.Advertise
		}
		if net.ParseIP(name) != nil {
			return true // trust an explicitly configured address
		}
		ips, err := net.LookupHost(name)
		return err != nil || slices.Contains(ips, host)
	}
	addrs, err := net.InterfaceAddrs()
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Unmap().String() == host {
			return true
		}
	}
	return err != nil
}

// move restarts gossip at the machine's current address.
func (m *Membership) move(ctx context.Context) {
	old := m.Address()
	m.shutdown()
	m.mu.Lock()
	delete(m.roster.members, m.instance)
	m.list, m.instance, m.unheard = nil, "", map[string]bool{}
	for _, x := range m.roster.list() {
		m.unheard[x.Instance] = true
	}
	m.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	if err := m.create(); err != nil {
		m.cfg.Logger.Warn("gossip: this machine's address has changed, and the new one cannot be used yet", "was", old, "error", err)
		return
	}
	m.cfg.Logger.Info("gossip: this machine's address has changed", "was", old, "is", m.Address())
	m.cfg.Moved(m)
	m.Nudge()
}

// failUnseen marks members as failed if they have not been seen since the address change.
func (m *Membership) failUnseen() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for instance := range m.unheard {
		m.box.put(sighting{instance: instance, gone: true})
	}
}

// outdated reports whether a notification must be ignored after an address change. memberlist reports only changes, so
// it would never correct a live member that the roster has wrongly marked as failed. The caller holds the lock.
func (m *Membership) outdated(s *sighting) bool {
	if s.observer == "" {
		return !m.unheard[s.instance] // the member reappeared while the notification was queued
	}
	return s.observer != m.instance // an instance's suspicion timers still fire after its shutdown
}
