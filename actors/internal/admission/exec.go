package admission

import (
	"context"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/redact"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// MayExec returns an error unless the caller may run a command beside a job. The command gets the job's account, variables
// and secrets, so the caller must be an admin, or an owner who could put those into a new job.
func (g *Gate) MayExec(ctx context.Context, j *entropy.Job) error {
	who := core.PrincipalFrom(ctx)
	if who.Role == core.RoleJob {
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: the token of job %s cannot run commands in jobs", who.Name)
	}
	if err := rights.CheckOwner(who, j.LiveSpec()); err != nil || redact.SeesAll(who) {
		return err
	}
	switch own, err := rights.Owns(ctx, g.Records, who, j); {
	case err != nil:
		return err
	case !own:
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: only the owner of job %s and admins can run commands in it", j.ID)
	case rights.SetVariables(ctx, g.Records, who, j):
		return nil
	}
	for name := range j.LiveSpec().Env {
		if !rights.IsPublicVariable(name) {
			return entropy.Errorf(entropy.CodeForbidden, "permission denied: the variables of job %s are hidden from you, and a command in it could read them", j.ID)
		}
	}
	return nil
}
