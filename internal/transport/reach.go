package transport

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// reachInterval is how long a worker that has reached the standby waits before it checks again. After a failed check,
	// it tries again with each heartbeat.
	reachInterval = 15 * time.Second
	// reachWait is how long a heartbeat waits for the check of the standby. If the check takes longer, a later heartbeat
	// reports its result.
	reachWait = 100 * time.Millisecond
)

// reachCheck is a worker's latest attempt to connect to the standby.
type reachCheck struct {
	mu      sync.Mutex
	running bool
	planes  string // the control planes' addresses (see service.HeaderPlanes) at the time of the check
	reached bool
	at      time.Time
}

// ReachReport returns the value of service.HeaderReach, after a new check if one is due.
func (c *Client) ReachReport(ctx context.Context) string {
	c.announced.mu.Lock()
	planes := c.announced.header
	c.announced.mu.Unlock()
	r := &c.reach
	if r.begin(planes) {
		wait, done := context.WithTimeout(ctx, reachWait)
		go func() {
			defer done()
			reached := c.reachesStandby(context.WithoutCancel(ctx))
			r.mu.Lock()
			defer r.mu.Unlock()
			r.running, r.planes, r.reached, r.at = false, planes, reached, time.Now()
		}()
		<-wait.Done()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return strconv.FormatBool(r.reached) + " " + r.planes
}

// begin reports whether the caller should run a check now.
func (r *reachCheck) begin(planes string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if planes == "" || r.running || r.reached && r.planes == planes && time.Since(r.at) < reachInterval {
		return false
	}
	r.running = true
	return true
}

// reachesStandby reports whether the client can reach a standby at any known address other than the one in use. Behind
// NAT, a configured address may work where the announced one does not.
func (c *Client) reachesStandby(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	var all sync.WaitGroup
	var configured, announced, untrusted atomic.Bool
	for _, server := range c.candidates(c.base())[1:] {
		all.Go(func() {
			switch standby, err := c.isStandby(ctx, server); {
			case standby && containsURL(c.servers, server):
				configured.Store(true)
				cancel()
			case standby:
				announced.Store(true)
			case c.pin == nil && isCertificateError(err): // the client trusts only a proxy's CA, so it would reject the standby's certificate too
				untrusted.Store(true)
			}
		})
	}
	all.Wait()
	return configured.Load() || announced.Load() && !untrusted.Load()
}

// isStandby reports whether a server behaves like a standby, which accepts a connection and closes it without a
// response. Behind a reverse proxy, that appears as status 502 or 503.
func (c *Client) isStandby(ctx context.Context, server *url.URL) (bool, error) {
	var connected atomic.Bool
	trace := &httptrace.ClientTrace{TLSHandshakeStart: func() { connected.Store(true) }, GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}
	status, epoch, err := c.probe(httptrace.WithClientTrace(ctx, trace), server)
	if err != nil {
		return connected.Load() && ctx.Err() == nil && !isWrongServer(err) && !isCertificateError(err), err
	}
	return epoch == 0 && (status == http.StatusBadGateway || status == http.StatusServiceUnavailable), nil
}
