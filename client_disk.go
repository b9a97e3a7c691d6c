package entropy

import (
	"context"
	"net/url"
)

var _ DiskService = (*Client)(nil)

func tenantQuery(tenant string) url.Values {
	if tenant == "" {
		return nil
	}
	return url.Values{"tenant": {tenant}}
}

// DiskUsage implements [DiskService].
func (c *Client) DiskUsage(ctx context.Context, tenant string) (usage DiskUsage, err error) {
	err = c.call(ctx, call{method: "GET", path: "/v1/disk", query: tenantQuery(tenant), out: &usage, wait: MaxWait})
	return usage, err
}

// DeleteFiles implements [DiskService].
func (c *Client) DeleteFiles(ctx context.Context, id JobID) (deleted DeletedFiles, err error) {
	err = c.call(ctx, call{method: "DELETE", path: jobPath(id, "/files"), out: &deleted, wait: MaxWait, mutates: true, repeatable: true})
	return deleted, err
}

// DeleteUploads implements [DiskService].
func (c *Client) DeleteUploads(ctx context.Context, tenant string) (deleted DeletedFiles, err error) {
	err = c.call(ctx, call{method: "DELETE", path: "/v1/disk/uploads", query: tenantQuery(tenant), out: &deleted, wait: MaxWait, mutates: true, repeatable: true})
	return deleted, err
}
