package entropy

import (
	"context"
	"net/url"
	"time"
)

// Usage returns the resource usage over a period. A user sees only the usage of their own tenant.
func (c *Client) Usage(ctx context.Context, q UsageQuery) (UsageReport, error) {
	query := url.Values{}
	for key, value := range map[string]string{"by": q.By, "tenant": q.Tenant} {
		if value != "" {
			query.Set(key, value)
		}
	}
	for key, at := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !at.IsZero() {
			query.Set(key, at.UTC().Format(time.RFC3339))
		}
	}
	return fetch[UsageReport](ctx, c, call{method: "GET", path: "/v1/usage", query: query, wait: MaxWait})
}

// Samples returns the resource use of a job's running attempt over time. It is empty if the job is not running.
func (c *Client) Samples(ctx context.Context, id JobID) (SampleSeries, error) {
	return fetch[SampleSeries](ctx, c, call{method: "GET", path: jobPath(id, "/samples")})
}
