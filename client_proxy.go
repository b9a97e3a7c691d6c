package entropy

import (
	"context"
	"errors"
	"net/http"
	"net/url"
)

// ErrProxyLimit is wrapped by the [CodeTooLarge] error of a request that a proxy rejected
// because of its size. The control plane has not seen the request.
var ErrProxyLimit = errors.New("a proxy limits the size of requests")

// proxyLimit explains a 413 answer that does not come from the control plane.
func (c *Client) proxyLimit(resp *http.Response) error {
	return &callError{cause: ErrProxyLimit, e: Errorf(CodeTooLarge, "a proxy in front of %s rejected the request as too large (HTTP %d)", c.base(), resp.StatusCode).
		WithHint("remove the proxy's limit on request bodies; for nginx, set client_max_body_size 0")}
}

// proxyRefusal explains why a forward proxy does not connect to the control plane.
func proxyRefusal(_ context.Context, proxy *url.URL, req *http.Request, resp *http.Response) error {
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	hint := "check that the proxy allows CONNECT to that port and that the control plane is running, or list the host in NO_PROXY"
	if resp.StatusCode == http.StatusProxyAuthRequired {
		hint = "put the proxy's credentials in HTTPS_PROXY, as in http://USER:PASSWORD@HOST:PORT"
	}
	return Errorf(CodeUnavailable, "the proxy %s answered %s when asked to connect to %s", proxy.Host, resp.Status, req.Host).WithHint("%s", hint)
}
