package entropy

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// Actor returns the ID of the job whose token the client uses, or "" if the token is not a job token.
func (c *Client) Actor() JobID { return c.transport.Actor() }

// Send implements [jobs.ActorService]. It generates an idempotency key if the message has none, so that a repeated request
// does not store the message twice.
func (c *Client) Send(ctx context.Context, to JobID, m jobs.Outgoing) (jobs.Sent, error) {
	if m.Key == "" {
		m.Key = NewID()
	}
	return fetch[jobs.Sent](ctx, c, call{Method: "POST", Path: jobPath(to, "/messages"), Body: m, Mutates: true, Repeatable: true})
}

// Receive implements [jobs.ActorService].
func (c *Client) Receive(ctx context.Context, m jobs.MailQuery) (jobs.MailPage, error) {
	q := url.Values{}
	if m.After != nil {
		q.Set("after", strconv.FormatUint(*m.After, 10))
	}
	if m.Ends != nil {
		q.Set("ends", strconv.FormatUint(*m.Ends, 10))
	}
	if m.Confirm {
		q.Set("confirm", "true")
	}
	if m.WhileChildren {
		q.Set("while_children", "true")
	}
	setInt(q, "limit", int64(m.Limit))
	m.Wait = min(m.Wait, service.MaxWait)
	setWait(q, m.Wait)
	header := http.Header{}
	if m.Timeout != nil {
		timeout := max(*m.Timeout, 0).String()
		if m.Final {
			timeout += ";final"
		}
		header.Set("Entropy-Receive-Timeout", timeout)
	}
	return fetch[jobs.MailPage](ctx, c, call{Method: "GET", Path: jobPath(m.JobID, "/messages"), Query: q, Header: header, Wait: m.Wait})
}

func replyPath(id JobID, number uint64) string {
	return jobPath(id, "/messages/"+strconv.FormatUint(number, 10)+"/reply")
}

// Reply implements [jobs.ActorService].
func (c *Client) Reply(ctx context.Context, id JobID, number uint64, r jobs.MailReply) error {
	return c.call(ctx, call{Method: "POST", Path: replyPath(id, number), Body: r, Mutates: true, Repeatable: true})
}

// AwaitReply implements [jobs.ActorService].
func (c *Client) AwaitReply(ctx context.Context, id JobID, number uint64, wait time.Duration) (jobs.MailReply, error) {
	q := url.Values{}
	wait = min(wait, service.MaxWait)
	setWait(q, wait)
	return fetch[jobs.MailReply](ctx, c, call{Method: "GET", Path: replyPath(id, number), Query: q, Wait: wait})
}

// DoneWithMail implements [jobs.ActorService].
func (c *Client) DoneWithMail(ctx context.Context, id JobID, d jobs.MailDone) error {
	return c.call(ctx, call{Method: "POST", Path: jobPath(id, "/messages/done"), Body: d, Mutates: true, Repeatable: true})
}

// Signal implements [jobs.ActorService].
func (c *Client) Signal(ctx context.Context, id JobID, r jobs.SignalRequest) error {
	return c.call(ctx, call{Method: "POST", Path: jobPath(id, "/signal"), Body: r, Mutates: true})
}

// SaveState implements [jobs.ActorService].
func (c *Client) SaveState(ctx context.Context, id JobID, s jobs.ActorState) error {
	return c.call(ctx, call{Method: "POST", Path: jobPath(id, "/state"), Body: s, Mutates: true, Repeatable: true})
}

// LoadState implements [jobs.ActorService].
func (c *Client) LoadState(ctx context.Context, id JobID) (jobs.ActorState, error) {
	return fetch[jobs.ActorState](ctx, c, call{Method: "GET", Path: jobPath(id, "/state")})
}

// Ends implements [jobs.ActorService].
func (c *Client) Ends(ctx context.Context, id JobID, q jobs.EndQuery) (jobs.EndPage, error) {
	return fetch[jobs.EndPage](ctx, c, call{Method: "POST", Path: jobPath(id, "/ends"), Body: q, Wait: min(q.Wait.D(), service.MaxWait), Repeatable: true})
}

