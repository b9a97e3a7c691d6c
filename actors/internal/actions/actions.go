package actions

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/action"
	"github.com/entropy-fabric/entropy/actors/internal/bell"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// eachIssuedAction calls f with every unfinished action whose command this control plane sends to executors.
func (s *Service) eachIssuedAction(f func(*actions.Action)) error {
	return s.eachOpenAction(func(a *actions.Action) {
		if s.issues(a.Spec.Command) {
			f(a)
		}
	})
}

func (s *Service) commandPolicy(name string) actions.CommandPolicy {
	return s.cfg.Policy().Command(name)
}

// openStates are the states of unfinished actions.
var openStates = []actions.ActionState{actions.ActionRequested, actions.ActionAwaiting, actions.ActionAccepted, actions.ActionStarted, actions.ActionRetrying}

var endStates = []actions.ActionState{entropy.ActionSucceeded, actions.ActionFailed, actions.ActionCanceled}

// eachOpenAction calls f with every action that has not ended, the oldest first.
func (s *Service) eachOpenAction(f func(*actions.Action)) error {
	var all []*actions.Action
	for a, err := range pages.Actions(context.Background(), s.cfg.Journal.Actions, entropy.ActionFilter{States: openStates}) {
		if err != nil {
			return err
		}
		a := *a // a copy without the large fields, which no caller needs
		to, sends := sendactor.AddressOf(a.Spec.Command, a.Spec.Args)
		if a.Request, a.Spec.Args, a.Spec.OnFailure = nil, nil, nil; sends { // the recipient selects the action's queue
			a.Spec.Args, _ = json.Marshal(to) // cannot fail for strings
		}
		all = append(all, &a)
	}
	for _, a := range slices.Backward(all) {
		f(a)
	}
	return nil
}

// recentActions returns the newest actions of a command that have ended.
func (s *Service) recentActions(command string) ([]*actions.Action, error) {
	page, err := s.cfg.Journal.Actions(context.Background(), entropy.ActionFilter{Command: command, States: endStates, Limit: recentLimit})
	return page.Actions, err
}

// recentLimit is how many finished actions of a command the dispatcher reads to rebuild the command's state.
const recentLimit = 200

// ReissueActions sends the order (the instruction to execute an action) again for every attempt that no executor has
// accepted, under the same attempt ID. Call it when the transport has lost orders.
func (s *Service) ReissueActions() error {
	return s.eachOpenAction(func(a *actions.Action) {
		if l := a.Live(); l != nil && l.Executor == "" {
			s.actors.Tell(string(a.ID), action.Again{})
		}
	})
}

// RequestAction implements entropy.Service.
func (s *Service) RequestAction(ctx context.Context, r entropy.ActionRequest) (entropy.ActionResult, error) {
	q, err := r.Read(s.cfg.Clock.Now())
	if err == nil {
		q, err = s.ownRequest(ctx, q)
	}
	if err != nil {
		return entropy.ActionResult{}, err
	}
	q, scope, err := s.resolveSends(ctx, q)
	if err != nil {
		return entropy.ActionResult{}, err
	}
	result, err := s.requestAction(ctx, withScopedID(ctx, q, scope), scope)
	if err == nil && result.Duplicate && scope != "" {
		result.Action, err = s.withMessageOutcome(ctx, result.Action)
	}
	return result, err
}

// ownRequest sets the tenant of a user's request to the user's own, and rejects a request for another tenant.
func (s *Service) ownRequest(ctx context.Context, q *actions.Asked) (*actions.Asked, error) {
	who, named := core.PrincipalFrom(ctx), q.Event.Tags["tenant"]
	switch within := who.Within(); {
	case within == "" || named == within:
		return q, nil
	case named != "":
		return nil, entropy.Errorf(entropy.CodeForbidden, "permission denied: you belong to tenant %s, not %s", within, named).
			WithHint("omit the tenant")
	}
	// Earlier releases recorded no tenant. A repeat of such a request must still find its action.
	_, old, _ := s.knownAction(ctx, q, "") // ignore a journal error: requestAction makes another lookup and reports its error
	if old == nil {
		old, _ = s.action(ctx, q.ID)
	}
	if old != nil && old.Tenant == "" && old.Principal == who.String() {
		return q, nil
	}
	return q.ForTenant(who.Within())
}

