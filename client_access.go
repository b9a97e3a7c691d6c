package entropy

import (
	"context"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

// Join enrolls this worker with the join token and worker key from [ClientConfig]. The worker should persist the
// result. Join is idempotent for the same key, even after the token has become invalid. It returns CodeConflict if the
// name belongs to another key.
func (c *Client) Join(ctx context.Context, r JoinRequest) (Joined, error) {
	var reply Joined
	err := c.callWithJoinToken(ctx, call{method: "POST", path: "/v1/worker/join", body: r, out: &reply, mutates: true, repeatable: true})
	return reply, err
}

// callWithJoinToken makes a call with both the join token and the worker key. If the token is rejected, it retries with the
// key alone, because an enrolled worker needs no token.
func (c *Client) callWithJoinToken(ctx context.Context, req call) error {
	if c.conf.Token == "" || c.conf.WorkerKey == "" {
		return c.call(ctx, req)
	}
	req.credential = c.conf.Token
	req.header = http.Header{HeaderWorkerKey: {c.conf.WorkerKey}}
	err := c.call(ctx, req)
	if ErrorCode(err) == CodeUnauthorized {
		req.credential, req.header = c.conf.WorkerKey, nil
		if again := c.call(ctx, req); ErrorCode(again) != CodeUnauthorized {
			return again
		}
	}
	return err
}

// CreateToken creates a token and returns its text, which cannot be retrieved again. If the response is lost, an
// unusable token may remain; it appears in Tokens and can be revoked.
func (c *Client) CreateToken(ctx context.Context, spec TokenSpec) (CreatedToken, error) {
	return fetch[CreatedToken](ctx, c, call{method: "POST", path: "/v1/tokens", body: spec, mutates: true})
}

// Tokens returns every token, revoked ones too, oldest first.
func (c *Client) Tokens(ctx context.Context) ([]TokenInfo, error) {
	list, err := fetch[TokenList](ctx, c, call{method: "GET", path: "/v1/tokens"})
	return list.Tokens, err
}

// RotateToken replaces a token's secret and returns the new text, which cannot be retrieved again. The old secret stays
// valid for the overlap period. It returns CodeConflict if a previous overlap is still running or the token is no
// longer valid. If the response is lost, create another token before the old secret expires.
func (c *Client) RotateToken(ctx context.Context, id string, r TokenRotation) (CreatedToken, error) {
	return fetch[CreatedToken](ctx, c, call{method: "POST", path: "/v1/tokens/" + url.PathEscape(id) + "/rotate", body: r, mutates: true})
}

// ChangeToken changes the level or tenant of a person's token, with effect from their next call.
func (c *Client) ChangeToken(ctx context.Context, id string, change TokenChange) (TokenInfo, error) {
	return fetch[TokenInfo](ctx, c, call{method: "POST", path: "/v1/tokens/" + url.PathEscape(id) + "/change", body: change, mutates: true, repeatable: true})
}

// RevokeWorker revokes a worker's key. New calls are rejected, open calls end within a second, and its leases run
// until they expire. The name remains reserved. RevokeWorker is idempotent.
func (c *Client) RevokeWorker(ctx context.Context, id WorkerID) (RevokedWorker, error) {
	return fetch[RevokedWorker](ctx, c, call{method: "POST", path: "/v1/workers/" + url.PathEscape(string(id)) + "/revoke", mutates: true, repeatable: true})
}

// RemoveWorker is like RevokeWorker, but also frees the name for the next worker that joins with it.
func (c *Client) RemoveWorker(ctx context.Context, id WorkerID) (RevokedWorker, error) {
	var r RevokedWorker
	// The call is not repeatable, because a delayed retry could remove a new worker with the same name.
	err := c.call(ctx, call{method: "POST", path: "/v1/workers/" + url.PathEscape(string(id)) + "/remove", out: &r, mutates: true})
	return r, err
}

// RevokeToken revokes a token. New calls are rejected, and open streams end within a second. Workers that joined with
// it keep their own keys. RevokeToken is idempotent.
func (c *Client) RevokeToken(ctx context.Context, id string) (TokenInfo, error) {
	return fetch[TokenInfo](ctx, c, call{method: "POST", path: "/v1/tokens/" + url.PathEscape(id) + "/revoke", mutates: true, repeatable: true})
}

// History returns the timeline of all workers for the given recent period, at most [MaxHistory].
func (c *Client) History(ctx context.Context, since time.Duration) (History, error) {
	return fetch[History](ctx, c, call{method: "GET", path: "/v1/history", query: url.Values{"since": {since.String()}}})
}

// Waiting returns the reasons why jobs are waiting, most common first.
func (c *Client) Waiting(ctx context.Context) ([]Waiting, error) {
	list, err := fetch[WaitingList](ctx, c, call{method: "GET", path: "/v1/waiting"})
	return list.Waiting, err
}

// Session returns the client's identity and permissions.
func (c *Client) Session(ctx context.Context) (SessionInfo, error) {
	return fetch[SessionInfo](ctx, c, call{method: "GET", path: "/v1/session"})
}

// Login returns a single-use code that signs a browser in to the console as the caller.
func (c *Client) Login(ctx context.Context) (LoginCode, error) {
	return fetch[LoginCode](ctx, c, call{method: "POST", path: "/v1/logins"})
}

// Proxy returns a reverse proxy to the control plane, for a local browser that does not trust the cluster's CA. The
// proxy verifies the server as the client does and follows a failover. It does not add the client's credential.
func (c *Client) Proxy() http.Handler {
	proxy := c.reverseProxy()
	var checked atomic.Int64 // Unix time, in seconds, at which the client last rechecked its server
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Choose the server again at most once a second. Browser requests have no timeout, so a hung server would never cause
		// the error that normally makes the client look for another.
		if now := time.Now().Unix(); checked.Swap(now) != now {
			c.located.Store(false)
		}
		ctx, stop := c.untilMoved(r.Context())
		defer stop()
		proxy.ServeHTTP(w, r.WithContext(ctx))
	})
}

