package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
)

// Profile sets how quickly gossip detects failures. The times below are from killing a process until its peers report
// the failure, as measured with 5 nodes; see bench/MEASUREMENTS.md.
type Profile string

// The profiles.
const (
	// LAN detects a dead node in 5 to 9 s, and tolerates pauses of 3 s.
	LAN Profile = "lan"
	// Fast detects a dead node in 2 to 3.5 s. A node that stalls for 3 s counts as dead.
	Fast Profile = "fast"
	// WAN detects a dead node in 35 to 45 s, long after the default 15 s leases expire. It tolerates slow links.
	WAN Profile = "wan"
)

var profiles = []Profile{LAN, Fast, WAN}

// ParseProfile reads a profile's name; "" is LAN.
func ParseProfile(name string) (Profile, error) {
	p := Profile(name)
	if name == "" {
		p = LAN
	}
	if !slices.Contains(profiles, p) {
		return "", fmt.Errorf("unknown profile %q; use lan, fast or wan", name)
	}
	return p, nil
}

// Config configures a [Membership]. Node, ClusterID and Keys are required.
type Config struct {
	Node Node
	// ClusterID labels every message: nodes of different clusters refuse each
	// other even if they share a key. At most 255 bytes.
	ClusterID string
	// Keys are the gossip encryption keys, 32 bytes each. The first encrypts; all are tried for decryption.
	Keys    [][]byte
	Profile Profile // "" means LAN
	// Listen is HOST:PORT for UDP and TCP. "" means every IPv4 interface, port
	// 7601; port 0 takes a free one. The host is an IP address.
	Listen string
	// Advertise is the HOST or HOST:PORT at which other nodes reach this one. It defaults to the listen address. If
	// that is a wildcard, it defaults to the source address for Toward, or else the first usable address.
	Advertise string
	// Toward returns the HOST or HOST:PORT of a peer on the cluster's network, normally the current control plane.
	// A nil function or an empty result means that none is known.
	Toward func() string
	// Seeds returns the nodes to join, each as a list of alternative HOST:PORT addresses. A seed is tried only while
	// no live member has one of its addresses. Seeds is called from one goroutine before every attempt, and names
	// are resolved each time. nil means none.
	Seeds func() [][]string
	// Events, if not nil, is called for every event, in order, from one goroutine.
	Events func(Event)
	// Moved, if not nil, is called from one goroutine when this node's advertised address changes.
	Moved func(*Membership)
	// Rejoin is the interval between attempts to join missing nodes. 0 means 5 s.
	Rejoin time.Duration
	// Transport replaces the sockets in tests; nil in production.
	Transport memberlist.Transport
	Logger    *slog.Logger // nil discards
}

// DefaultPort is the default gossip port.
const DefaultPort = 7601

func (c Config) withDefaults() Config {
	c.Profile = cmp.Or(c.Profile, LAN)
	if c.Listen == "" {
		c.Listen = net.JoinHostPort("0.0.0.0", strconv.Itoa(DefaultPort))
	}
	c.Rejoin = cmp.Or(c.Rejoin, 5*time.Second)
	if c.Seeds == nil {
		c.Seeds = func() [][]string { return nil }
	}
	if c.Toward == nil {
		c.Toward = func() string { return "" }
	}
	if c.Moved == nil {
		c.Moved = func(*Membership) {}
	}
	if c.Events == nil {
		c.Events = func(Event) {}
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

func (c *Config) validate() error {
	var wrong []error
	bad := func(format string, args ...any) { wrong = append(wrong, fmt.Errorf(format, args...)) }
	if c.Node.ID == "" || c.Node.Role == "" {
		bad("the node needs an ID and a role")
	}
	if c.ClusterID == "" || len(c.ClusterID) > memberlist.LabelMaxSize {
		bad("the cluster ID must have 1 to %d bytes", memberlist.LabelMaxSize)
	}
	if err := checkKeys(c.Keys); err != nil {
		wrong = append(wrong, err)
	}
	if !slices.Contains(profiles, c.Profile) {
		bad("unknown profile %q", c.Profile)
	}
	if host, port, err := net.SplitHostPort(c.Listen); err != nil || net.ParseIP(host) == nil {
		bad("the gossip address %q is not IP:PORT", c.Listen)
	} else if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
		bad("the gossip port %q is not a port", port)
	}
	if c.Rejoin < 0 {
		bad("the interval between joins must not be negative")
	}
	return errors.Join(wrong...)
}

func checkKeys(keys [][]byte) error {
	if len(keys) == 0 {
		return errors.New("gossip needs a key")
	}
	for _, k := range keys {
		if len(k) != 32 {
			return fmt.Errorf("a gossip key must have 32 bytes, not %d", len(k))
		}
	}
	return nil
}

// memberlist returns the memberlist configuration, based on the LAN or WAN defaults. It avoids DefaultLocalConfig,
// which stops retransmitting before all nodes have a message: with five nodes, one join in ten took over 20 s.
func (c *Config) memberlist(name string, d *delegate) (*memberlist.Config, error) {
	m := memberlist.DefaultLANConfig()
	m.TCPTimeout, m.PushPullInterval = 5*time.Second, 15*time.Second
	if c.Profile == WAN {
		m = memberlist.DefaultWANConfig()
	}
	// By default, memberlist waits up to six times longer for others to confirm a suspected failure, and expects that
	// even from recently dead nodes. In a cluster of four with one dead node, detecting a second failure took over 14
	// s. With the WAN profile it could take minutes.
	m.SuspicionMaxTimeoutMult = 2
	if c.Profile == Fast {
		m.ProbeInterval, m.ProbeTimeout = 500*time.Millisecond, 250*time.Millisecond
		m.SuspicionMult, m.SuspicionMaxTimeoutMult = 3, 3
		m.GossipInterval, m.TCPTimeout = 100*time.Millisecond, 2*time.Second
	}
	host, port, err := net.SplitHostPort(c.Listen)
	if err != nil {
		return nil, err
	}
	if m.BindPort, err = strconv.Atoi(port); err != nil {
		return nil, err
	}
	m.Name, m.BindAddr, m.Label, m.Transport = name, host, c.ClusterID, c.Transport
	m.Delegate, m.Events, m.Alive, m.Ping = d, d, d, d
	m.DeadNodeReclaimTime = 10 * time.Second
	m.EnableCompression = false                                      // compression costs time and saves only a few bytes
	m.LogOutput, m.Logger = nil, log.New(&logLines{c.Logger}, "", 0) //nolint:forbidigo // memberlist requires a log.Logger; it forwards to slog
	return m, nil
}

// logLines forwards memberlist's log at debug level, because its errors often just mean that a peer is offline.
type logLines struct{ logger *slog.Logger }

var _ io.Writer = (*logLines)(nil)

// Write implements io.Writer.
func (l *logLines) Write(p []byte) (int, error) {
	l.logger.Debug("gossip", "says", strings.TrimRight(string(p), "\r\n"))
	return len(p), nil
}
