package api

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/redact"
)

// mayChangeRetries refuses a retry that would run the caller's code with variables or secrets
// that the caller could not put into a new job. A setup, a project and a variable such as
// BASH_ENV all run code; resources and timeouts do not.
func (s *Server) mayChangeRetries(ctx context.Context, r *entropy.BulkRequest) error {
	c := r.Changes
	if c == nil || c.Setup == nil && c.Project == nil && len(c.Env) == 0 {
		return nil
	}
	for _, id := range r.IDs {
		j, err := s.conf.Service.Job(ctx, id)
		if err != nil {
			return err
		}
		if err := s.mayChangeRetry(ctx, s.shown(ctx, j), c); err != nil {
			return err
		}
		if j.Array == nil {
			continue
		}
		// Each member runs as its latest retry did, which may have changed the variables or the code.
		err = s.eachJob(ctx, j.RetriesFilter(), func(retry *entropy.Job) (bool, error) {
			return true, cmp.Or(s.mayChangeRetry(ctx, retry, c), checkInheritedCode(ctx, j, retry, c))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// mayChangeRetry checks one job, given as the caller sees it.
func (s *Server) mayChangeRetry(ctx context.Context, j *entropy.Job, c *entropy.RetryChanges) error {
	spec := j.Spec
	spec.Env = maps.Clone(spec.Env)
	for _, own := range []string{entropy.EnvIndex, entropy.EnvSchedule, entropy.EnvScheduledAt, entropy.EnvFiredBy} {
		delete(spec.Env, own) // the control plane set it, and it is no secret
	}
	// Replacing the values is not enough for an array: a later retry combines the array's own
	// variables with the setup and project of this one.
	if array := j.OriginalArray(); array != "" && slices.Contains(slices.Collect(maps.Values(spec.Env)), redact.Hidden) {
		return entropy.Errorf(entropy.CodeInvalid, "the environment variables of array %s are hidden because another user set them", array).
			WithHint("retry it without --setup, --project and --env, or copy it with entropy clone and give each variable a value")
	}
	c.Apply(&spec)
	if err := s.checkSecrets(ctx, &spec); err != nil {
		return entropy.AsError(err).WithHint("retry it without --setup, --project and --env")
	}
	return noneHidden(&spec)
}

// checkInheritedCode refuses to give new variables to code that another user's retry brought
// into an array. The array itself still shows its own project and setup.
func checkInheritedCode(ctx context.Context, array, retry *entropy.Job, c *entropy.RetryChanges) error {
	foreign := c.Project == nil && !reflect.DeepEqual(retry.Spec.Project, array.Spec.Project) ||
		c.Setup == nil && !reflect.DeepEqual(retry.Spec.Setup, array.Spec.Setup)
	if len(c.Env) == 0 || !foreign || retry.Principal == entropy.PrincipalFrom(ctx).String() {
		return nil
	}
	return entropy.Errorf(entropy.CodeConflict, "%s changed the project or setup of array %s in retry %s, and that code would get your variables",
		retry.Principal, array.ID, retry.ID).WithHint("give your own with --project or --setup")
}
