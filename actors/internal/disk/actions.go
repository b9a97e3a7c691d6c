package disk

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// A user's action request counts like a job's spec. An action has no files to delete, so it
// leaves the total when it ends.

func requestCharge(id entropy.ActionID, envelope []byte) *specCharge {
	return &specCharge{id: entropy.JobID(entropy.Entity(entropy.KindAction, string(id))), record: max(0, int64(len(envelope))-freeRecord)}
}

// ChargeAction charges a user's request. Call done when it is recorded or refused, whatever the error.
func (s Manager) ChargeAction(ctx context.Context, id entropy.ActionID, envelope []byte) (done func(), err error) {
	return s.hold(ctx, entropy.PrincipalFrom(ctx).Within(), requestCharge(id, envelope), "the action", false)
}

func (m *measurement) actions(ctx context.Context, tenant string) error {
	for a, err := range pages.Actions(ctx, m.s.cfg.Actions, entropy.ActionFilter{Tenant: tenant}) {
		if err != nil {
			return err
		}
		switch _, person := rights.User(a.Principal); {
		case !person:
		case a.State.Terminal():
			m.Unpruned += requestCharge(a.ID, a.Request).record
		default:
			m.addSpec(requestCharge(a.ID, a.Request))
		}
	}
	return nil
}