// requestAction records a request. A scope other than "" separates its idempotency key from those of other scopes.
func (s *Service) requestAction(ctx context.Context, q *actions.Asked, scope string) (entropy.ActionResult, error) {
	if err := cmp.Or(s.mayAsk(ctx, &q.Spec), s.cfg.Operations.Writable()); err != nil {
		return entropy.ActionResult{}, err
	}
	for asked, tries := q, 0; ; tries++ {
		q, err := s.forSource(ctx, asked)
		if err != nil {
			return entropy.ActionResult{}, err
		}
		record, old, err := s.knownAction(ctx, q, scope)
		if err != nil {
			return entropy.ActionResult{}, err
		}
		if old != nil {
			return entropy.ActionResult{Action: s.actionInfo(old), Duplicate: true}, nil
		}
		done, err := s.admit(ctx, q)
		if err != nil {
			return entropy.ActionResult{}, err
		}
		v, err := s.actors.Ask(ctx, string(q.ID), &action.Request{Asked: q, Principal: core.PrincipalFrom(ctx).String(), Operation: record}).Await(ctx)
		if done(); err == nil {
			out := v.(*action.Outcome)
			if out.Unchanged && tries == 0 && fromOtherSource(out.Action, q) {
				continue // a concurrent request from another source took the ID
			}
			return entropy.ActionResult{Action: s.actionInfo(out.Action), Duplicate: out.Unchanged}, nil
		}
		// Another call may have used the key or the ID meanwhile: try once more.
		if entropy.ErrorCode(err) != entropy.CodeConflict || tries > 0 {
			return entropy.ActionResult{}, err
		}
	}
}

// mayAsk checks that the caller may request an action and its follow-up actions.
func (s *Service) mayAsk(ctx context.Context, spec *actions.ActionSpec) error {
	if s.cfg.MayAsk == nil {
		return nil
	}
	for _, command := range spec.Asks() {
		if err := s.cfg.MayAsk(core.PrincipalFrom(ctx), command); err != nil {
			return err
		}
	}
	return nil
}

// admit refuses a new action if too many are unfinished, if no executor accepts its arguments, or if
// its tenant has no space for it. Unless it fails, call done once the request is answered.
func (s *Service) admit(ctx context.Context, q *actions.Asked) (done func(), err error) {
	switch {
	case int(s.backlog.actions.Load()) >= s.cfg.MaxActions:
		err = entropy.Errorf(entropy.CodeOverloaded, "too many unfinished actions (%d)", s.cfg.MaxActions).
			WithHint("try again later; list the waiting actions with entropy actions ls --state requested")
	case s.cfg.CheckArgs != nil:
		err = s.cfg.CheckArgs(ctx, &q.Spec, q.Event.EntityID)
	}
	if err == nil {
		if done, err = s.cfg.Charge(ctx, q.ID, q.Envelope); err == nil {
			return done, nil
		}
	}
	if _, missing := s.action(ctx, q.ID); entropy.ErrorCode(missing) != entropy.CodeNotFound {
		return func() {}, missing
	}
	return nil, err
}

// knownAction looks up an idempotency key. It returns the action that has the key, or the record to write with a
// new action.
func (s *Service) knownAction(ctx context.Context, q *actions.Asked, scope string) (*core.OperationRecord, *actions.Action, error) {
	key := q.Key()
	if key == "" {
		return nil, nil, nil
	}
	if scope != "" {
		key = "key-" + scoped(scope, key)
	}
	record := &core.OperationRecord{Principal: actions.KindAction, ID: key, Digest: q.Digest, Entity: actionKey(q.ID)}
	old, err := s.cfg.Operations.Journal.Operation(ctx, record.Principal, record.ID)
	if err != nil || old == nil {
		return record, nil, err
	}
	_, id := entropy.SplitEntity(old.Entity)
	if old.Digest != q.Digest {
		return nil, nil, entropy.Errorf(entropy.CodeConflict, "the idempotency_key was already used by action %s, with different content", id).
			WithHint("use a different idempotency_key for a different request")
	}
	a, err := s.action(ctx, entropy.ActionID(id))
	return nil, a, err
}

// action reads an action from the journal, or returns CodeNotFound.
func (s *Service) action(ctx context.Context, id entropy.ActionID) (*actions.Action, error) {
	if err := core.ValidateID("action id", string(id)); err != nil {
		return nil, err
	}
	d, err := s.cfg.Journal.Document(ctx, actionKey(id))
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return nil, action.NotFound(id)
	}
	if err != nil {
		return nil, err
	}
	return d.(*actions.Action), nil
}

