package entropy

import (
	"context"
	"io"
	"net/url"
	"time"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// Status implements [Service].
func (c *Client) Status(ctx context.Context) (Status, error) {
	return fetch[Status](ctx, c, call{Method: "GET", Path: "/v1/status"})
}

// Attention implements [service.AttentionService].
func (c *Client) Attention(ctx context.Context) (service.Attention, error) {
	return fetch[service.Attention](ctx, c, call{Method: "GET", Path: "/v1/attention"})
}

// Dismiss hides one of the problems that [Client.Attention] lists, from all users, until the problem happens again.
func (c *Client) Dismiss(ctx context.Context, d service.Dismissal) error {
	return c.call(ctx, call{Method: "POST", Path: "/v1/attention/dismiss", Body: d, Mutates: true, Repeatable: true})
}

// Workers implements [Service].
func (c *Client) Workers(ctx context.Context) ([]WorkerInfo, error) {
	reply, err := fetch[service.WorkerList](ctx, c, call{Method: "GET", Path: "/v1/workers"})
	return reply.Workers, err
}

// SetWorker implements [Service].
func (c *Client) SetWorker(ctx context.Context, id WorkerID, mode WorkerMode, op Operation) (WorkerInfo, error) {
	var info WorkerInfo
	path := "/v1/workers/" + url.PathEscape(string(id)) + "/" + url.PathEscape(string(mode))
	err := c.call(ctx, call{Method: "POST", Path: path, Body: service.WorkerRequest(op), Out: &info, Mutates: true, Repeatable: op.ID != ""})
	return info, err
}

// Members returns the nodes that the control plane knows through the gossip protocol. Control planes come first, and
// each group is sorted by name. The list is empty if the control plane does not use gossip.
func (c *Client) Members(ctx context.Context) (auth.MemberList, error) {
	return fetch[auth.MemberList](ctx, c, call{Method: "GET", Path: "/v1/members"})
}

// History returns the timeline of all workers for the given recent period, at most [jobs.MaxHistory].
func (c *Client) History(ctx context.Context, since time.Duration) (jobs.History, error) {
	return fetch[jobs.History](ctx, c, call{Method: "GET", Path: "/v1/history", Query: url.Values{"since": {since.String()}}})
}

// Waiting returns the reasons why jobs are waiting, most common first.
func (c *Client) Waiting(ctx context.Context) ([]jobs.Waiting, error) {
	list, err := fetch[jobs.WaitingList](ctx, c, call{Method: "GET", Path: "/v1/waiting"})
	return list.Waiting, err
}

// PolicyChange is the body of a request to replace the policy.
type PolicyChange struct {
	Policy    Policy    `json:"policy"`
	Operation Operation `json:"operation,omitzero"`
}

// Policy implements [Service].
func (c *Client) Policy(ctx context.Context) (Policy, error) {
	return fetch[Policy](ctx, c, call{Method: "GET", Path: "/v1/policy"})
}

// SetPolicy implements [Service].
func (c *Client) SetPolicy(ctx context.Context, p Policy, op Operation) (Policy, error) {
	return fetch[Policy](ctx, c, call{Method: "PUT", Path: "/v1/policy", Body: PolicyChange{p, op}, Mutates: true, Repeatable: op.ID != ""})
}

// Tenants lists the tenants that have a limit or any current usage. A caller with the user level sees only their own.
func (c *Client) Tenants(ctx context.Context) ([]service.TenantInfo, error) {
	list, err := fetch[service.TenantList](ctx, c, call{Method: "GET", Path: "/v1/tenants"})
	return list.Tenants, err
}

// Usage returns the resource usage over a period. A user sees only the usage of their own tenant.
func (c *Client) Usage(ctx context.Context, q service.UsageQuery) (service.UsageReport, error) {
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
	return fetch[service.UsageReport](ctx, c, call{Method: "GET", Path: "/v1/usage", Query: query, Wait: service.MaxWait})
}

// Prune deletes the data that exceeds the retention policy. A dry run reports what would be deleted. A real run
// continues in the background; Pruned reports its status.
func (c *Client) Prune(ctx context.Context, r service.PruneRequest) (service.PruneReport, error) {
	return fetch[service.PruneReport](ctx, c, call{Method: "POST", Path: "/v1/prune", Body: r, Mutates: true, Repeatable: true})
}

// Pruned returns the report of the last pruning run.
func (c *Client) Pruned(ctx context.Context) (service.PruneReport, error) {
	return fetch[service.PruneReport](ctx, c, call{Method: "GET", Path: "/v1/prune"})
}

// Standby opens a replication stream: first the parts of the data directory that the standby is missing, then each
// change. The reader argument lists the data that the standby already has. The caller must close the stream; see
// fabric.RunStandby, which consumes it.
func (c *Client) Standby(ctx context.Context, have io.Reader) (io.ReadCloser, error) {
	return c.transport.Stream(ctx, call{Method: "POST", Path: "/v1/standby"}, have)
}

// Fence is a message that tells a control plane to stop because a copy of it has taken over. The message need not be
// kept secret, because Proof is valid only together with Epoch.
type Fence struct {
	Epoch uint64 `json:"epoch"` // epoch of the control plane that has taken over
	Proof string `json:"proof"` // can be created only with the data directory's keys
}

// Fence tells the control plane to stop because another one has taken over. The request has no effect if f.Epoch is
// part of the receiver's own history, or is superseded by it. The call needs no credential. A control plane that stops
// responds with [CodeUnavailable].
func (c *Client) Fence(ctx context.Context, f Fence) error {
	return c.call(ctx, call{Method: "POST", Path: "/v1/fence", Body: f, Mutates: true, Repeatable: true})
}

// JoinAsStandby asks the control plane to take a new data directory as its synchronous standby.
func (c *Client) JoinAsStandby(ctx context.Context, r core.StandbyJoin) (core.StandbyInvitation, error) {
	return fetch[core.StandbyInvitation](ctx, c, call{Method: "POST", Path: "/v1/standby/join", Body: r, Mutates: true, Repeatable: true})
}

// ReportStandby tells the control plane that its asynchronous standby is up to date.
func (c *Client) ReportStandby(ctx context.Context, r core.StandbyReport) error {
	return c.call(ctx, call{Method: "POST", Path: "/v1/standby/report", Body: r, Mutates: true, Repeatable: true})
}
