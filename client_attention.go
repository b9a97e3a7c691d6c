package entropy

import "context"

// Attention implements [AttentionService]. Control planes of earlier releases answer CodeNotFound.
func (c *Client) Attention(ctx context.Context) (Attention, error) {
	return fetch[Attention](ctx, c, call{method: "GET", path: "/v1/attention"})
}

// Dismiss hides a concern from everybody until it happens again.
func (c *Client) Dismiss(ctx context.Context, d Dismissal) error {
	return c.call(ctx, call{method: "POST", path: "/v1/attention/dismiss", body: d, mutates: true, repeatable: true})
}
