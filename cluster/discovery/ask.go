package discovery

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/retry"
)

// AskConfig configures a search for the control plane. Secret is required.
type AskConfig struct {
	Secret []byte // authenticates the query and the reply
	Node   string // the sender's name, for logs
	// Pin, if not zero, is the CA pin that the control plane's reply must contain.
	Pin [32]byte
	// Cluster is the ID of the cluster to find, or "" if unknown. Other clusters' mDNS adverts are ignored.
	Cluster string
	// Also lists additional hosts to query, such as the control plane's previous address.
	Also []netip.AddrPort
	// NoBrowse disables browsing by multicast DNS.
	NoBrowse bool
	Now      func() time.Time // nil means time.Now

	links func() ([]link, error) // overridden by tests, which must not use the real network
	local netip.AddrPort         // overridden by tests; defaults to the loopback address
}

// Found is a control plane that answered.
type Found struct {
	URL  string // API URL, built from the reply's source address
	Node string
	Pin  [32]byte // the CA pin that the reply claims
}

// The backoff between queries. It starts short to recover quickly from a lost packet.
const (
	firstPause = 200 * time.Millisecond
	maxPause   = 2 * time.Second
)

// browseAfter is how long Find waits for a reply before it widens the search. It then browses by multicast DNS, which
// some networks forward even though they block other multicast, and queries the addresses that it finds. It also
// queries loopback, for a control plane that listens only there.
const browseAfter = 2 * time.Second

// Find sends queries until a control plane replies or ctx is done. It fails if none replies, or if the clock skew
// is too large.
func Find(ctx context.Context, cfg AskConfig) (Found, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.links == nil {
		cfg.links = links
	}
	if !cfg.local.IsValid() {
		cfg.local = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), Port)
	}
	a, err := openAsker(cfg)
	if err != nil {
		return Found{}, entropy.Errorf(entropy.CodeUnavailable, "look for a control plane: %v", err).WithHint("specify its address with --join or --server")
	}
	defer a.close()
	backoff, begun := retry.Backoff{First: firstPause, Max: maxPause}, time.Now()
	seen := make(chan netip.Addr, maxAdverts)
	for browsing := cfg.NoBrowse; ctx.Err() == nil; {
		a.ask()
		if !browsing && time.Since(begun) >= browseAfter {
			browsing = true
			a.cfg.Also = append(slices.Clip(a.cfg.Also), cfg.local)
			defer browse(cfg.Cluster, seen)()
		}
		switch h, ok := a.wait(ctx, backoff.Next(), seen); {
		case ok && h.kind == Skewed:
			return Found{},
				entropy.Errorf(entropy.CodeConflict, "this machine's clock differs by %s from that of the control plane at %s", h.skew.Round(time.Second), h.Found.URL).
					WithHint("set the clock (timedatectl set-ntp true), then start the worker again")
		case ok:
			return h.Found, nil
		}
	}
	return Found{}, entropy.Errorf(entropy.CodeUnavailable, "no control plane of this cluster found on this machine's networks").
		WithHint("check that it is running and listens on more than loopback; use --join HOST if multicast does not reach it; run entropy net check for details")
}

// wait returns the first reply that arrives within the given duration. Meanwhile, it queries each address that arrives
// on the seen channel.
func (a *asker) wait(ctx context.Context, pause time.Duration, seen <-chan netip.Addr) (heard, bool) {
	timer := time.NewTimer(pause)
	defer timer.Stop()
	for {
		select {
		case h := <-a.heard:
			return h, true
		case addr := <-seen:
			a.addTarget(addr)
		case <-ctx.Done():
			return heard{}, false
		case <-timer.C:
			return heard{}, false
		}
	}
}

// addTarget queries an address found by mDNS, and includes it in later rounds. It skips link-local addresses, which are
// useless without their interface.
func (a *asker) addTarget(addr netip.Addr) {
	to := netip.AddrPortFrom(addr, Port)
	if addr.IsGlobalUnicast() && len(a.cfg.Also) < maxAdverts && !slices.Contains(a.cfg.Also, to) {
		a.cfg.Also = append(slices.Clip(a.cfg.Also), to)
		a.send(a.question(), to)
	}
}

// heard holds a verified reply from a control plane.
type heard struct {
	Found
	kind Kind
	skew time.Duration
}