// InspectActor implements [jobs.ActorService].
func (c *Client) InspectActor(ctx context.Context, id JobID) (jobs.ActorView, error) {
	return fetch[jobs.ActorView](ctx, c, call{Method: "GET", Path: jobPath(id, "/actor")})
}

// SkipMessage implements [jobs.ActorService].
func (c *Client) SkipMessage(ctx context.Context, id JobID, number uint64) error {
	return c.call(ctx, call{Method: "POST", Path: jobPath(id, "/messages/"+strconv.FormatUint(number, 10)+"/skip"), Mutates: true, Repeatable: true})
}

// DefineKind implements [jobs.ActorService].
func (c *Client) DefineKind(ctx context.Context, kind string, spec JobSpec) error {
	if err := core.ValidateID("kind", kind); err != nil {
		return err
	}
	return c.call(ctx, call{Method: "PUT", Path: "/v1/kinds/" + kind, Body: &spec, Mutates: true, Repeatable: true})
}

// SendNamed implements [jobs.ActorService]. It generates an idempotency key if the message has none, so that a repeated
// request does not store the message twice.
func (c *Client) SendNamed(ctx context.Context, m jobs.NamedMessage) (jobs.NamedReceipt, error) {
	if m.Key == "" {
		m.Key = NewID()
	}
	return fetch[jobs.NamedReceipt](ctx, c, call{Method: "POST", Path: "/v1/actors/messages", Body: &m, Wait: min(m.Wait.D(), service.MaxWait),
		Mutates: true, Repeatable: true})
}

// NamedActor implements [jobs.ActorService].
func (c *Client) NamedActor(ctx context.Context, tenant string, name jobs.ActorName) (*Job, error) {
	q := url.Values{"kind": {name.Kind}, "name": {name.Name}}
	if tenant != "" {
		q.Set("tenant", tenant)
	}
	return fetch[*Job](ctx, c, call{Method: "GET", Path: "/v1/actors", Query: q})
}

// ExchangeLoans implements [jobs.ActorService].
func (c *Client) ExchangeLoans(ctx context.Context, runner JobID, r jobs.LoanRequest) (jobs.LoanReply, error) {
	return fetch[jobs.LoanReply](ctx, c, call{Method: "POST", Path: jobPath(runner, "/loans"), Body: &r, Wait: service.MaxWait, Mutates: true, Repeatable: true})
}

// CommitTurns implements [jobs.ActorService].
func (c *Client) CommitTurns(ctx context.Context, id JobID, commit jobs.TurnCommit) (jobs.TurnBatch, error) {
	return fetch[jobs.TurnBatch](ctx, c, call{Method: "POST", Path: jobPath(id, "/turns"), Body: &commit, Wait: service.MaxWait, Mutates: true, Repeatable: true})
}

// Kinds lists a tenant's kinds of actors, sorted by tenant and name. An empty tenant means all that the caller may see.
func (c *Client) Kinds(ctx context.Context, tenant string) ([]jobs.ActorKind, error) {
	list, err := fetch[struct {
		Kinds []jobs.ActorKind `json:"kinds"`
	}](ctx, c, call{Method: "GET", Path: "/v1/kinds", Query: url.Values{"tenant": {tenant}}})
	return list.Kinds, err
}

// DeleteKind deletes a kind of actor. An empty tenant means the caller's. The error is CodeConflict if the kind has
// unfinished actors. Deleting it again changes nothing.
func (c *Client) DeleteKind(ctx context.Context, tenant, kind string) error {
	if err := core.ValidateID("kind", kind); err != nil {
		return err
	}
	return c.call(ctx, call{Method: "DELETE", Path: "/v1/kinds/" + kind, Query: url.Values{"tenant": {tenant}}, Mutates: true, Repeatable: true})
}
