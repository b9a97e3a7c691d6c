package entropy

import (
	"context"
	"net/url"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
)

// CreateToken creates a token and returns its text, which cannot be retrieved again. If the response is lost, an
// unusable token may remain; it appears in Tokens and can be revoked.
func (c *Client) CreateToken(ctx context.Context, spec auth.TokenSpec) (auth.CreatedToken, error) {
	return fetch[auth.CreatedToken](ctx, c, call{Method: "POST", Path: "/v1/tokens", Body: spec, Mutates: true})
}

// Tokens returns every token, revoked ones too, oldest first.
func (c *Client) Tokens(ctx context.Context) ([]auth.TokenInfo, error) {
	list, err := fetch[auth.TokenList](ctx, c, call{Method: "GET", Path: "/v1/tokens"})
	return list.Tokens, err
}

// RotateToken replaces a token's secret and returns the new text, which cannot be retrieved again. The old secret stays
// valid for the overlap period. It returns CodeConflict if a previous overlap is still running or the token is no
// longer valid. If the response is lost, create another token before the old secret expires.
func (c *Client) RotateToken(ctx context.Context, id string, r auth.TokenRotation) (auth.CreatedToken, error) {
	return fetch[auth.CreatedToken](ctx, c, call{Method: "POST", Path: "/v1/tokens/" + url.PathEscape(id) + "/rotate", Body: r, Mutates: true})
}

// ChangeToken changes the level or tenant of a person's token, with effect from their next call.
func (c *Client) ChangeToken(ctx context.Context, id string, change auth.TokenChange) (auth.TokenInfo, error) {
	return fetch[auth.TokenInfo](ctx, c, call{Method: "POST", Path: "/v1/tokens/" + url.PathEscape(id) + "/change", Body: change, Mutates: true, Repeatable: true})
}

// RevokeWorker revokes a worker's key. New calls are rejected, open calls end within a second, and its leases run
// until they expire. The name remains reserved. RevokeWorker is idempotent.
func (c *Client) RevokeWorker(ctx context.Context, id WorkerID) (auth.RevokedWorker, error) {
	return fetch[auth.RevokedWorker](ctx, c, call{Method: "POST", Path: "/v1/workers/" + url.PathEscape(string(id)) + "/revoke", Mutates: true, Repeatable: true})
}

// RemoveWorker is like RevokeWorker, but also frees the name for the next worker that joins with it.
func (c *Client) RemoveWorker(ctx context.Context, id WorkerID) (auth.RevokedWorker, error) {
	var r auth.RevokedWorker
	// The call is not repeatable, because a delayed retry could remove a new worker with the same name.
	err := c.call(ctx, call{Method: "POST", Path: "/v1/workers/" + url.PathEscape(string(id)) + "/remove", Out: &r, Mutates: true})
	return r, err
}

// RevokeToken revokes a token. New calls are rejected, and open streams end within a second. Workers that joined with
// it keep their own keys. RevokeToken is idempotent.
func (c *Client) RevokeToken(ctx context.Context, id string) (auth.TokenInfo, error) {
	return fetch[auth.TokenInfo](ctx, c, call{Method: "POST", Path: "/v1/tokens/" + url.PathEscape(id) + "/revoke", Mutates: true, Repeatable: true})
}

// Session returns the client's identity and permissions.
func (c *Client) Session(ctx context.Context) (core.SessionInfo, error) {
	return fetch[core.SessionInfo](ctx, c, call{Method: "GET", Path: "/v1/session"})
}

// Login returns a single-use code that signs a browser in to the console as the caller.
func (c *Client) Login(ctx context.Context) (core.LoginCode, error) {
	return fetch[core.LoginCode](ctx, c, call{Method: "POST", Path: "/v1/logins"})
}

// Authority returns the cluster's CA and the status of its rotation.
func (c *Client) Authority(ctx context.Context) (auth.AuthorityState, error) {
	return fetch[auth.AuthorityState](ctx, c, call{Method: "GET", Path: "/v1/authority"})
}

// RotateAuthority starts or finishes a rotation of the cluster's CA. Repeating a phase has no effect.
func (c *Client) RotateAuthority(ctx context.Context, phase auth.AuthorityPhase) (auth.AuthorityState, error) {
	return fetch[auth.AuthorityState](ctx, c, call{Method: "POST", Path: "/v1/authority/rotate",
		Body: auth.AuthorityRotationRequest{Phase: phase}, Mutates: true, Repeatable: true})
}