// withWaitNote returns the action with an up-to-date note on which executor it is waiting for. The stored note may be
// stale, because the policy may have moved the command to another executor since the attempt was issued.
func (s *Service) withWaitNote(a *actions.Action) *actions.Action {
	if l := a.Live(); l == nil || l.Executor != "" || s.cfg.Waits == nil {
		return a
	}
	c := *a
	c.Attempts = slices.Clone(a.Attempts)
	c.Live().Note = s.cfg.Waits(a)
	return &c
}

func (s *Service) actionInfo(a *actions.Action) entropy.ActionInfo {
	info := entropy.ActionInfo{Action: *s.withWaitNote(a)}
	if n := len(a.Attempts); n > 0 {
		info.Progress = s.progress.of(a.ID, a.Attempts[n-1].ID)
	}
	return info
}

// Action implements entropy.Service.
func (s *Service) Action(ctx context.Context, id entropy.ActionID) (entropy.ActionInfo, error) {
	a, err := s.action(ctx, id)
	if err != nil {
		return entropy.ActionInfo{}, err
	}
	return s.actionInfo(a), nil
}

// Actions implements entropy.Service.
func (s *Service) Actions(ctx context.Context, f entropy.ActionFilter) (entropy.ActionPage, error) {
	page, err := s.cfg.Journal.Actions(ctx, f)
	for i, a := range page.Actions {
		page.Actions[i] = s.withWaitNote(a).Summary()
	}
	return page, err
}

// WaitAction implements entropy.Service.
func (s *Service) WaitAction(ctx context.Context, id entropy.ActionID, limit time.Duration) (entropy.ActionInfo, error) {
	limited, cancel := context.WithTimeout(ctx, max(limit, 0))
	defer cancel()
	var a *actions.Action
	err := s.cfg.Bell.Poll(limited, func() (_ bool, err error) {
		a, err = s.action(context.WithoutCancel(ctx), id)
		return err == nil && a.State.Terminal(), err
	}, actionKey(id))
	switch {
	case err != nil:
		return entropy.ActionInfo{}, err
	case ctx.Err() != nil && !a.State.Terminal():
		return entropy.ActionInfo{}, bell.Canceled(ctx)
	}
	return s.actionInfo(a), nil
}

// SetAction implements entropy.Service.
func (s *Service) SetAction(ctx context.Context, id entropy.ActionID, verb entropy.ActionVerb, op entropy.Operation) (entropy.ActionInfo, error) {
	if err := core.ValidateID("action id", string(id)); err != nil {
		return entropy.ActionInfo{}, err
	}
	record, done, err := s.cfg.Operations.Lookup(ctx, op, string(verb), actionKey(id))
	if err != nil {
		return entropy.ActionInfo{}, err
	}
	if done {
		return s.Action(ctx, id)
	}
	v, err := s.actors.Ask(ctx, string(id), &action.Set{Verb: verb, Principal: core.PrincipalFrom(ctx).String(), Op: op, Operation: record}).Await(ctx)
	if err != nil {
		return entropy.ActionInfo{}, err
	}
	return s.actionInfo(v.(*action.Outcome).Action), nil
}

// ReportAction records an executor's report on an attempt, and returns the verdict once it is durable. Executor is
// the name of the reporting credential. After CodeInvalid, CodeTooLarge or CodeForbidden the report is refused for
// good; after other errors it may be repeated.
func (s *Service) ReportAction(ctx context.Context, executor string, e entropy.Event) (actions.ActionVerdict, error) {
	typ, r, err := actions.ReadActionReport(executor, &e)
	if unprocessable(err) && (typ == actions.ActionSucceededType || typ == actions.ActionFailedType || typ == actions.ActionCanceledType) {
		err = cmp.Or(s.failAttempt(ctx, executor, &e, err), err)
	}
	if err != nil {
		return actions.ActionVerdict{}, err
	}
	v, err := s.actors.Ask(ctx, string(r.ActionID), &action.Report{Type: typ, ID: e.ID, Report: r}).Await(ctx)
	if err != nil {
		return actions.ActionVerdict{}, err
	}
	return v.(actions.ActionVerdict), nil
}

// failAttempt marks an attempt as failed after its final report was refused. The executor will not report again, so the
// attempt would otherwise stay open. The action is not retried, because its effect may have happened.
func (s *Service) failAttempt(ctx context.Context, executor string, e *entropy.Event, refusal error) error {
	var sent actions.ActionReport
	_ = json.Unmarshal(e.Attrs, &sent) // best effort: the other fields are decoded even if one has the wrong type
	if named := core.ValidateID("action id", string(sent.ActionID)) == nil; !named || cmp.Or(sent.Executor, executor) != executor {
		return nil
	}
	why := human.Cut("the executor's report "+e.Type+" was refused: "+entropy.AsError(refusal).Message, jobs.MaxMessage)
	r := actions.ActionReport{ActionID: sent.ActionID, AttemptID: sent.AttemptID, Executor: executor, Kind: "bad_result", Error: why, Final: true}
	// Use a new ID. With the refused report's ID, a corrected report would count as a duplicate and be answered as accepted.
	_, err := s.actors.Ask(ctx, string(r.ActionID), &action.Report{Type: actions.ActionFailedType, ID: entropy.NewID(), Report: r}).Await(ctx)
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return nil
	}
	return err
}

