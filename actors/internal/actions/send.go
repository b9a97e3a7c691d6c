package actions

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// This file holds what depends on the requester in a request that contains the built-in send_actor, at any depth.

// rulesRequester requests the actions of all rules.
const rulesRequester = "producer:rules"

// resolveSends returns the request with the tenant written into each of its messages to an actor, so that no later step
// depends on who requests it. The scope names the requester, also after an error. It is "" if there is no such message.
func (s *Service) resolveSends(ctx context.Context, q *actions.Asked) (_ *actions.Asked, scope string, err error) {
	if s.cfg.ResolveSend == nil || !rights.NamesActor(&q.Spec) {
		return q, "", nil
	}
	envelope, err := editMember(q.Envelope, "attrs", func(attrs json.RawMessage) (json.RawMessage, error) {
		return editSpecs(attrs, 0, func(spec *actions.ActionSpec) (json.RawMessage, error) {
			requester, tenant, err := s.cfg.ResolveSend(ctx, spec, q.Event.EntityID)
			if scope = cmp.Or(scope, requester); tenant == "" {
				return spec.Args, err
			}
			return editMember(spec.Args, "tenant", func(json.RawMessage) (json.RawMessage, error) { return json.Marshal(tenant) })
		})
	})
	if err != nil || scope == "" {
		return q, scope, err
	}
	resolved, err := (&entropy.ActionRequest{Envelope: envelope}).Read(q.StoredAt)
	if err == nil {
		resolved.Digest = q.Digest // a repeat is compared with what the requester wrote
	}
	return resolved, scope, err
}

// maxNesting is the depth of the deepest action that can run: the on_failure of the action of a for_each that is an on_failure.
const maxNesting = 3

// editSpecs replaces the arguments of an action, and of each action within it, with the result of edit.
func editSpecs(attrs json.RawMessage, depth int, edit func(*actions.ActionSpec) (json.RawMessage, error)) (json.RawMessage, error) {
	var spec actions.ActionSpec
	if decoded := json.Unmarshal(attrs, &spec) == nil; !decoded || depth > maxNesting {
		return attrs, nil // it is refused before it runs
	}
	within := func(inner json.RawMessage) (json.RawMessage, error) { return editSpecs(inner, depth+1, edit) }
	attrs, err := editMember(attrs, "args", func(args json.RawMessage) (json.RawMessage, error) {
		if spec.Command == actions.CommandForEach {
			return editMember(args, "action", within)
		}
		return edit(&spec)
	})
	if err != nil {
		return nil, err
	}
	return editMember(attrs, "on_failure", within)
}

// editMember replaces a member of a JSON object with the result of edit. A missing member is nil. It ignores the case
// of the name, as encoding/json does, and leaves any value other than an object unchanged.
func editMember(object json.RawMessage, name string, edit func(json.RawMessage) (json.RawMessage, error)) (json.RawMessage, error) {
	var members map[string]json.RawMessage
	if isObject := json.Unmarshal(object, &members) == nil && members != nil; !isObject {
		return object, nil
	}
	var spellings []json.RawMessage
	maps.DeleteFunc(members, func(key string, value json.RawMessage) bool {
		if strings.EqualFold(key, name) {
			spellings = append(spellings, value)
		}
		return strings.EqualFold(key, name)
	})
	if len(spellings) > 1 {
		return nil, entropy.Errorf(entropy.CodeInvalid, "the request spells the field %s in more than one way", name)
	}
	value, err := edit(append(spellings, nil)[0])
	if err != nil || value == nil {
		return object, err
	}
	members[name] = value
	return json.Marshal(members)
}

// withScopedID returns the request with an action ID that no other requester's request gets. It keeps an id that a user,
// a rule, a schedule or a for_each has chosen, because they find their action by it.
func withScopedID(ctx context.Context, q *actions.Asked, scope string) *actions.Asked {
	chosenByProducer := core.PrincipalFrom(ctx).Role == core.RoleProducer && scope != rulesRequester && rights.ActionFrom(ctx) == nil
	if scope == "" || q.Event.ID != "" && !chosenByProducer {
		return q
	}
	own := *q
	if own.ID = entropy.ActionID("act-" + scoped(scope, string(q.ID))); q.Event.ID != "" {
		own.Event.ID = string(own.ID)
	}
	return &own
}

// scoped returns the form of a key or an ID within a scope.
func scoped(scope, name string) string {
	h := sha256.Sum256([]byte("requester\x00" + scope + "\x00" + name))
	return hex.EncodeToString(h[:16])
}

// withMessageOutcome returns a failed send_actor action with the present outcome of its message: a replay may have
// stored it since, or the actor may have replied. It stores nothing, and the recorded action stays failed.
func (s *Service) withMessageOutcome(ctx context.Context, a entropy.ActionInfo) (entropy.ActionInfo, error) {
	var args sendactor.Args
	if sends := a.Spec.Command == sendactor.Command && json.Unmarshal(a.Spec.Args, &args) == nil; !sends || a.DeadLetter() == nil {
		return a, nil
	}
	m := jobs.NamedMessage{Tenant: args.TenantName(), To: jobs.ActorName(args.To), Body: args.Body, Key: sendactor.Key(string(a.ID)), Wait: args.Wait}
	receipt, err := s.cfg.Receipt(core.WithPrincipal(ctx, rights.ActorSender), m)
	if receipt.Number == 0 {
		return a, err
	}
	result := sendactor.Result{Actor: args.Actor(), JobID: receipt.JobID, Number: receipt.Number, Reply: receipt.Reply, Rejected: receipt.Rejected}
	switch {
	case result.Rejected != "":
		a.Message = result.Rejection().Error()
	case args.Wait > 0 && result.Reply == nil:
		a.Message = result.Unanswered(err).Error()
	default:
		a.State, a.Reason, a.Message = entropy.ActionSucceeded, "", ""
	}
	if a.Result, err = json.Marshal(&result); err != nil {
		return a, fmt.Errorf("encode the result of action %s: %w", a.ID, err)
	}
	return a, nil
}

// senderOf returns the caller if a message is a request that contains the built-in send_actor, or else "".
func (s *Service) senderOf(ctx context.Context, raw []byte) string {
	who := core.PrincipalFrom(ctx)
	if q, err := (&entropy.ActionRequest{Envelope: raw}).Read(s.cfg.Clock.Now()); err == nil && who.Role == core.RoleProducer {
		if _, scope, _ := s.resolveSends(ctx, q); scope != "" { // the scope is also set after an error
			return who.String()
		}
	}
	return ""
}
