package orders

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/reflex"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/format/sendactor"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// The right to request the built-in send_actor depends on its arguments. It is checked at the request, and again at each
// attempt, because a token or the command's executor may have changed in between.

// isBuiltinSend reports whether a command is send_actor, and no executor or setting of the user's has taken that name.
func (d *Dispatcher) isBuiltinSend(ctx context.Context, command string) bool {
	return command == sendactor.Command && d.serves[command] && d.assignedElsewhere(ctx, command) == ""
}

// OwnSendActor reports whether the name send_actor belongs to a user's own command.
func (d *Dispatcher) OwnSendActor() bool {
	return !d.isBuiltinSend(context.Background(), sendactor.Command)
}

// checkSendRequest returns an error unless the caller may request a send_actor action with these arguments.
func (d *Dispatcher) checkSendRequest(ctx context.Context, s *actions.ActionSpec, target string) error {
	who := core.PrincipalFrom(ctx)
	if !d.runsBuiltinSend(ctx, s, target) {
		return d.mayAskByName(who, s.Command)
	}
	args, err := readSendArgs(s.Args)
	if err != nil {
		return err
	}
	if err := d.maySend(who.String(), &args.Address); err != nil {
		return err
	}
	return d.checkKind(ctx, &args.Address)
}

// runsBuiltinSend reports whether the built-in send_actor would run an action.
func (d *Dispatcher) runsBuiltinSend(ctx context.Context, s *actions.ActionSpec, target string) bool {
	own, _ := d.ownOrder(ctx, s.Command, s.Args, target)
	return own && d.serves[s.Command]
}

// ResolveSend implements the field of that name in actors.Config. A producer's keys belong to its token's name, so that
// they outlast the token's replacement.
func (d *Dispatcher) ResolveSend(ctx context.Context, s *actions.ActionSpec, target string) (requester, tenant string, err error) {
	to, ok := sendactor.AddressOf(s.Command, s.Args)
	if !ok || !d.runsBuiltinSend(ctx, s, target) {
		return "", "", nil
	}
	who := core.PrincipalFrom(ctx)
	if who.Role != core.RoleProducer {
		return rights.Scope(who), cmp.Or(to.Tenant, who.Within(), jobs.DefaultTenant), nil
	}
	t := d.tokens.ProducerToken(who.Name)
	requester = core.Principal{Role: who.Role, Name: t.Name}.String()
	switch granted := sendactor.GrantedTenants(t.Commands, to.To.Kind); {
	case to.Tenant != "" || len(granted) == 0:
		return requester, to.TenantName(), nil
	case len(granted) == 1:
		return requester, granted[0], nil
	default:
		return requester, "", entropy.Errorf(entropy.CodeInvalid, "the token of %s allows the kind %s in several tenants", t.Name, to.To.Kind).
			WithHint("add the argument tenant, with one of: %s", strings.Join(granted, ", "))
	}
}

// maySend returns an error unless a recorded principal may now send to an actor.
func (d *Dispatcher) maySend(principal string, to *sendactor.Address) error {
	role, name, _ := strings.Cut(principal, ":")
	switch core.Role(role) {
	case "", core.RoleAdmin, schedules.KindSchedule: // only operators and admins can schedule actions
		return nil
	case core.RolePerson:
		if who, ok := d.conf.User(principal); ok {
			return userMaySend(who, to)
		}
	case core.RoleProducer:
		t := d.tokens.ProducerToken(name)
		if principal == reflex.Principal.String() || slices.Contains(t.Commands, to.Grant()) { // a rule's tenant and kind are constants
			return nil
		}
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: the token of %s does not allow %s", t.Name, to.Grant()).
			WithHint("ask an admin for a token that does: entropy token create --role producer --command %s", to.Grant())
	}
	return entropy.Errorf(entropy.CodeForbidden, "permission denied: %s cannot request %s", principal, sendactor.Command)
}

// userMaySend makes the check of POST /v1/actors/messages.
func userMaySend(who core.Principal, to *sendactor.Address) error {
	if within := who.Within(); within != "" && within != to.TenantName() {
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: you belong to tenant %s, not %s", within, to.TenantName()).
			WithHint("omit the argument tenant")
	}
	return rights.CheckOwner(who, &entropy.JobSpec{Tenant: to.TenantName()})
}

// mayReplay reports whether a recorded principal is an operator or an admin.
func (d *Dispatcher) mayReplay(principal string) bool {
	if name, person := rights.User(principal); person {
		return d.tokens.MayAsk(name, sendactor.Command, true)
	}
	role, _, _ := strings.Cut(principal, ":")
	return rights.IsAdmin(core.Principal{Role: core.Role(role)})
}

// lacksGrants reports whether command is the built-in send_actor, and the caller is a producer that may send to no actor.
func (d *Dispatcher) lacksGrants(ctx context.Context, who core.Principal, command string) bool {
	return who.Role == core.RoleProducer && d.isBuiltinSend(ctx, command) &&
		!slices.ContainsFunc(d.tokens.ProducerToken(who.Name).Commands, sendactor.IsGrant)
}
