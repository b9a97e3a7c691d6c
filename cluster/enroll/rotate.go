package enroll

import (
	"cmp"
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// Rotate implements [api.Tokens]. A token has at most two valid secrets, so a second rotation is rejected until the old
// secret from the first rotation has expired.
func (ts *Tokens) Rotate(ctx context.Context, id string, r auth.TokenRotation) (auth.CreatedToken, error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t, now := ts.tokens[id], ts.conf.Now().UTC().Truncate(time.Millisecond)
	if err := rotatable(t, id, now); err != nil {
		return auth.CreatedToken{}, err
	}
	secret, err := identity.NewSecret(t.Role, t.ID)
	if err != nil {
		return auth.CreatedToken{}, err
	}
	sealed, err := ts.seal(t.ID, t.Role, secret)
	if err != nil {
		return auth.CreatedToken{}, err
	}
	until := now.Add(cmp.Or(r.Overlap.D(), auth.DefaultOverlap))
	change, err := t.Rotate(identity.Hash(secret), sealed, until, core.PrincipalFrom(ctx).String(), now)
	if err != nil {
		return auth.CreatedToken{}, err
	}
	if err := ts.record(ctx, change); err != nil {
		return auth.CreatedToken{}, err
	}
	ts.rewrite(t, ts.ticket(secret))
	return auth.CreatedToken{TokenInfo: ts.tokens[id].Info(now), Token: ts.text(t, secret)}, nil
}

// rotatable returns an error if a token cannot be rotated now.
func rotatable(t *auth.Token, id string, now time.Time) error {
	if t == nil {
		return entropy.Errorf(entropy.CodeNotFound, "token %s not found", id).WithHint("list tokens with: entropy token ls")
	}
	if state := t.State(now); state != auth.TokenActive {
		return entropy.Errorf(entropy.CodeConflict, "token %s is %s and cannot be rotated", id, state).
			WithHint("create another: %s", identity.Replacement(t))
	}
	if t.Role == core.RoleStandby { // the new secret would go to an admin who may not create such a token
		return entropy.Errorf(entropy.CodeConflict, "a standby token cannot be rotated").WithHint("create another: %s", identity.Replacement(t))
	}
	if t.Former != nil && now.Before(t.Former.Until) {
		err := entropy.Errorf(entropy.CodeConflict, "token %s was already rotated; its old secret is valid until %s", id, t.Former.Until.UTC().Format(time.RFC3339))
		if t.Name != "" { // two valid tokens cannot share a name
			return err.WithHint("wait until then; if the new secret is lost, replace the token: entropy token revoke %s; %s", id, identity.Replacement(t))
		}
		return err.WithHint("wait until then; if the new secret is lost, use the old one to create another token (%s) and revoke this one", identity.Replacement(t))
	}
	return nil
}