func (c *Client) reverseProxy() *httputil.ReverseProxy {
	return &httputil.ReverseProxy{
		Transport: c.http.Transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(c.base())
			r.Out.Header.Del("Origin") // Origin names this proxy; Sec-Fetch-Site carries the browser's same-origin check
		},
		ModifyResponse: func(r *http.Response) error {
			c.learn(r.Request, r)
			for i, cookie := range r.Header["Set-Cookie"] { // the browser talks to the proxy without TLS
				r.Header["Set-Cookie"][i] = strings.ReplaceAll(cookie, "; Secure", "")
			}
			return nil
		},
		FlushInterval: -1,
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) {
			w.WriteHeader(http.StatusBadGateway)
		},
	}
}

// Authority returns the cluster's CA and the status of its rotation.
func (c *Client) Authority(ctx context.Context) (AuthorityState, error) {
	return fetch[AuthorityState](ctx, c, call{method: "GET", path: "/v1/authority"})
}

// RotateAuthority starts or finishes a rotation of the cluster's CA. Repeating a phase has no effect.
func (c *Client) RotateAuthority(ctx context.Context, phase AuthorityPhase) (AuthorityState, error) {
	return fetch[AuthorityState](ctx, c, call{method: "POST", path: "/v1/authority/rotate",
		body: AuthorityRotationRequest{Phase: phase}, mutates: true, repeatable: true})
}

// Certify requests a client certificate for the holder of the client's token, for a control plane that requires one.
// Present it through [ClientConfig.Certificate].
func (c *Client) Certify(ctx context.Context, r CertificateRequest) (Certificate, error) {
	return fetch[Certificate](ctx, c, call{method: "POST", path: "/v1/certificates", body: r, mutates: true, repeatable: true})
}

// Members returns the nodes that the control plane knows through the gossip protocol. Control planes come first, and
// each group is sorted by name. The list is empty if the control plane does not use gossip.
func (c *Client) Members(ctx context.Context) (MemberList, error) {
	return fetch[MemberList](ctx, c, call{method: "GET", path: "/v1/members"})
}

// RotateKey starts a rotation of the cluster's shared keys, unless one is in progress, and returns its status. The
// rotation then completes automatically; see KeyRotation.
func (c *Client) RotateKey(ctx context.Context) (KeyRotation, error) {
	return fetch[KeyRotation](ctx, c, call{method: "POST", path: "/v1/members/rotate-key", mutates: true, repeatable: true})
}

// KeyRotation returns the rotation status of the cluster's shared keys.
func (c *Client) KeyRotation(ctx context.Context) (KeyRotation, error) {
	return fetch[KeyRotation](ctx, c, call{method: "GET", path: "/v1/members/rotate-key"})
}

