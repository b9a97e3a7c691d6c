package entropy

import "context"

var _ BatchService = (*Client)(nil)

// ProbeDirectory implements [BatchService].
func (c *Client) ProbeDirectory(ctx context.Context, p DirectoryProbe) (DirectoryReport, error) {
	return fetch[DirectoryReport](ctx, c, call{method: "POST", path: "/v1/directories/probe", body: p, repeatable: true})
}
