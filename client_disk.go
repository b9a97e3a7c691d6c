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
func (c *Client) DiskUsage(ctx context.Context, tenant string) (DiskUsage, error) {
	return fetch[DiskUsage](ctx, c, call{method: "GET", path: "/v1/disk", query: tenantQuery(tenant), wait: MaxWait})
}

// DeleteFiles implements [DiskService].
func (c *Client) DeleteFiles(ctx context.Context, id JobID) (DeletedFiles, error) {
	return fetch[DeletedFiles](ctx, c, call{method: "DELETE", path: jobPath(id, "/files"), wait: MaxWait, mutates: true, repeatable: true})
}

// DeleteUploads implements [DiskService].
func (c *Client) DeleteUploads(ctx context.Context, tenant string) (DeletedFiles, error) {
	return fetch[DeletedFiles](ctx, c, call{method: "DELETE", path: "/v1/disk/uploads", query: tenantQuery(tenant), wait: MaxWait, mutates: true, repeatable: true})
}
