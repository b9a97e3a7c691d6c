package entropy

import "context"

// Attention implements [AttentionService]. Control planes of earlier releases answer CodeNotFound.
func (c *Client) Attention(ctx context.Context) (Attention, error) {
	var a Attention
	err := c.call(ctx, call{method: "GET", path: "/v1/attention", out: &a})
	return a, err
}

// Dismiss hides a concern from everybody until it happens again.
func (c *Client) Dismiss(ctx context.Context, d Dismissal) error {
	return c.call(ctx, call{method: "POST", path: "/v1/attention/dismiss", body: d, mutates: true, repeatable: true})
}
