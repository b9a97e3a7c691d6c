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

// Join asks the control plane to let this worker in, with the join token and the
// worker's key of the [ClientConfig], and returns what the worker keeps for good.
// It may be repeated: the same key gets the same answer, also when the token is no
// longer valid. CodeConflict means that the name belongs to another key.
func (c *Client) Join(ctx context.Context, r JoinRequest) (Joined, error) {
	var reply Joined
	err := c.introduce(ctx, call{method: "POST", path: "/v1/worker/join", body: r, out: &reply, mutates: true, repeatable: true})
	return reply, err
}

// introduce makes a call that presents the join token and the worker's key, and,
// when the token is no longer valid, the key alone: a worker that the fabric knows
// needs no token.
func (c *Client) introduce(ctx context.Context, req call) error {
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

// CreateToken makes a token. The answer holds its text, which cannot be had
// again. A call whose answer was lost may have made one: it shows in Tokens, is of
// no use to anybody, and may be revoked.
func (c *Client) CreateToken(ctx context.Context, spec TokenSpec) (CreatedToken, error) {
	return fetch[CreatedToken](ctx, c, call{method: "POST", path: "/v1/tokens", body: spec, mutates: true})
}

// Tokens returns every token, revoked ones too, oldest first.
func (c *Client) Tokens(ctx context.Context) ([]TokenInfo, error) {
	list, err := fetch[TokenList](ctx, c, call{method: "GET", path: "/v1/tokens"})
	return list.Tokens, err
}

// RotateToken gives a token a new secret. The answer holds its text, which cannot
// be had again; the old secret stays good for the rotation's overlap. CodeConflict
// means that an earlier rotation's overlap is not over, or that the token is no
// longer good. If the answer was lost, make another token while the old secret is
// good.
func (c *Client) RotateToken(ctx context.Context, id string, r TokenRotation) (CreatedToken, error) {
	return fetch[CreatedToken](ctx, c, call{method: "POST", path: "/v1/tokens/" + url.PathEscape(id) + "/rotate", body: r, mutates: true})
}

// ChangeToken gives a person, by their token's id, another level or tenant. It holds
// from their next call on.
func (c *Client) ChangeToken(ctx context.Context, id string, change TokenChange) (TokenInfo, error) {
	return fetch[TokenInfo](ctx, c, call{method: "POST", path: "/v1/tokens/" + url.PathEscape(id) + "/change", body: change, mutates: true, repeatable: true})
}

// RevokeWorker ends a worker's own key: its next call is refused, calls that it
// holds open end within a second, and its leases run to their end. The name stays
// taken. Doing it again changes nothing.
func (c *Client) RevokeWorker(ctx context.Context, id WorkerID) (RevokedWorker, error) {
	return fetch[RevokedWorker](ctx, c, call{method: "POST", path: "/v1/workers/" + url.PathEscape(string(id)) + "/revoke", mutates: true, repeatable: true})
}

// RemoveWorker is RevokeWorker that also frees the name: the next worker that joins with
// it takes it over.
func (c *Client) RemoveWorker(ctx context.Context, id WorkerID) (RevokedWorker, error) {
	var r RevokedWorker
	// Not repeatable: a late repeat would remove the successor.
	err := c.call(ctx, call{method: "POST", path: "/v1/workers/" + url.PathEscape(string(id)) + "/remove", out: &r, mutates: true})
	return r, err
}

// RevokeToken ends a token: the next call with it is refused, and streams that it
// holds open end within a second. Workers that joined with it keep their own
// keys. Revoking it again changes nothing.
func (c *Client) RevokeToken(ctx context.Context, id string) (TokenInfo, error) {
	return fetch[TokenInfo](ctx, c, call{method: "POST", path: "/v1/tokens/" + url.PathEscape(id) + "/revoke", mutates: true, repeatable: true})
}

// History returns what every worker ran since so long ago, at most [MaxHistory].
func (c *Client) History(ctx context.Context, since time.Duration) (History, error) {
	return fetch[History](ctx, c, call{method: "GET", path: "/v1/history", query: url.Values{"since": {since.String()}}})
}

// Waiting returns why jobs do not run yet, the reason of most first.
func (c *Client) Waiting(ctx context.Context) ([]Waiting, error) {
	list, err := fetch[WaitingList](ctx, c, call{method: "GET", path: "/v1/waiting"})
	return list.Waiting, err
}

// Session returns as whom the client asks, and what that may do.
func (c *Client) Session(ctx context.Context) (SessionInfo, error) {
	return fetch[SessionInfo](ctx, c, call{method: "GET", path: "/v1/session"})
}

// Login returns a code that signs a browser in to the console, once, as who asks.
func (c *Client) Login(ctx context.Context) (LoginCode, error) {
	return fetch[LoginCode](ctx, c, call{method: "POST", path: "/v1/logins"})
}

// Proxy passes the requests of a browser on this machine on to the control plane that
// the client trusts, and adds no credential of the client's: for a browser that does
// not know the control plane's authority. It follows a failover.
func (c *Client) Proxy() http.Handler {
	proxy := c.reverseProxy()
	var checked atomic.Int64 // the second in which the client last looked for its server
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A browser's requests have no timeout, so none would fail at a server that hangs.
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
			r.Out.Header.Del("Origin") // the browser compared it with this proxy's address, and says so in Sec-Fetch-Site
		},
		ModifyResponse: func(r *http.Response) error {
			c.learn(r.Request, r)
			for i, cookie := range r.Header["Set-Cookie"] { // between the browser and the proxy there is no TLS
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

// Authority returns by which authority the control plane proves itself, and how far a
// rotation of it is.
func (c *Client) Authority(ctx context.Context) (AuthorityState, error) {
	return fetch[AuthorityState](ctx, c, call{method: "GET", path: "/v1/authority"})
}

// RotateAuthority makes a phase of a rotation of the cluster's authority. A phase that
// was made already changes nothing.
func (c *Client) RotateAuthority(ctx context.Context, phase AuthorityPhase) (AuthorityState, error) {
	return fetch[AuthorityState](ctx, c, call{method: "POST", path: "/v1/authority/rotate",
		body: AuthorityRotationRequest{Phase: phase}, mutates: true, repeatable: true})
}

// Certify has a certificate issued that names the holder of the client's token, where the
// control plane wants one. [ClientConfig.Certificate] shows it.
func (c *Client) Certify(ctx context.Context, r CertificateRequest) (Certificate, error) {
	return fetch[Certificate](ctx, c, call{method: "POST", path: "/v1/certificates", body: r, mutates: true, repeatable: true})
}

// Members returns the nodes that the control plane knows by gossip: control planes
// first, then by name. The list is empty when it takes no part in gossip.
func (c *Client) Members(ctx context.Context) (MemberList, error) {
	return fetch[MemberList](ctx, c, call{method: "GET", path: "/v1/members"})
}

// RotateKey begins to replace the keys that the cluster's members share, and
// returns how far that is; while a rotation is under way it begins no other. The
// rest goes on by itself, see KeyRotation.
func (c *Client) RotateKey(ctx context.Context) (KeyRotation, error) {
	return fetch[KeyRotation](ctx, c, call{method: "POST", path: "/v1/members/rotate-key", mutates: true, repeatable: true})
}

// KeyRotation returns how far a rotation of the members' keys is.
func (c *Client) KeyRotation(ctx context.Context) (KeyRotation, error) {
	return fetch[KeyRotation](ctx, c, call{method: "GET", path: "/v1/members/rotate-key"})
}

// StartPairing asks to be let in without a token. No credential is sent.
func (c *Client) StartPairing(ctx context.Context, r PairRequest) (PairOffer, error) {
	return fetch[PairOffer](ctx, c, call{method: "POST", path: "/v1/pairing", body: r, mutates: true})
}

// RevealPairing shows what the commitment of a pairing was of. It may be repeated.
func (c *Client) RevealPairing(ctx context.Context, id, nonce string) error {
	return c.call(ctx, call{method: "POST", path: "/v1/pairing/" + url.PathEscape(id) + "/reveal",
		body: PairReveal{Nonce: nonce}, mutates: true, repeatable: true})
}

// PairingState returns whether a pairing was confirmed; CodeNotFound when it has
// expired, or the control plane was started anew.
func (c *Client) PairingState(ctx context.Context, id string) (PairState, error) {
	return fetch[PairState](ctx, c, call{method: "GET", path: "/v1/pairing/" + url.PathEscape(id)})
}

// Pairings returns the workers that wait to be let in without a token.
func (c *Client) Pairings(ctx context.Context) ([]Pairing, error) {
	list, err := fetch[PairingList](ctx, c, call{method: "GET", path: "/v1/pairings"})
	return list.Pairings, err
}

// ConfirmPairing lets in the worker whose screen shows the code. CodeNotFound means
// that no worker waits with it.
func (c *Client) ConfirmPairing(ctx context.Context, code string) (Pairing, error) {
	return fetch[Pairing](ctx, c, call{method: "POST", path: "/v1/pairings/confirm", body: PairConfirm{Code: code}, mutates: true, repeatable: true})
}

// Secrets returns the secrets that the control plane keeps for the caller's tenant, or, for
// an admin, for all: names, and no value.
func (c *Client) Secrets(ctx context.Context) ([]SecretInfo, error) {
	list, err := fetch[SecretList](ctx, c, call{method: "GET", path: "/v1/secrets"})
	return list.Secrets, err
}

// SetSecret has the control plane keep a secret, for the next start of each job that refers
// to it.
func (c *Client) SetSecret(ctx context.Context, name string, v SecretValue) (SecretInfo, error) {
	return fetch[SecretInfo](ctx, c, call{method: "PUT", path: "/v1/secrets/" + url.PathEscape(name), body: v, mutates: true, repeatable: true})
}

// RemoveSecret has the control plane forget a secret. Tenant is as in [SecretValue].
// CodeNotFound.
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

// Prune applies the retention: what is older or more than the policy says goes. A dry run
// says what would go; else it goes on in the background, and Pruned says how far it is.
func (c *Client) Prune(ctx context.Context, r PruneRequest) (PruneReport, error) {
	return fetch[PruneReport](ctx, c, call{method: "POST", path: "/v1/prune", body: r, mutates: true, repeatable: true})
}

// Pruned returns what the retention removed last.
func (c *Client) Pruned(ctx context.Context) (PruneReport, error) {
	return fetch[PruneReport](ctx, c, call{method: "GET", path: "/v1/prune"})
}

// Standby returns a stream of what a standby lacks of the control plane's data directory,
// and then of each change. Have lists what it has. The caller closes the stream; see
// fabric.RunStandby, which reads it.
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
