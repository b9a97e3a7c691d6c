//go:build unix

package plane

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy/internal/failover"
	"github.com/entropy-fabric/entropy/internal/failover/link"
	"github.com/entropy-fabric/entropy/internal/failover/replica"
	"github.com/entropy-fabric/entropy/internal/files/floor"
)

// hello is the status message that the planes exchange. It is sent when a link opens, with each batch of replicated
// changes (a round), and as the standby's confirmation of each round.
type hello struct {
	link.WitnessHello                // a witness sends only this part; a plane omits the worker name
	State             failover.State `json:"state"`

	Port     int           `json:"port,omitempty"`   // the sender's API port
	Host     string        `json:"host,omitempty"`   // the sender's API host, if it listens on only one address
	Dialed   string        `json:"dialed,omitempty"` // the address at which the sender reached the receiver
	Secure   bool          `json:"secure,omitempty"`
	Version  string        `json:"version,omitempty"`
	LeaseTTL time.Duration `json:"lease_ttl,omitempty"`
	Wants    string        `json:"wants,omitempty"`   // the value of the sender's --witness flag
	Named    string        `json:"named,omitempty"`   // the worker name of State.Witness
	Reaches  bool          `json:"reaches,omitempty"` // the sender can reach that witness

	Follow   bool   `json:"follow,omitempty"`   // the sender requests rounds; in a reply, the request is accepted
	Position string `json:"position,omitempty"` // the position of the sender's copy
	StepOut  bool   `json:"step_out,omitempty"` // the primary asks the standby to end the pairing
	Stopping bool   `json:"stopping,omitempty"` // the sender's process is ending
	Refusal  string `json:"refusal,omitempty"`  // why the request for rounds was refused

	Run       string           `json:"run,omitempty"`       // the ID of the sender's process
	Unhealthy string           `json:"unhealthy,omitempty"` // why the sender should not lead
	Slow      bool             `json:"slow,omitempty"`      // the sender's disk is too slow for synchronous replication
	History   failover.History `json:"history,omitzero"`
	Lacks     bool             `json:"lacks,omitempty"` // in a reply to Follow: the follower must save a copy of its data, some of which the leader lacks
	Kept      []string         `json:"kept,omitempty"`
	Settings  replica.Settings `json:"settings,omitempty"`

	Space    *floor.Space `json:"space,omitempty"`     // a standby's disk
	Hostname string       `json:"hostname,omitempty"`  // the sender's host name, which may not resolve
	YourName string       `json:"your_name,omitempty"` // the sender's [Record.Name]
}

// hello returns the plane's state and settings.
func (p *Plane) hello() hello {
	p.mu.Lock()
	defer p.mu.Unlock()
	r, at := p.current(), p.listener.Addr().(*net.TCPAddr)
	h := hello{State: r.State, Port: at.Port, Secure: p.cfg.Secure, Version: p.cfg.Version, LeaseTTL: p.cfg.LeaseTTL, Wants: p.cfg.Witness,
		Stopping: p.stopping, Named: r.WitnessName, Reaches: r.Witness != "" && p.witnessID(r.WitnessName) == r.Witness,
		Run: p.run, Unhealthy: p.health.problem(), Slow: p.stalls.has(2, crashWindow) && p.stalls.has(1, stallWindow),
		History: p.history, Kept: p.kept, Settings: p.settings, Space: p.space, Hostname: p.hostname, YourName: r.Name,
		Boot: p.boot}
	if !at.IP.IsUnspecified() {
		h.Host = at.IP.String()
	}
	return h
}

// applyHello updates the plane's state from the other plane's hello.
func (p *Plane) applyHello(h hello) error {
	return p.change(func(r *Record) {
		if r.State = r.Hear(h.State); h.State.ID == r.Partner {
			if p.partner.Run != "" && p.partner.Run != h.Run && !p.partner.Stopping {
				p.partnerCrashes.add()
			}
			p.partner, p.partnerAt, r.Secure = h, time.Now(), h.Secure
			r.SelfName = h.YourName
		}
	})
}