// Certify requests a client certificate for the holder of the client's token, for a control plane that requires one.
// Present it through [ClientConfig.Certificate].
func (c *Client) Certify(ctx context.Context, r auth.CertificateRequest) (auth.Certificate, error) {
	return fetch[auth.Certificate](ctx, c, call{Method: "POST", Path: "/v1/certificates", Body: r, Mutates: true, Repeatable: true})
}

// RotateKey starts a rotation of the cluster's shared keys, unless one is in progress, and returns its status. The
// rotation then completes automatically; see KeyRotation.
func (c *Client) RotateKey(ctx context.Context) (auth.KeyRotation, error) {
	return fetch[auth.KeyRotation](ctx, c, call{Method: "POST", Path: "/v1/members/rotate-key", Mutates: true, Repeatable: true})
}

// KeyRotation returns the rotation status of the cluster's shared keys.
func (c *Client) KeyRotation(ctx context.Context) (auth.KeyRotation, error) {
	return fetch[auth.KeyRotation](ctx, c, call{Method: "GET", Path: "/v1/members/rotate-key"})
}

// StartPairing asks to join the cluster without a token. The call needs no credential.
func (c *Client) StartPairing(ctx context.Context, r auth.PairRequest) (auth.PairOffer, error) {
	return fetch[auth.PairOffer](ctx, c, call{Method: "POST", Path: "/v1/pairing", Body: r, Mutates: true})
}

// RevealPairing is the second step of joining without a token. It sends the nonce to which the worker committed in
// [Client.StartPairing]. It is idempotent.
func (c *Client) RevealPairing(ctx context.Context, id, nonce string) error {
	return c.call(ctx, call{Method: "POST", Path: "/v1/pairing/" + url.PathEscape(id) + "/reveal",
		Body: auth.PairReveal{Nonce: nonce}, Mutates: true, Repeatable: true})
}

// PairingState reports whether a pairing was confirmed. It returns CodeNotFound if the pairing has expired or the
// control plane has restarted.
func (c *Client) PairingState(ctx context.Context, id string) (auth.PairState, error) {
	return fetch[auth.PairState](ctx, c, call{Method: "GET", Path: "/v1/pairing/" + url.PathEscape(id)})
}

// Pairings lists the workers that are waiting to join without a token.
func (c *Client) Pairings(ctx context.Context) ([]auth.Pairing, error) {
	list, err := fetch[auth.PairingList](ctx, c, call{Method: "GET", Path: "/v1/pairings"})
	return list.Pairings, err
}

// ConfirmPairing admits the worker that displays code. It returns CodeNotFound if no waiting worker has that code.
func (c *Client) ConfirmPairing(ctx context.Context, code string) (auth.Pairing, error) {
	return fetch[auth.Pairing](ctx, c, call{Method: "POST", Path: "/v1/pairings/confirm", Body: auth.PairConfirm{Code: code}, Mutates: true, Repeatable: true})
}

// Secrets lists the secrets of the caller's tenant, or of all tenants for an admin. It does not return their values.
func (c *Client) Secrets(ctx context.Context) ([]auth.SecretInfo, error) {
	list, err := fetch[auth.SecretList](ctx, c, call{Method: "GET", Path: "/v1/secrets"})
	return list.Secrets, err
}

// SetSecret stores a secret on the control plane. Jobs that refer to it get the new value when they next start.
func (c *Client) SetSecret(ctx context.Context, name string, v auth.SecretValue) (auth.SecretInfo, error) {
	return fetch[auth.SecretInfo](ctx, c, call{Method: "PUT", Path: "/v1/secrets/" + url.PathEscape(name), Body: v, Mutates: true, Repeatable: true})
}

// RemoveSecret deletes a secret, or returns CodeNotFound. The tenant is interpreted as in [auth.SecretValue].
func (c *Client) RemoveSecret(ctx context.Context, name, tenant string) (auth.SecretInfo, error) {
	var info auth.SecretInfo
	query := url.Values{}
	if tenant != "" {
		query.Set("tenant", tenant)
	}
	err := c.call(ctx, call{Method: "DELETE", Path: "/v1/secrets/" + url.PathEscape(name), Query: query, Out: &info, Mutates: true, Repeatable: true})
	return info, err
}