// StartPairing asks to join the cluster without a token. The call needs no credential.
func (c *Client) StartPairing(ctx context.Context, r PairRequest) (PairOffer, error) {
	return fetch[PairOffer](ctx, c, call{method: "POST", path: "/v1/pairing", body: r, mutates: true})
}

// RevealPairing is the second step of joining without a token. It sends the nonce to which the worker committed in
// [Client.StartPairing]. It is idempotent.
func (c *Client) RevealPairing(ctx context.Context, id, nonce string) error {
	return c.call(ctx, call{method: "POST", path: "/v1/pairing/" + url.PathEscape(id) + "/reveal",
		body: PairReveal{Nonce: nonce}, mutates: true, repeatable: true})
}

// PairingState reports whether a pairing was confirmed. It returns CodeNotFound if the pairing has expired or the
// control plane has restarted.
func (c *Client) PairingState(ctx context.Context, id string) (PairState, error) {
	return fetch[PairState](ctx, c, call{method: "GET", path: "/v1/pairing/" + url.PathEscape(id)})
}

// Pairings lists the workers that are waiting to join without a token.
func (c *Client) Pairings(ctx context.Context) ([]Pairing, error) {
	list, err := fetch[PairingList](ctx, c, call{method: "GET", path: "/v1/pairings"})
	return list.Pairings, err
}

// ConfirmPairing admits the worker that displays code. It returns CodeNotFound if no waiting worker has that code.
func (c *Client) ConfirmPairing(ctx context.Context, code string) (Pairing, error) {
	return fetch[Pairing](ctx, c, call{method: "POST", path: "/v1/pairings/confirm", body: PairConfirm{Code: code}, mutates: true, repeatable: true})
}

// Secrets lists the secrets of the caller's tenant, or of all tenants for an admin. It does not return their values.
func (c *Client) Secrets(ctx context.Context) ([]SecretInfo, error) {
	list, err := fetch[SecretList](ctx, c, call{method: "GET", path: "/v1/secrets"})
	return list.Secrets, err
}

// SetSecret stores a secret on the control plane. Jobs that refer to it get the new value when they next start.
func (c *Client) SetSecret(ctx context.Context, name string, v SecretValue) (SecretInfo, error) {
	return fetch[SecretInfo](ctx, c, call{method: "PUT", path: "/v1/secrets/" + url.PathEscape(name), body: v, mutates: true, repeatable: true})
}

// RemoveSecret deletes a secret, or returns CodeNotFound. The tenant is interpreted as in [SecretValue].
func (c *Client) RemoveSecret(ctx context.Context, name, tenant string) (SecretInfo, error) {
	var info SecretInfo
	query := url.Values{}
	if tenant != "" {
		query.Set("tenant", tenant)
	}
	err := c.call(ctx, call{method: "DELETE", path: "/v1/secrets/" + url.PathEscape(name), query: query, out: &info, mutates: true, repeatable: true})
	return info, err
}

// JobSecrets implements [SecretWorkerService].
func (c *Client) JobSecrets(ctx context.Context, assignment Held) (SecretValues, error) {
	var v SecretValues
	err := c.worker(ctx, "secrets", assignment, &v, 0)
	return v, err
}

// Prune deletes the data that exceeds the retention policy. A dry run reports what would be deleted. A real run
// continues in the background; Pruned reports its status.
func (c *Client) Prune(ctx context.Context, r PruneRequest) (PruneReport, error) {
	return fetch[PruneReport](ctx, c, call{method: "POST", path: "/v1/prune", body: r, mutates: true, repeatable: true})
}

// Pruned returns the report of the last pruning run.
func (c *Client) Pruned(ctx context.Context) (PruneReport, error) {
	return fetch[PruneReport](ctx, c, call{method: "GET", path: "/v1/prune"})
}

// Standby opens a replication stream: first the parts of the data directory that the standby is missing, then each
// change. The reader argument lists the data that the standby already has. The caller must close the stream; see
// fabric.RunStandby, which consumes it.
func (c *Client) Standby(ctx context.Context, have io.Reader) (io.ReadCloser, error) {
	req, err := c.newRequest(ctx, call{method: "POST", path: "/v1/standby"}, have)
	if err != nil {
		return nil, err
	}
	resp, _, err := c.do(req)
	if err != nil {
		return nil, c.transportError(req, err, false)
	}
	return resp.Body, nil
}
