package disk

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// A user's action request counts toward the tenant's disk usage like a job's spec. The user cannot delete an action, so
// it stops counting toward the total when it ends. From then on, the request and its results count as
// DiskUsage.Unpruned: data that the journal holds until it is pruned.

func requestCharge(id entropy.ActionID, envelope []byte) *specCharge {
	return &specCharge{id: entropy.JobID(core.Entity(actions.KindAction, string(id))), record: max(0, int64(len(envelope))-freeRecord)}
}

// ChargeAction counts a user's action request against the tenant's disk quota. Call done once the request is recorded
// or refused, even if ChargeAction returns an error.
func (s Manager) ChargeAction(ctx context.Context, id entropy.ActionID, envelope []byte) (done func(), err error) {
	x := requestCharge(id, envelope)
	x.grows = true
	return s.hold(ctx, core.PrincipalFrom(ctx).Within(), x, "the action", false)
}

// endedSize returns the journal space charged for a user's finished action, or 0 for nil and any other action.
func endedSize(a *actions.Action) int64 {
	if a == nil || !a.State.Terminal() {
		return 0
	}
	if _, person := rights.User(a.Principal); !person {
		return 0
	}
	results := len(a.Result)
	for i := range a.Attempts {
		if late := a.Attempts[i].LateResult; late != nil {
			results += len(*late)
		}
	}
	return requestCharge(a.ID, a.Request).record + max(0, int64(results)-freeRecord)
}

// ActionChanged updates the tenant's disk usage when an action has ended or got a late result. The change is already
// committed, so no quota can refuse it. ActionChanged does not block.
func (s Manager) ActionChanged(before, a *actions.Action) {
	if n := endedSize(a) - endedSize(before); n > 0 && !s.limits(a.Tenant).none() {
		s.accounts.account(a.Tenant).ended.Add(n)
	}
}