// TakeActionRequest handles a request from a queue. It returns nil if no redelivery is needed: the request is
// recorded, or it was refused for good and is now a dead letter.
func (s *Service) TakeActionRequest(ctx context.Context, subject string, r entropy.ActionRequest) error {
	_, err := s.RequestAction(ctx, r)
	if code := entropy.ErrorCode(err); !unprocessable(err) && code != entropy.CodeForbidden && code != entropy.CodeConflict {
		return err
	}
	return s.deadLetter(ctx, subject, r.Envelope, err)
}

// TakeActionReport handles a report from a queue. A nil verdict without an error means that the report cannot be
// answered and is now a dead letter. e is the decoded form of raw, or nil.
func (s *Service) TakeActionReport(ctx context.Context, subject, executor string, raw []byte, e *entropy.Event) (*actions.ActionVerdict, error) {
	if e == nil {
		e = new(entropy.Event)
		if err := json.Unmarshal(raw, e); err != nil {
			return nil, s.deadLetter(ctx, subject, raw, entropy.Errorf(entropy.CodeInvalid, "the report is not a valid envelope: %v", err))
		}
	}
	v, err := s.ReportAction(ctx, executor, *e)
	switch {
	case err == nil:
		return &v, nil
	case entropy.ErrorCode(err) == entropy.CodeForbidden: // it reports on behalf of another executor: refuse it, with no dead letter
	case !unprocessable(err):
		return nil, err
	default:
		if dead := s.deadLetter(ctx, subject, raw, err); dead != nil || e.ID == "" {
			return nil, dead
		}
	}
	var r actions.ActionReport
	_ = json.Unmarshal(e.Attrs, &r) // best effort: the IDs are only copied into the reply
	return &actions.ActionVerdict{Report: e.ID, ActionID: r.ActionID, AttemptID: r.AttemptID, Verdict: actions.ReportRefused, Message: err.Error()}, nil
}

// unprocessable reports whether an error means that a message can never be processed.
func unprocessable(err error) bool {
	switch entropy.ErrorCode(err) {
	case entropy.CodeInvalid, entropy.CodeTooLarge:
		return true
	}
	return false
}

// actionKey returns an action's entity name in the journal. Calls that wait for the action use it as their [bell.Bell]
// key.
func actionKey(id entropy.ActionID) string { return core.Entity(actions.KindAction, string(id)) }

// forSource returns the request with a different action ID if an action from another source already has its ID.
// CloudEvents identifies an event by source and ID together, so two sources may use the same ID. The first keeps it,
// and the others get a hash of their source and that ID.
func (s *Service) forSource(ctx context.Context, q *actions.Asked) (*actions.Asked, error) {
	if q.Event.ID == "" || q.Event.Source.System == "" {
		return q, nil
	}
	source, err := json.Marshal(q.Event.Source)
	if err != nil {
		return nil, err
	}
	h := sha256.Sum256(append(append(source, 0), q.Event.ID...))
	own := *q
	own.ID = entropy.ActionID("act-" + hex.EncodeToString(h[:16]))
	// Look up the hashed ID first. The other source's action may have been pruned since the hashed ID was chosen.
	if _, err := s.action(ctx, own.ID); entropy.ErrorCode(err) != entropy.CodeNotFound {
		return &own, err
	}
	holder, err := s.action(ctx, q.ID)
	switch {
	case entropy.ErrorCode(err) == entropy.CodeNotFound:
		return q, nil
	case err != nil:
		return nil, err
	case fromOtherSource(holder, q):
		return &own, nil
	}
	return q, nil
}

// fromOtherSource reports whether a and q both name a source, and the sources differ.
func fromOtherSource(a *actions.Action, q *actions.Asked) bool {
	var first entropy.Event
	if json.Unmarshal(a.Request, &first) != nil || first.Source.System == "" || q.Event.Source.System == "" {
		return false
	}
	return first.Source.System != q.Event.Source.System || !maps.Equal(first.Source.NS, q.Event.Source.NS)
}
