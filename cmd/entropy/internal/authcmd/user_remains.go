package authcmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// listedJobs limits how many of a removed user's jobs are listed.
const listedJobs = 20

// noteRemains prints what the holder of a revoked token leaves behind: schedules, kinds, unfinished jobs and unfinished
// actions.
func noteRemains(ctx context.Context, a *cli.App, t *auth.TokenInfo) error {
	service, err := a.Connect()
	if err != nil {
		return err
	}
	principal := rights.Holder(t)
	if err := cmp.Or(noteSchedules(ctx, a, service, principal, true), noteKinds(ctx, a, service, principal)); err != nil {
		return err
	}
	named := make(map[entropy.JobID]bool)
	unfinished := entropy.JobFilter{OmitEnv: true, User: principal, States: slices.DeleteFunc(slices.Clone(entropy.States), entropy.State.Terminal)}
	for j, err := range pages.Jobs(ctx, service.Jobs, unfinished) {
		if err != nil {
			return err
		}
		kind, id, state := "job", j.ID, string(j.State)
		if j.Spec.Array != nil {
			kind, id, state = "array", j.Spec.Array.Of, "unfinished"
		}
		if j.Spec.Actor {
			state += "; it is an actor, and its token is no longer valid"
		}
		if named[id] {
			continue
		}
		if named[id] = true; len(named) > listedJobs {
			a.Notef("more jobs are unfinished; list them with: entropy jobs --user %s", principal)
			break
		}
		a.Notef("%s %s%s is still %s", kind, id, human.InBrackets(cli.Printable(j.Spec.Name)), state)
	}
	return noteActions(ctx, a, service, principal)
}

func noteKinds(ctx context.Context, a *cli.App, service cli.Client, principal string) error {
	kinds, err := service.Kinds(ctx, "")
	for i := range kinds {
		if k := &kinds[i]; k.Owner == principal {
			a.Notef("the actors of kind %s in tenant %s cannot run until another user defines it again", k.Name, k.Tenant)
		}
	}
	return err
}

func noteActions(ctx context.Context, a *cli.App, service cli.Client, principal string) error {
	f := entropy.ActionFilter{States: slices.DeleteFunc(slices.Clone(actions.ActionStates), actions.ActionState.Terminal)}
	for x, err := range pages.Actions(ctx, service.Actions, f) {
		if err != nil {
			return err
		}
		if x.Principal == principal {
			a.Notef("action %s (%s) is still %s", x.ID, x.Spec.Command, x.State)
		}
	}
	return nil
}

// noteSchedules lists a principal's paused schedules. If active is true, it also lists the active ones.
func noteSchedules(ctx context.Context, a *cli.App, service cli.Client, principal string, active bool) error {
	schedules, err := service.Schedules(ctx)
	for i := range schedules {
		switch s := &schedules[i]; {
		case s.Author().Principal != principal && s.Principal != principal:
		case s.Paused:
			a.Notef("schedule %s is paused", cmp.Or(s.QualifiedName, s.Name))
		case active:
			a.Notef("schedule %s is still active; its owner is %s", cmp.Or(s.QualifiedName, s.Name), s.Author().Principal)
		}
	}
	return err
}
