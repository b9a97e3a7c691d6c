package entropy

import "context"

var _ BatchService = (*Client)(nil)

// ProbeDirectory implements [BatchService].
func (c *Client) ProbeDirectory(ctx context.Context, p DirectoryProbe) (report DirectoryReport, err error) {
	err = c.call(ctx, call{method: "POST", path: "/v1/directories/probe", body: p, out: &report, repeatable: true})
	return report, err
}
