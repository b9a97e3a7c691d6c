package enroll

import (
	"cmp"
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
)

// A user is represented by a named token. A token that reuses the name of an expired one belongs to the same user.
// One that reuses the name of a revoked token belongs to a new user.

// applyUserSpec copies a user's settings from spec to t. It fails with CodeConflict if an active user has that name. The
// caller holds the lock.
func (ts *Tokens) applyUserSpec(t *auth.Token, spec auth.TokenSpec, now time.Time) error {
	switch other := ts.person(spec.Name); {
	case other == nil:
	case other.State(now) == auth.TokenActive:
		return entropy.Errorf(entropy.CodeConflict, "user %s already exists", spec.Name).
			WithHint("to give this user a new secret, run: entropy token rotate %s", other.ID)
	default:
		if !t.CreatedAt.After(other.CreatedAt) { // the new token must sort last, even if the clock was set back
			t.CreatedAt = other.CreatedAt.Add(time.Millisecond)
		}
		if t.Since = other.Since; other.Revoked {
			t.Since = now
		}
	}
	t.Name, t.Level, t.Tenant = spec.Name, spec.Level, cmp.Or(spec.Tenant, spec.Name)
	return nil
}

// person returns the newest token with a user's name, or nil if there has never been one. The caller holds the lock.
func (ts *Tokens) person(name string) (newest *auth.Token) {
	for _, t := range ts.tokens {
		if t.Role == core.RolePerson && t.Name == name && (newest == nil || t.CreatedAt.After(newest.CreatedAt)) {
			newest = t
		}
	}
	return newest
}

// Change implements [api.Tokens]. The change applies from the user's next request. If it reduces access, the user's
// open streams are closed.
func (ts *Tokens) Change(ctx context.Context, id string, c auth.TokenChange) (auth.TokenInfo, error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t, now := ts.tokens[id], ts.conf.Now()
	switch {
	case t == nil:
		return auth.TokenInfo{}, entropy.Errorf(entropy.CodeNotFound, "token %s not found", id).WithHint("list tokens with: entropy token ls")
	case t.Role != core.RolePerson || t.State(now) != auth.TokenActive:
		return auth.TokenInfo{}, entropy.Errorf(entropy.CodeConflict,
			"token %s is %s and has role %s: only an active token of role person can change its level or tenant", id, t.State(now), t.Role).
			WithHint("list users with: entropy user ls")
	case cmp.Or(c.Level, t.Level) == t.Level && cmp.Or(c.Tenant, t.Tenant) == t.Tenant:
		return t.Info(now), nil
	}
	change, err := t.Become(c, core.PrincipalFrom(ctx).String(), now)
	if err == nil {
		err = ts.record(ctx, change)
	}
	if err != nil {
		return auth.TokenInfo{}, err
	}
	return ts.tokens[id].Info(now), nil
}

// MayAsk reports whether the named user may request a command. The "guarded" argument means that the command can affect
// other tenants. Admins and operators may request any command. The user role may request only unguarded ones, like a
// producer token that lists no commands.
func (ts *Tokens) MayAsk(name, command string, guarded bool) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t := ts.person(name)
	if t != nil && (t.Level == core.RoleAdmin || t.Level == core.RoleOperator) {
		return true
	}
	return t != nil && t.Level == core.RoleUser && !guarded
}
