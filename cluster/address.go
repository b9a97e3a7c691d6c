package cluster

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
)

// loopbackAddress is the address to advertise when the machine has no network.
const loopbackAddress = "127.0.0.1"

// advertise chooses the address at which other nodes reach this one. It returns "" when memberlist's default,
// the listen address, is correct.
func (c *Config) advertise() (host string, port int, err error) {
	listen, listenPort, err := net.SplitHostPort(c.Listen)
	if err != nil {
		return "", 0, fmt.Errorf("gossip address: %w", err)
	}
	if c.Advertise != "" {
		return splitAdvertise(c.Advertise, listenPort)
	}
	if ip := net.ParseIP(listen); !ip.IsUnspecified() {
		return "", 0, nil
	}
	if toward := c.Toward(); toward != "" {
		if ip := sourceToward(toward); ip != nil {
			return ip.String(), 0, nil
		}
	}
	// memberlist would use the default route's interface, and fail on a host that has only a public address.
	if ip := firstUsable(); ip != nil {
		return ip.String(), 0, nil
	}
	return loopbackAddress, 0, nil
}

// AddressToward returns this machine's address on the network that leads to peer, which is HOST or HOST:PORT.
// It sends no packets to the peer.
func AddressToward(peer string) string {
	if ip := sourceToward(peer); ip != nil && !ip.IsLoopback() {
		return ip.String()
	}
	if ip := firstUsable(); ip != nil {
		return ip.String()
	}
	return loopbackAddress
}

// splitAdvertise parses HOST or HOST:PORT.
func splitAdvertise(s, listenPort string) (string, int, error) {
	host, port, err := net.SplitHostPort(s)
	if err != nil {
		host, port = s, listenPort
	}
	n, err := strconv.Atoi(port)
	if err != nil || n < 0 || n > 65535 {
		return "", 0, fmt.Errorf("the advertised address %q is not HOST or HOST:PORT", s)
	}
	if ip := net.ParseIP(host); ip != nil {
		if ip.IsUnspecified() {
			return "", 0, fmt.Errorf("%s is not a reachable address; advertise a specific address of this machine", host)
		}
		return ip.String(), n, nil
	}
	ips, err := net.LookupIP(host)
	if err != nil {
		return "", 0, fmt.Errorf("the advertised address %q: %w", s, err)
	}
	return ips[0].String(), n, nil
}

// sourceToward returns the local address from which packets to a peer would
// leave. Nothing is sent.
func sourceToward(peer string) net.IP {
	host, port, err := net.SplitHostPort(peer)
	if err != nil {
		host, port = peer, "9"
	}
	conn, err := net.Dial("udp", net.JoinHostPort(host, port))
	if err != nil {
		return nil
	}
	defer conn.Close()
	local := conn.LocalAddr().(*net.UDPAddr)
	if !local.IP.IsLinkLocalUnicast() {
		return local.IP
	}
	// A link-local address is useless without its zone, which memberlist drops. Use another address of the
	// same interface.
	if i, err := net.InterfaceByName(local.Zone); err == nil {
		addrs, _ := i.Addrs()
		return usable(addrs)
	}
	return nil
}

// maxOthers limits the additional addresses that a node advertises. A machine that runs containers has many
// that other machines cannot reach.
const maxOthers = 8

// Others returns the additional HOST:PORT addresses of a node that is on several networks. A peer that cannot
// reach [Membership.Address] can try these.
func (m *Membership) Others() (all []string) {
	own := m.Address()
	host, _, err := net.SplitHostPort(m.cfg.Listen)
	_, port, err2 := net.SplitHostPort(own)
	if err != nil || err2 != nil || !net.ParseIP(host).IsUnspecified() || m.cfg.Advertise != "" {
		return nil
	}
	addrs, _ := net.InterfaceAddrs()
	for _, a := range addrs {
		p, err := netip.ParsePrefix(a.String())
		if err != nil || !p.Addr().IsGlobalUnicast() {
			continue
		}
		if next := net.JoinHostPort(p.Addr().String(), port); next != own {
			all = append(all, next)
		}
	}
	return all[:min(len(all), maxOthers)]
}

// firstUsable returns the source address of the default route, or else the first usable interface address. It
// prefers IPv4 to IPv6, and never returns a loopback or link-local address.
func firstUsable() net.IP {
	// 192.0.2.1 is reserved for documentation (RFC 5737). This only looks up the route to it.
	if ip := sourceToward("192.0.2.1"); ip != nil && !ip.IsLoopback() {
		return ip
	}
	addrs, _ := net.InterfaceAddrs()
	return usable(addrs)
}

// usable returns the first global unicast address in addrs, preferring IPv4 to IPv6.
func usable(addrs []net.Addr) net.IP {
	var six net.IP
	for _, a := range addrs {
		prefix, err := netip.ParsePrefix(a.String())
		if err != nil || !prefix.Addr().IsGlobalUnicast() {
			continue
		}
		if prefix.Addr().Is4() {
			return net.IP(prefix.Addr().AsSlice())
		}
		if six == nil {
			six = net.IP(prefix.Addr().AsSlice())
		}
	}
	return six
}
