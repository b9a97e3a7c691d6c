package turns

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/turnbox"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/actorid"
)

// An action that a turn requests is a child of its actor. It has the child's ID, and the actor's job as its cause.

// ActionChanged notes a committed change of any action. It does not block.
func (m Manager) ActionChanged(a *actions.Action) {
	if v, ok := visitFor(a); ok && a.State.Terminal() {
		m.courier.Tell(v)
	}
}

// visitFor returns the visit of the actor that has requested an action, if one has.
func visitFor(a *actions.Action) (visit, bool) {
	kind, id := entropy.SplitEntity(a.CausationID)
	return visit{actor: entropy.JobID(id), child: entropy.JobID(a.ID)}, kind == entropy.KindJob && actorid.Reserved(entropy.JobID(id))
}

// action returns the actor's action with an ID, or nil.
func (r *round) action(ctx context.Context, id entropy.JobID) (*actions.Action, error) {
	a, err := r.cfg.Actions.Action(ctx, entropy.ActionID(id))
	switch {
	case err == nil && a.CausationID == r.principal():
		return &a.Action, nil
	case entropy.ErrorCode(err) == entropy.CodeNotFound:
		return nil, nil
	}
	return nil, err
}

// requestAction is like startChild, for an action.
func (r *round) requestAction(ctx context.Context, d *turnbox.Delivery, committed time.Time) (*jobs.ChildEnd, error) {
	a, err := r.action(ctx, d.Start)
	switch {
	case err != nil || r.from.EndsDescendants():
		return nil, err
	case a != nil && slices.Contains(r.from.ActorRecord().TurnRecord().Children, string(d.Start)):
		return endOfAction(a), nil
	case a != nil: // the actor has finished
		return nil, nil
	}
	if err = r.submitAction(ctx, d, committed); !refused(err) {
		return nil, err
	}
	return &jobs.ChildEnd{ID: d.Start, State: entropy.Failed, Message: entropy.AsError(err).Message}, nil
}

func (r *round) submitAction(ctx context.Context, d *turnbox.Delivery, committed time.Time) error {
	owner, err := r.cfg.Requester(r.from, r.cfg.Kinds.Of(r.from), committed)
	if err != nil {
		return err
	}
	envelope, err := json.Marshal(entropy.Event{ID: string(d.Start), TS: r.cfg.Now().UTC(), Type: actions.ActionRequestedType, EntityID: d.Action.EntityID,
		CausationID: r.principal(), Tags: map[string]string{"tenant": r.from.TenantName()}, Attrs: d.Action.Attrs})
	if err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "cannot encode the action: %v", err)
	}
	result, err := r.cfg.Actions.RequestAction(core.WithPrincipal(ctx, owner), entropy.ActionRequest{Envelope: envelope})
	if err == nil && result.Action.CausationID != r.principal() {
		return entropy.Errorf(entropy.CodeConflict, "another action has this ID")
	}
	return err
}

// cancelAction cancels an action if it is the actor's, and unfinished.
func (r *round) cancelAction(ctx context.Context, id entropy.JobID) error {
	a, err := r.action(ctx, id)
	if a == nil || a.State.Terminal() {
		return err
	}
	ctx = core.WithPrincipal(ctx, core.Principal{Role: core.RoleJob, Name: string(r.from.ID)})
	_, err = r.cfg.Actions.SetAction(ctx, a.ID, actions.ActionCancel, entropy.Operation{Reason: "its actor canceled it, or was canceled"})
	if entropy.ErrorCode(err) == entropy.CodeConflict { // it has just ended
		return nil
	}
	return err
}

// endOfAction returns the end of an action, or nil if it is unfinished. The final states have the names of a job's.
func endOfAction(a *actions.Action) *jobs.ChildEnd {
	if !a.State.Terminal() {
		return nil
	}
	end := &jobs.ChildEnd{ID: entropy.JobID(a.ID), State: entropy.State(a.State)}
	if a.State == entropy.ActionSucceeded {
		end.Result = a.Result
		return end
	}
	code := cmp.Or(string(a.Reason), string(a.State))
	if n := len(a.Attempts); n > 0 && a.State == actions.ActionFailed {
		code = cmp.Or(a.Attempts[n-1].Kind, code)
	}
	end.Message = cmp.Or(a.Message, code)
	end.Error, _ = json.Marshal(struct { // cannot fail: the result is JSON
		Code    string          `json:"code"`
		Message string          `json:"message"`
		Details json.RawMessage `json:"details,omitempty"`
	}{code, end.Message, a.Result})
	return end
}