// asker holds the sockets of one search.
type asker struct {
	cfg   AskConfig
	key   KeyID          // ID of cfg.Secret
	nonce map[Nonce]bool // read-only once receiving has begun
	next  []Nonce
	four  *ipv4.PacketConn
	six   *ipv6.PacketConn // nil without IPv6
	heard chan heard       // buffered queue of verified replies
}

// nonceCount is the number of nonces generated for one search. The control plane replies to each nonce only once, so
// there are enough for more than an hour of queries.
const nonceCount = 2048

// maxReplies limits the number of buffered replies. Further ones are dropped.
const maxReplies = 64

func openAsker(cfg AskConfig) (*asker, error) {
	conn, err := net.ListenPacket("udp4", ":0")
	if err != nil {
		return nil, err
	}
	a := &asker{cfg: cfg, key: IDOf(cfg.Secret), four: ipv4.NewPacketConn(conn), nonce: make(map[Nonce]bool), heard: make(chan heard, maxReplies)}
	for range nonceCount {
		var n Nonce
		_, _ = rand.Read(n[:]) // rand.Read never fails
		a.nonce[n], a.next = true, append(a.next, n)
	}
	go a.receive(conn)
	if conn, err = net.ListenPacket("udp6", ":0"); err == nil {
		a.six = ipv6.NewPacketConn(conn)
		go a.receive(conn)
	}
	return a, nil
}

func (a *asker) close() {
	_ = a.four.Close() // makes the receive loop return
	if a.six != nil {
		_ = a.six.Close()
	}
}

// question returns a query packet with the next nonce.
func (a *asker) question() []byte {
	n := a.next[0]
	a.next = append(a.next[1:], n)
	return Encode(Packet{Kind: Ask, Key: a.key, Nonce: n, Time: a.cfg.Now(), Node: a.cfg.Node}, a.cfg.Secret)
}

// ask sends one query by multicast and broadcast on every interface, and to each host in Also. It ignores errors.
func (a *asker) ask() {
	b := a.question()
	all, _ := a.cfg.links()
	for i := range all {
		if all[i].four {
			on := &ipv4.ControlMessage{IfIndex: all[i].Index}
			_, _ = a.four.WriteTo(b, on, &net.UDPAddr{IP: group4, Port: Port})
			for _, ip := range all[i].broadcasts {
				_, _ = a.four.WriteTo(b, on, &net.UDPAddr{IP: ip, Port: Port})
			}
		}
		if all[i].six && a.six != nil {
			_, _ = a.six.WriteTo(b, &ipv6.ControlMessage{IfIndex: all[i].Index}, &net.UDPAddr{IP: group6, Port: Port, Zone: all[i].Name})
		}
	}
	for _, to := range a.cfg.Also {
		a.send(b, to)
	}
}

// send sends a query to one host.
func (a *asker) send(b []byte, to netip.AddrPort) {
	if to.Addr().Is4() {
		_, _ = a.four.WriteTo(b, nil, net.UDPAddrFromAddrPort(to))
	} else if a.six != nil {
		_, _ = a.six.WriteTo(b, nil, net.UDPAddrFromAddrPort(to))
	}
}

func (a *asker) receive(conn net.PacketConn) {
	b := make([]byte, Size+1)
	for {
		n, src, err := conn.ReadFrom(b)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue // for example, an ICMP error
		}
		if h, ok := a.parseReply(b[:n], src); ok {
			select {
			case a.heard <- h:
			default: // the queue is full; the earlier replies are enough
			}
		}
	}
}

// parseReply verifies and decodes a reply. It takes the control plane's host from the packet's source address.
func (a *asker) parseReply(b []byte, src net.Addr) (heard, bool) {
	p, err := Decode(b, func(id KeyID) []byte {
		if id != a.key {
			return nil
		}
		return a.cfg.Secret
	})
	if err != nil || p.Kind == Ask || !a.nonce[p.Nonce] || a.cfg.Pin != ([32]byte{}) && p.Pin != a.cfg.Pin {
		return heard{}, false
	}
	from := src.(*net.UDPAddr)
	host := from.IP.String()
	if from.Zone != "" {
		host += "%25" + from.Zone // RFC 6874
	}
	scheme := "http://"
	if p.TLS {
		scheme = "https://"
	}
	url := scheme + net.JoinHostPort(host, strconv.Itoa(int(p.Port)))
	return heard{URL: url, Node: p.Node, Pin: p.Pin, kind: p.Kind, skew: a.cfg.Now().Sub(p.Time)}, true
}
