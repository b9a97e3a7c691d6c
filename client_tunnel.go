package entropy

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/url"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// OpenTunnel implements [jobs.TunnelService].
func (c *Client) OpenTunnel(ctx context.Context, r jobs.TunnelRequest) (io.ReadWriteCloser, error) {
	if r.Exec != nil {
		body, err := json.Marshal(r.Exec)
		if err != nil {
			return nil, err
		}
		return c.transport.Upgrade(ctx, service.UpgradeTunnel, call{Method: "POST", Path: jobPath(r.JobID, "/exec"), Body: r.Exec}, bytes.NewReader(body))
	}
	q := url.Values{}
	setInt(q, "port", int64(r.Port))
	setInt(q, "after", int64(r.After))
	setWait(q, min(r.Wait, service.MaxWait))
	return c.transport.Upgrade(ctx, service.UpgradeTunnel, call{Method: "GET", Path: jobPath(r.JobID, "/tunnel"), Query: q}, nil)
}
