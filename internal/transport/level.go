package transport

import (
	"net/http"
	"strconv"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

const upgradeHint = "the control plane runs an older release than this client, which may be the cause; upgrade the control plane"

// levelOf returns the level that a response states, or 0 if it states none.
func levelOf(h http.Header) uint16 {
	level, _ := strconv.ParseUint(h.Get(service.HeaderAPILevel), 10, 16)
	return uint16(level)
}

// withUpgradeHint adds a hint to a refusal if the control plane has a lower level, and may not know a field, a parameter or
// the route of the request.
func (c *Client) withUpgradeHint(req *http.Request, resp *http.Response, refusal *core.Error) *core.Error {
	mayBeUnknown := func() bool {
		return refusal.Code == core.CodeInvalid || refusal.Code == core.CodeNotFound && c.lacksRoute(req)
	}
	switch {
	case levelOf(resp.Header) >= core.Level || !mayBeUnknown():
		return refusal
	case refusal.Hint == "":
		return refusal.WithHint("%s", upgradeHint)
	}
	return refusal.WithHint("%s; %s", refusal.Hint, upgradeHint)
}

// lacksRoute tells an unknown route from a missing job or other object, which has the same code. No route accepts OPTIONS,
// so a control plane answers it with 405 for a known path, and with 404 for any other.
func (c *Client) lacksRoute(req *http.Request) bool {
	probe, err := http.NewRequestWithContext(req.Context(), http.MethodOptions, req.URL.String(), nil)
	if err != nil {
		return false
	}
	identify(probe.Header)
	resp, err := c.http.Do(probe)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusNotFound
}

// identify adds the client's name and level to a request.
func identify(h http.Header) {
	h["User-Agent"] = []string{"entropy"}
	h[service.HeaderAPILevel] = []string{strconv.Itoa(core.Level)}
}
