package transport

import (
	"net/http"
	"strconv"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

// sendEpoch sets a request's service.HeaderEpoch to the latest journal position that the client has seen.
func (c *Client) sendEpoch(req *http.Request) {
	c.seenMu.Lock()
	pos := c.seen
	c.seenMu.Unlock()
	switch {
	case pos.Seq > 0:
		req.Header[service.HeaderEpoch] = []string{pos.String()}
	case pos.Epoch > 0:
		req.Header[service.HeaderEpoch] = []string{strconv.FormatUint(pos.Epoch, 10)}
	}
}

// checkEpoch rejects a response from a superseded epoch, and records a newer epoch or position.
func (c *Client) checkEpoch(resp *http.Response) error {
	epoch, err := strconv.ParseUint(resp.Header.Get(service.HeaderEpoch), 10, 64)
	if err != nil || resp.StatusCode == http.StatusUnauthorized {
		return nil // not a control plane, or not authenticated; checkAnswer reports the error
	}
	theirs := core.Position{Epoch: epoch}
	if pos, err := core.ParsePosition(resp.Header.Get(service.HeaderPosition)); err == nil && pos.Epoch == epoch {
		theirs = pos
	}
	c.seenMu.Lock()
	seen := c.seen
	if theirs.Epoch > seen.Epoch || theirs.Epoch == seen.Epoch && theirs.Seq > seen.Seq {
		c.seen = theirs
	}
	c.seenMu.Unlock()
	switch {
	case theirs.Epoch < seen.Epoch:
		return core.Errorf(core.CodeUnavailable, "the control plane at %s is at epoch %d, but this client has seen epoch %d: another control plane has taken over",
			c.base(), theirs.Epoch, seen.Epoch).
			WithHint("use --server to connect to the newer control plane, and stop the older one")
	case theirs.Epoch > seen.Epoch && c.conf.OnEpoch != nil:
		c.conf.OnEpoch(theirs.Epoch)
	}
	return nil
}

// Saw sets the latest known journal position, which the client sends with each call.
func (c *Client) Saw(pos core.Position) {
	c.seenMu.Lock()
	defer c.seenMu.Unlock()
	c.seen = pos
}