// greet opens a link to the partner and exchanges hellos. The caller closes the link.
func (p *Plane) greet(ctx context.Context, mine hello) (*link.Conn, hello, error) {
	r := p.snapshot()
	c, theirs, err := p.greetAt(ctx, r.Address, mine)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current().Address == r.Address {
		p.stranger, p.lost = errors.Is(err, link.ErrStranger), theirs.State.ID != r.Partner
	}
	return c, theirs, err
}

func (p *Plane) greetAt(ctx context.Context, address string, mine hello) (*link.Conn, hello, error) {
	var theirs hello
	key := link.PlaneKey(p.snapshot().secret())
	c, err := link.Dial(ctx, address, key, key.Public().(ed25519.PublicKey))
	if err != nil {
		return nil, theirs, err
	}
	mine.Dialed = address
	if err = c.Send(mine); err == nil {
		c.Within(streamTimeout / 10) // the partner may have to close an older stream first
		err = c.Receive(&theirs)
	}
	if err == nil {
		err = p.applyHello(theirs)
	}
	if err != nil {
		return nil, theirs, errors.Join(err, c.Close())
	}
	return c, theirs, nil
}

// accept serves a link that the partner or the witness has opened.
func (p *Plane) accept(ctx context.Context, conn net.Conn) {
	r := p.snapshot()
	if r.ID == "" {
		conn.Close()
		return
	}
	key := link.PlaneKey(r.secret())
	c, err := link.Accept(ctx, conn, key)
	if err != nil {
		return
	}
	defer c.Close()
	var theirs hello
	switch err = c.Receive(&theirs); {
	case err != nil:
	case theirs.Witness != "" && c.Is(link.WitnessKey(r.secret(), theirs.Witness)):
		err = p.askWitness(ctx, c, theirs.WitnessHello)
	case c.Is(key) && theirs.Run != p.run: // a plane that has received its partner's old address calls itself
		err = p.answer(c, theirs)
	}
	p.cfg.Logger.Debug("a link of the pair has ended", "from", conn.RemoteAddr().String(), "error", err)
}

func (p *Plane) answer(c *link.Conn, theirs hello) error {
	host := theirs.Host
	if host == "" {
		host, _, _ = net.SplitHostPort(c.RemoteAddr().String()) // it is a TCP address
	}
	if err := errors.Join(p.applyHello(theirs), p.change(func(r *Record) {
		if theirs.State.ID != r.Partner {
			return
		}
		if p.caller = net.JoinHostPort(host, strconv.Itoa(theirs.Port)); theirs.Follow {
			r.Address, r.Self = p.caller, theirs.Dialed
		}
	})); err != nil {
		return errors.Join(err, c.Send(p.hello())) // the hello tells the partner that this disk has failed
	}
	mine, t := p.hello(), p.startStream(theirs)
	switch {
	case t != nil:
		defer t.streams.Done()
		return p.serveStream(t, c, theirs)
	case theirs.Follow && mine.State.Leads() && mine.State.Partner != theirs.State.ID:
		mine.Refusal = "it has another standby now; to pair again, stop that one, and use a new --data directory here"
	case theirs.Follow && mine.State.Role == failover.Behind && theirs.State.Role == failover.Behind:
		mine.Refusal = "neither is known to have all acknowledged work; choose one, and run entropy promote --old-is-dead on its host"
	}
	return c.Send(mine)
}

// mismatch describes a difference in settings that prevents the follower from pairing with the leader, or returns "".
func mismatch(leader, follower hello) string {
	switch {
	case leader.LeaseTTL != follower.LeaseTTL:
		return fmt.Sprintf("the control planes have different --lease-ttl values, %s and %s", leader.LeaseTTL, follower.LeaseTTL)
	case follower.Settings.Drops(leader.Settings, "--mtls"):
		return "the standby lacks --mtls, so a failover would admit clients without a certificate"
	}
	return ""
}
