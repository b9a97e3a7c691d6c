package enroll

import (
	"cmp"
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
)

// A person is a token with a name. A token that follows an expired one is the same person's.
// One that follows a revoked token belongs to a new person.

// introduce takes over what a spec says of a person; the caller holds the lock.
// CodeConflict when there is somebody of that name.
func (ts *Tokens) introduce(t *entropy.Token, spec entropy.TokenSpec, now time.Time) error {
	switch other := ts.person(spec.Name); {
	case other == nil:
	case other.State(now) == entropy.TokenActive:
		return entropy.Errorf(entropy.CodeConflict, "user %s already exists", spec.Name).
			WithHint("to give this user a new secret, run: entropy token rotate %s", other.ID)
	default:
		if !t.CreatedAt.After(other.CreatedAt) { // the newest token counts, even if the clock was set back
			t.CreatedAt = other.CreatedAt.Add(time.Millisecond)
		}
		if t.Since = other.Since; other.Revoked {
			t.Since = now
		}
	}
	t.Name, t.Level, t.Tenant = spec.Name, spec.Level, cmp.Or(spec.Tenant, spec.Name)
	return nil
}

// person returns the newest token of somebody; nil when nobody ever had the name. The
// caller holds the lock.
func (ts *Tokens) person(name string) (newest *entropy.Token) {
	for _, t := range ts.tokens {
		if t.Role == entropy.RolePerson && t.Name == name && (newest == nil || t.CreatedAt.After(newest.CreatedAt)) {
			newest = t
		}
	}
	return newest
}

// Change implements [api.Tokens]. Who changes is looked at on each call, so that it holds
// from the next one on; streams that are open end when it takes something away.
func (ts *Tokens) Change(ctx context.Context, id string, c entropy.TokenChange) (entropy.TokenInfo, error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t, now := ts.tokens[id], ts.conf.Now()
	switch {
	case t == nil:
		return entropy.TokenInfo{}, entropy.Errorf(entropy.CodeNotFound, "token %s not found", id).WithHint("list tokens with: entropy token ls")
	case t.Role != entropy.RolePerson || t.State(now) != entropy.TokenActive:
		return entropy.TokenInfo{}, entropy.Errorf(entropy.CodeConflict,
			"token %s is %s and has role %s: only an active token of role person can change its level or tenant", id, t.State(now), t.Role).
			WithHint("list users with: entropy user ls")
	case cmp.Or(c.Level, t.Level) == t.Level && cmp.Or(c.Tenant, t.Tenant) == t.Tenant:
		return t.Info(now), nil
	}
	change, err := t.Become(c, entropy.PrincipalFrom(ctx).String(), now)
	if err == nil {
		err = ts.record(ctx, change)
	}
	if err != nil {
		return entropy.TokenInfo{}, err
	}
	return ts.tokens[id].Info(now), nil
}

// MayAsk reports whether a person may ask for a command. A user may ask for what a
// producer may whose token names no command: it reaches nothing of other tenants.
func (ts *Tokens) MayAsk(name, command string, guarded bool) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t := ts.person(name)
	if t != nil && (t.Level == entropy.RoleAdmin || t.Level == entropy.RoleOperator) {
		return true
	}
	return t != nil && t.Level == entropy.RoleUser && !guarded
}
