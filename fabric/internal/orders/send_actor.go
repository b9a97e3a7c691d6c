package orders

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
	"github.com/entropy-fabric/entropy/internal/retry"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// The command send_actor is not in package jobs, whose handlers also run in users' executors: it must never run without
// the check of its requester.

// readSendArgs decodes and validates the arguments of send_actor. Its errors do not quote the body.
func readSendArgs(raw json.RawMessage) (args sendactor.Args, err error) {
	task := executor.Task{Order: actions.ActionOrder{Command: sendactor.Command, Args: raw}}
	if err = task.Args(&args); err == nil && (args.To.Kind == "" || args.To.Name == "" || args.Body == nil || args.Wait < 0) {
		err = fmt.Errorf("%s requires to.kind, to.name and body, and wait must not be negative", sendactor.Command)
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		err = fmt.Errorf("the argument %s of %s cannot be a JSON %s", strings.TrimPrefix(e.Field, "Address."), sendactor.Command, e.Value)
	}
	if err != nil {
		return args, entropy.Errorf(entropy.CodeInvalid, "%v", err).
			WithHint(`an example is {"to": {"kind": "account", "name": "ann"}, "body": {"deposit": 5}, "wait": "1m"}`)
	}
	_, err = jobs.CompactMail(args.Body)
	return args, cmp.Or(core.ValidateID("tenant", args.TenantName()), core.ValidateID("kind", args.To.Kind), err)
}

// sendActor stores an action's message once, and waits for the reply if the action asks for it.
func (d *Dispatcher) sendActor(ctx context.Context, t *executor.Task) (any, error) {
	a := rights.ActionFrom(ctx)
	args, err := readSendArgs(t.Order.Args)
	if err == nil {
		err = d.maySend(a.Principal, &args.Address)
	}
	if err != nil {
		return nil, err
	}
	ctx = core.WithPrincipal(rights.WithAction(ctx, nil), rights.ActorSender) // a new actor belongs to its kind's owner, not to the requester
	if t.DryRun() {
		if err := d.checkKind(ctx, &args.Address); err != nil {
			return nil, err
		}
		return map[string]string{"would": "send", "actor": args.Actor()}, nil
	}
	m := jobs.NamedMessage{Tenant: args.TenantName(), To: jobs.ActorName(args.To), Body: args.Body, Key: d.messageKey(a), Wait: args.Wait}
	receipt, err := d.deliver(ctx, m)
	if entropy.ErrorCode(err) == entropy.CodeTurnFailed { // viewers can read this error, and the turn's may quote the message
		return nil, fmt.Errorf("the turn of %s failed, and had no effect; see its error with entropy job", args.Actor())
	}
	if receipt.Number == 0 && ctx.Err() != nil {
		return nil, fmt.Errorf("the message to %s may be stored: %w; %s", args.Actor(), err, sendactor.KeepKey)
	}
	if receipt.Number == 0 {
		return nil, fmt.Errorf("send to %s: %w", args.Actor(), err)
	}
	result := sendactor.Result{Actor: args.Actor(), JobID: receipt.JobID, Number: receipt.Number, Reply: receipt.Reply, Rejected: receipt.Rejected}
	switch {
	case receipt.Rejected != "":
		return result, executor.Final(result.Rejection(), sendactor.Rejected)
	case err != nil:
		return result, result.Unanswered(err)
	}
	return result, nil
}

// messageKey returns the idempotency key of an action's message: the action's ID, or for a replay the ID of the first
// action. Only operators and admins can replay, so no other requester can claim another action's key and reply.
func (d *Dispatcher) messageKey(a *actions.Action) string {
	if first := sendactor.ReplayOf(a.Request); first != "" && d.mayReplay(a.Principal) {
		return sendactor.Key(first)
	}
	return sendactor.Key(string(a.ID))
}

// firstWait limits the first call of an ask, whose receipt confirms that the message is stored.
const firstWait = time.Second

// deliver repeats a message until it is stored and, if m.Wait is set, answered. After an error, the receipt has a
// number if the message is known to be stored.
func (d *Dispatcher) deliver(ctx context.Context, m jobs.NamedMessage) (stored jobs.NamedReceipt, _ error) {
	wait, began := m.Wait.D(), time.Now()
	backoff := retry.Backoff{First: 100 * time.Millisecond, Max: 5 * time.Second, Jitter: true}
	for m.Wait = entropy.Duration(min(wait, firstWait)); ; {
		receipt, err := d.system.Load().SendNamed(ctx, m)
		if retry.Transient(err) && backoff.Wait(ctx) {
			continue
		}
		if err != nil {
			return stored, cmp.Or(context.Cause(ctx), err)
		}
		if stored = receipt; wait == 0 || stored.Reply != nil || stored.Rejected != "" {
			return stored, nil
		}
		if m.Wait = entropy.Duration(wait - time.Since(began)); m.Wait <= 0 {
			return stored, executor.OfKind(fmt.Errorf("the wait of %v is over", wait), executor.KindTimeout)
		}
	}
}

// checkKind returns an error if the actor's kind does not exist.
func (d *Dispatcher) checkKind(ctx context.Context, to *sendactor.Address) error {
	s := d.system.Load()
	if s == nil { // a schedule has fired during startup; its attempt finds a missing kind
		return nil
	}
	kinds, err := s.Kinds(core.WithPrincipal(ctx, rights.ActorSender), to.TenantName())
	if err != nil || slices.ContainsFunc(kinds, func(k jobs.ActorKind) bool { return k.Name == to.To.Kind }) {
		return err
	}
	return entropy.Errorf(entropy.CodeInvalid, "tenant %s has no kind of actor named %q", to.TenantName(), to.To.Kind).
		WithHint("define the kind first; if it belongs to another tenant, name that one in the argument tenant, and in a producer's grant")
}
