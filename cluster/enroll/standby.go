package enroll

import (
	"context"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/api"
)

// standbyTTL is the default lifetime of a standby token.
const standbyTTL = time.Hour

// AdmitStandby calls admit if the caller's standby token is still unused, and then records its use by host. The token
// stays unused if admit fails.
func (ts *Tokens) AdmitStandby(ctx context.Context, host string, admit func() error) error {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	id, now := tokenOf(core.PrincipalFrom(ctx)), ts.conf.Now()
	t := ts.tokens[id]
	if t == nil || t.Role != core.RoleStandby || t.State(now) != auth.TokenActive {
		return ts.refuse(ctx, api.Joining{Token: id, Hostname: host},
			entropy.Errorf(entropy.CodeForbidden, "this standby token has been used, perhaps by an interrupted attempt, so it does not admit %s", host).
				WithHint("get another on the control plane's host: entropy token create --role standby"))
	}
	used, err := t.Change(auth.TokenUsed, auth.TokenUse{Reason: "a standby joined from " + host}, now)
	if err != nil {
		return err
	}
	if err := admit(); err != nil {
		return err
	}
	return ts.record(ctx, used)
}
