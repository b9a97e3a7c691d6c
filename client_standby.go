package entropy

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/internal/retry"
)

const (
	// locateTimeout bounds the wait for the first answer of several servers.
	locateTimeout = 5 * time.Second
	// locateGrace bounds the wait for the others after that: a dead host never answers.
	locateGrace = 250 * time.Millisecond
)

// baseURLs reads the addresses of the control plane and its standbys.
func (c *ClientConfig) baseURLs() (servers []*url.URL, err error) {
	for server := range strings.SplitSeq(c.Server, ",") {
		base, err := c.baseURL(strings.TrimSpace(server))
		if err != nil {
			return nil, err
		}
		servers = append(servers, base)
	}
	return servers, nil
}

// do sends a request as send does. If that reaches nobody and another of several servers
// has taken over, it sends the request there.
func (c *Client) do(req *http.Request) (resp *http.Response, sent bool, err error) {
	from := c.base()
	if resp, sent, err = c.send(req); err == nil || len(c.servers) == 1 {
		return resp, sent, err
	}
	if sent && !retry.Unanswered(c.transportError(req, err, false)) {
		return nil, sent, err // the control plane's own answer
	}
	c.located.Store(false)
	if sent || !rewind(req) {
		return nil, sent, err
	}
	c.locate(req.Context())
	route, ok := strings.CutPrefix(req.URL.String(), strings.TrimSuffix(from.String(), "/")+"/")
	to, perr := url.Parse(strings.TrimSuffix(c.Server(), "/") + "/" + route)
	if !ok || perr != nil || c.base() == from {
		return nil, sent, err
	}
	req = req.Clone(req.Context())
	req.URL, req.Host = to, to.Host
	return c.send(req)
}

// locate moves a client with several servers to the one with the highest epoch, unless it
// has one that works. It stays where it is when none answers.
func (c *Client) locate(ctx context.Context) {
	if len(c.servers) == 1 || c.located.Load() {
		return
	}
	at := c.at.Load()
	c.seeing.Lock()
	least := max(c.seen.Epoch, 1)
	c.seeing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	grace := time.AfterFunc(locateTimeout, cancel)
	defer grace.Stop()
	type answer struct {
		server *url.URL
		epoch  uint64
	}
	answers := make(chan answer, len(c.servers))
	for _, s := range c.servers {
		go func() { answers <- answer{s, c.epochAt(ctx, s)} }()
	}
	best := at.base
	for range c.servers {
		if a := <-answers; a.epoch >= least {
			best, least = a.server, a.epoch+1
			grace.Reset(locateGrace)
		}
	}
	if best != at.base && c.at.CompareAndSwap(at, newPlace(best)) {
		at.leave(errMoved)
	}
	c.located.Store(true)
}

// epochAt asks a server for its epoch, without a credential; 0: it gave none.
func (c *Client) epochAt(ctx context.Context, server *url.URL) uint64 {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, server.JoinPath("healthz").String(), nil)
	if err != nil {
		return 0
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	epoch, err := strconv.ParseUint(resp.Header.Get(HeaderEpoch), 10, 64)
	if err != nil {
		return 0
	}
	return epoch
}

// Fence tells a control plane that a copy of it has taken over. It is no secret: its proof
// vouches for this epoch and for nothing else.
type Fence struct {
	Epoch uint64 `json:"epoch"` // of the control plane that has taken over
	Proof string `json:"proof"` // only a holder of the data directory's keys can make it
}

// Fence stops the control plane, unless its history has the fence's epoch or replaces it.
// The call needs no credential. A control plane that stops answers [CodeUnavailable].
func (c *Client) Fence(ctx context.Context, f Fence) error {
	return c.call(ctx, call{method: "POST", path: "/v1/fence", body: f, mutates: true, repeatable: true})
}

// JoinAsStandby asks the control plane to take a new data directory as its synchronous standby.
func (c *Client) JoinAsStandby(ctx context.Context, r StandbyJoin) (StandbyInvitation, error) {
	return fetch[StandbyInvitation](ctx, c, call{method: "POST", path: "/v1/standby/join", body: r, mutates: true, repeatable: true})
}

// ReportStandby tells the control plane that its asynchronous standby is up to date.
func (c *Client) ReportStandby(ctx context.Context, r StandbyReport) error {
	return c.call(ctx, call{method: "POST", path: "/v1/standby/report", body: r, mutates: true, repeatable: true})
}

// Saw replaces the newest journal position that the client has seen, and sends with each call.
// A control plane whose history lacks it refuses the call, and stops if the caller is an administrator.
func (c *Client) Saw(pos Position) {
	c.seeing.Lock()
	defer c.seeing.Unlock()
	c.seen = pos
}
