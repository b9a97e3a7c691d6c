package transport

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy/api/service"
)

// endpoint is a server address, with a context that lasts while the client uses it.
type endpoint struct {
	base  *url.URL
	stay  context.Context // canceled when the client switches to another address
	leave context.CancelCauseFunc
}

func newEndpoint(base *url.URL) *endpoint {
	stay, leave := context.WithCancelCause(context.Background())
	return &endpoint{base, stay, leave}
}

// errMoved cancels calls that are still waiting on the previous address.
var errMoved = errors.New("the control plane has moved")

func (c *Client) base() *url.URL { return c.at.Load().base }

// Server returns the URL of the control plane.
func (c *Client) Server() string { return c.base().String() }

// SetServer switches the client to a new address, and cancels the worker calls and long polls at the previous one.
func (c *Client) SetServer(server string) error {
	base, err := c.conf.baseURL(server)
	if err != nil {
		return err
	}
	c.at.Swap(newEndpoint(base)).leave(errMoved)
	return nil
}

// untilMoved returns a context that also ends when the client moves to another server.
func (c *Client) untilMoved(ctx context.Context) (context.Context, func()) {
	c.locate(ctx) // locate first, because switching servers would cancel the context
	ctx, leave := context.WithCancelCause(ctx)
	unhook := context.AfterFunc(c.at.Load().stay, func() { leave(errMoved) })
	return ctx, func() {
		unhook()
		leave(nil)
	}
}

// maxStandbys bounds the addresses that a client accepts from one response or from Config.Standbys.
const maxStandbys = 8

// announcement is the latest service.HeaderPlanes that a client has received.
type announcement struct {
	mu      sync.Mutex
	from    *url.URL // the server that sent it
	header  string
	servers []string // the server URLs derived from the header
}

// Servers returns all URLs at which the client looks for its control plane, starting with the one in use.
func (c *Client) Servers() (servers []string) {
	for _, u := range c.candidates(c.base()) {
		servers = append(servers, u.String())
	}
	return servers
}

// candidates returns the servers to choose from, in order of preference. The server in use comes first.
func (c *Client) candidates(current *url.URL) []*url.URL {
	c.announced.mu.Lock()
	standbys := c.standbys()
	c.announced.mu.Unlock()
	all := []*url.URL{current}
	if len(c.servers) == 1 && len(standbys) == 0 { // omit a lone configured address, which SetServer may have replaced
		return all
	}
	for _, u := range slices.Concat(c.servers, standbys) {
		if !containsURL(all, u) {
			all = append(all, u)
		}
	}
	return all
}

func containsURL(list []*url.URL, u *url.URL) bool {
	return slices.ContainsFunc(list, func(v *url.URL) bool { return *v == *u })
}

// standbys returns the servers that the control plane announced and those from Config.Standbys. The caller holds
// announced.mu.
func (c *Client) standbys() []*url.URL {
	all := c.verifiable(c.announced.servers)
	if c.conf.Standbys != nil && !c.conf.ServerOnly {
		all = append(all, c.verifiable(c.conf.Standbys())...)
	}
	return all
}

// verifiable returns the servers that the client can authenticate as strongly as the configured one before it sends a
// credential. Plain HTTP has no authentication, so it is accepted only if both addresses are on loopback.
func (c *Client) verifiable(servers []string) (urls []*url.URL) {
	if c.conf.CAPin != "" && c.conf.ClusterID == "" { // without a cluster ID, any certificate from the CA would be accepted at an IP address
		return nil
	}
	configured := c.servers[0]
	for _, server := range servers[:min(len(servers), maxStandbys)] {
		u, err := parseServer(server)
		if err != nil || u.Scheme != configured.Scheme && (u.Scheme != "https" || !c.pinsCluster()) { // see upgradeToTLS
			continue
		}
		if local := loopback(u.Hostname()); local && loopback(configured.Hostname()) || !local && u.Scheme == "https" {
			urls = append(urls, u)
		}
	}
	return urls
}

// learn records the server addresses in a response's service.HeaderPlanes, replacing those learned earlier. The header is
// empty once the control plane no longer has a standby.
func (c *Client) learn(req *http.Request, resp *http.Response) {
	from, header := c.base(), resp.Header.Get(service.HeaderPlanes)
	if c.conf.ServerOnly || resp.Header.Get(service.HeaderPosition) == "" || req.URL.Host != from.Host {
		return // accept announcements only from the server in use, and only if it accepted the credential
	}
	a := &c.announced
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.from == from && a.header == header {
		return
	}
	urls := c.verifiable(announcedURLs(from, header))
	if !containsURL(slices.Concat(c.servers, urls), from) && containsURL(c.standbys(), from) {
		urls = append(urls, from) // keep the server in use: a standby that has taken over may not announce its own address
	}
	a.from, a.header, a.servers = from, header, nil
	for _, u := range urls {
		a.servers = append(a.servers, u.String())
	}
	if c.conf.OnStandbys != nil {
		c.conf.OnStandbys(slices.Clone(a.servers))
	}
}

// announcedURLs converts the addresses in a server's service.HeaderPlanes to URLs.
func announcedURLs(from *url.URL, header string) (servers []string) {
	addresses := strings.Fields(header)
	if from.Scheme == "http" && !slices.ContainsFunc(addresses, func(a string) bool { return strings.HasSuffix(a, ":"+from.Port()) }) {
		return nil // no announced port is the one we dialed, so we came through a forwarded port; the addresses are local to another host
	}
	for _, address := range addresses {
		if !strings.ContainsAny(address, "%/,") { // skip IPv6 zones, which refer to another host's network interfaces
			servers = append(servers, from.Scheme+"://"+address)
		}
	}
	return servers
}
