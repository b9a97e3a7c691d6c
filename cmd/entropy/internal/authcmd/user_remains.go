package authcmd

import (
	"cmp"
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// listedJobs is how many of a removed user's jobs are named.
const listedJobs = 20

// noteRemains lists the schedules and the unfinished jobs and actions of a removed user.
func noteRemains(ctx context.Context, a *cli.App, user string) error {
	service, err := a.Connect()
	if err != nil {
		return err
	}
	principal := entropy.Principal{Role: entropy.RolePerson, Name: user}.String()
	schedules, err := service.Schedules(ctx)
	if err != nil {
		return err
	}
	for i := range schedules {
		if s := &schedules[i]; s.Author().Principal == principal || s.Principal == principal {
			state := "paused"
			if !s.Paused {
				state = "still active; its owner is " + s.Author().Principal
			}
			a.Notef("schedule %s is %s", cmp.Or(s.QualifiedName, s.Name), state)
		}
	}
	page, err := service.Jobs(ctx,
		entropy.JobFilter{User: principal, States: slices.DeleteFunc(slices.Clone(entropy.States), entropy.State.Terminal), Limit: listedJobs})
	if err != nil {
		return err
	}
	for _, j := range page.Jobs {
		a.Notef("job %s%s is still %s", j.ID, human.InBrackets(cli.Printable(j.Spec.Name)), j.State)
	}
	if page.Next != "" {
		a.Notef("more jobs are unfinished; list them with: entropy jobs --user %s", user)
	}
	return noteActions(ctx, a, service, principal)
}

func noteActions(ctx context.Context, a *cli.App, service cli.Client, principal string) error {
	f := entropy.ActionFilter{States: slices.DeleteFunc(slices.Clone(entropy.ActionStates), entropy.ActionState.Terminal)}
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
