package transport

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/entropy-fabric/entropy/api/service"
)

const (
	// locateTimeout bounds the wait for the first response when probing several servers.
	locateTimeout = 5 * time.Second
	// locateGrace limits the wait for the remaining servers after the first response, because a dead host never answers.
	locateGrace = 250 * time.Millisecond
)

// locate switches the client to the server with the highest epoch (the one that started or took over last), unless the
// current server is working. If no server responds, the client keeps the current one.
func (c *Client) locate(ctx context.Context) {
	if c.located.Load() {
		return
	}
	at := c.at.Load()
	servers := c.candidates(at.base)
	if len(servers) == 1 && (!c.discovers() || !c.missed.Load()) {
		c.located.Store(true)
		return
	}
	best := c.newest(ctx, servers)
	if best == nil && c.discovers() && ctx.Err() == nil {
		if best = c.newest(ctx, c.verifiable(c.conf.Discover(ctx))); best != nil {
			c.announced.mu.Lock()
			c.announced.servers = append([]string{best.String()}, c.announced.servers...) // so that learn saves it
			c.announced.mu.Unlock()
		}
	}
	if best != nil && *best != *at.base && c.at.CompareAndSwap(at, newEndpoint(best)) {
		at.leave(errMoved)
	}
	c.located.Store(ctx.Err() == nil) // if ctx expired, as at a hung server, the search must be repeated
}

// discovers reports whether the client may use Config.Discover: every server must prove the cluster's identity.
func (c *Client) discovers() bool {
	return c.conf.Discover != nil && !c.conf.ServerOnly && c.pinsCluster() && (c.servers[0].Scheme == "https" || loopback(c.servers[0].Hostname()))
}

// pinsCluster reports whether a TLS server must prove that it is this cluster's control plane.
func (c *Client) pinsCluster() bool { return c.pin != nil && c.pin.cluster != "" }

// outdated reports whether server is the one configured address of a client that follows moves, and is not among the
// control plane's latest addresses. Waiting for it would delay every new client after a move.
func (c *Client) outdated(server *url.URL) bool {
	c.announced.mu.Lock()
	defer c.announced.mu.Unlock()
	return c.discovers() && len(c.servers) == 1 && *server == *c.servers[0] && !containsURL(c.standbys(), server)
}

// newest probes the servers, and returns the first one with the highest epoch. It returns nil if none responds with an
// epoch that is at least the highest one seen.
func (c *Client) newest(ctx context.Context, servers []*url.URL) (best *url.URL) {
	c.seenMu.Lock()
	least := max(c.seen.Epoch, 1)
	c.seenMu.Unlock()
	search, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	grace := time.AfterFunc(locateTimeout, cancel)
	defer grace.Stop()
	epochs := make([]uint64, len(servers))
	var awaited, optional sync.WaitGroup
	var answered atomic.Bool
	for i, server := range servers {
		group := &awaited
		if c.outdated(server) {
			group = &optional
		}
		group.Go(func() {
			if _, epoch, err := c.probe(search, server); err == nil && epoch >= least {
				epochs[i] = epoch
				answered.Store(true)
				grace.Reset(locateGrace)
			}
		})
	}
	if awaited.Wait(); answered.Load() {
		cancel()
	}
	optional.Wait()
	for i, epoch := range epochs {
		if epoch >= least {
			best, least = servers[i], epoch+1
		}
	}
	return best
}

// probe asks a server for its health, without a credential. The returned epoch is 0 if the response has none.
func (c *Client) probe(ctx context.Context, server *url.URL) (status int, epoch uint64, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, server.JoinPath("healthz").String(), nil)
	if err != nil {
		return 0, 0, err
	}
	identify(req.Header)
	resp, err := c.http.Do(req)
	if err != nil {
		return 0, 0, err
	}
	defer resp.Body.Close()
	if n, err := strconv.ParseUint(resp.Header.Get(service.HeaderEpoch), 10, 64); err == nil {
		epoch = n
	}
	return resp.StatusCode, epoch, nil
}
