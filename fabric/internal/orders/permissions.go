package orders

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/reflex"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/jobs"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// ReservedNames cannot be used by bus clients: they stand for the control plane or an unknown client.
var ReservedNames = []string{OwnExecutor, reflex.Name, anonymous}

// MayAsk returns an error if a principal may not request a command. A producer's right to the built-in send_actor
// depends on the arguments, so [Dispatcher.CheckArgs] decides it.
func (d *Dispatcher) MayAsk(who core.Principal, command string) error {
	if who.Role == core.RoleProducer && d.isBuiltinSend(context.Background(), command) {
		return nil
	}
	return d.mayAskByName(who, command)
}

// mayAskByName decides by the command's name alone. Producers are limited by their tokens; producers
// without a token are limited only by the external server's settings. A token must explicitly list any command that
// affects jobs and workers or runs programs, whichever executor runs it.
func (d *Dispatcher) mayAskByName(who core.Principal, command string) error {
	person := who.Role == core.RolePerson
	if !person && who.Role != core.RoleProducer || who == reflex.Principal || who.Name == anonymous {
		return nil
	}
	guarded := slices.Contains(jobs.Commands, command) && command != actions.CommandForEach // the children of a for_each are checked individually
	guarded = guarded || slices.Contains(d.conf.InProcess, command)
	if l := d.conf.Executors.Local; l != nil && !guarded {
		_, guarded = l.Commands[command]
	}
	if person {
		if d.tokens.MayAsk(who.Name, command, guarded) {
			return nil
		}
		return entropy.Errorf(entropy.CodeForbidden,
			"permission denied: user %s cannot request the command %s, which runs programs or affects all jobs and workers", who.Name, command).
			WithHint("ask an operator; for your own jobs, use entropy cancel, retry or submit")
	}
	t := d.tokens.ProducerToken(who.Name)
	if t.MayAsk(command, guarded) {
		return nil
	}
	return entropy.Errorf(entropy.CodeForbidden, "permission denied: the token of %s does not allow the command %s", t.Name, command).
		WithHint("ask an admin for a token that does: entropy token create --role producer --command %s", command)
}

// forRequester runs a built-in command on behalf of its requester. An action can wait a long time, so the
// requester's permission is checked again.
func (d *Dispatcher) forRequester(handle executor.Handler) executor.Handler {
	return func(ctx context.Context, t *executor.Task) (any, error) {
		a, err := d.service.Action(ctx, entropy.ActionID(t.ActionID()))
		if err != nil {
			return nil, fmt.Errorf("read the action: %w", err)
		}
		if !d.stillAllowed(&a.Action) {
			return nil, entropy.Errorf(entropy.CodeForbidden, "permission denied: %s was removed, or may no longer request %s", a.Principal, a.Spec.Command)
		}
		if err := d.checkTarget(ctx, &a.Action); err != nil {
			return nil, err
		}
		return handle(rights.WithAction(ctx, &a.Action), t)
	}
}

func (d *Dispatcher) stillAllowed(a *actions.Action) bool {
	if _, person := rights.User(a.Principal); person {
		who, ok := d.conf.User(a.Principal)
		return ok && rights.Requested(who, a) && d.MayAsk(who, a.Spec.Command) == nil
	}
	role, id, _ := strings.Cut(a.Principal, ":")
	t, _ := d.tokens.Token(id) // rules and schedules have no token
	if role == string(core.RoleProducer) {
		t = d.tokens.ProducerToken(id)
	}
	return !t.Revoked
}

// mayFormat refuses Slack blocks from users and their jobs. Blocks are sent unescaped, so they can
// mention everyone, disguise links and imitate the buttons of an approval request.
func (d *Dispatcher) mayFormat(who core.Principal, s *actions.ActionSpec) error {
	var args struct {
		Blocks json.RawMessage `json:"blocks"` // in any letter case, as the executor reads it
	}
	blocks := s.Command == "notify_supplier" && json.Unmarshal(s.Args, &args) == nil && args.Blocks != nil
	// Ask d.tokens for the user's access level: for a follow-up action, the principal holds only the user's name.
	if blocks && (who.Role == core.RoleJob || who.Role == core.RolePerson && !d.tokens.MayAsk(who.Name, s.Command, true)) {
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: role user cannot send Slack blocks").
			WithHint("omit blocks, and put the message in text")
	}
	return nil
}

// checkTarget refuses an action on a job that was submitted after the request. The request may
// have meant a pruned job with the same ID.
func (d *Dispatcher) checkTarget(ctx context.Context, a *actions.Action) error {
	kind, id := jobs.Concerns(a.Spec.Command, a.Spec.Args, a.Target)
	if kind != entropy.KindJob || id == "" {
		return nil
	}
	j, err := d.service.Job(ctx, entropy.JobID(id))
	if err == nil {
		j, err = rights.Submitted(ctx, d.service, j)
	}
	if err != nil || !j.CreatedAt.After(d.firstRequested(ctx, a)) {
		return err
	}
	return executor.Final(fmt.Errorf("job %s was submitted after this request, which may mean an earlier job with that ID; request the action again", id),
		string(entropy.CodeConflict))
}

// firstRequested returns when an action was requested. For the child of a for_each, or for a replay, it returns the
// time of the original action.
func (d *Dispatcher) firstRequested(ctx context.Context, a *actions.Action) time.Time {
	for a.CausationID != "" {
		cause, err := d.service.Action(ctx, entropy.ActionID(a.CausationID))
		replayed := cause.Spec.Command == a.Spec.Command && cause.Target == a.Target && bytes.Equal(cause.Spec.Args, a.Spec.Args)
		if err != nil || !cause.CreatedAt.Before(a.CreatedAt) || !replayed && cause.Spec.Command != actions.CommandForEach {
			break
		}
		a = &cause.Action
	}
	return a.CreatedAt
}
