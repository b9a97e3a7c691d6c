package rights

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/redact"
	"github.com/entropy-fabric/entropy/internal/format/sealed"
)

// Submitter is a caller that submits jobs.
type Submitter struct {
	Who   core.Principal
	Actor *entropy.Job // the job that the token belongs to; required if Who is a job token
	Find  func(context.Context, entropy.JobID) (*entropy.Job, error)
}

// Confine fills in the tenant of each submission. It refuses the call if one of them uses a
// tenant, a secret, a variable or a job that the submitter may not use.
func (s Submitter) Confine(ctx context.Context, call []entropy.Submission) error {
	reached := map[entropy.JobID]bool{"": true}
	for i := range call {
		spec := &call[i].Spec
		if own := s.Who.Within(); own != "" {
			spec.Tenant = cmp.Or(spec.Tenant, own)
		}
		if err := cmp.Or(NoneHidden(spec.Env), s.checkReferences(ctx, spec, call, reached), CheckOwner(s.Who, spec)); err != nil {
			return err
		}
	}
	return nil
}

// CheckPriority rejects a priority above a user's or actor's limit. Operators may exceed the limit.
func (s Submitter) CheckPriority(policy *entropy.Policy, priority int) error {
	if s.Who.Role == core.RoleJob {
		if err := s.Actor.CheckChildPriority(priority); err != nil {
			return err
		}
	}
	if s.Who.Within() == "" {
		return nil
	}
	return policy.CheckPriority(s.Who.Within(), priority)
}

// NoneHidden rejects environment variables whose values are redacted, as when copied from another user's job, or erased.
func NoneHidden(env map[string]string) error {
	var hidden, erased []string
	for name, value := range env {
		switch value {
		case redact.Hidden:
			hidden = append(hidden, name)
		case sealed.Erased:
			erased = append(erased, name)
		}
	}
	return cmp.Or(ErasedError(erased), HiddenError(hidden))
}

// ErasedError returns the error that asks for the values of erased variables, or nil if there are none.
func ErasedError(names []string) error {
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return entropy.Errorf(entropy.CodeInvalid, "the job's variables were erased with its files: %.200s", human.Some(names, 4)).
		WithHint("in the job's directory, add --here to take them from your shell; give any others with --env NAME=VALUE")
}

// HiddenError returns the error that asks for the values of hidden variables, or nil if there are none.
func HiddenError(names []string) error {
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return entropy.Errorf(entropy.CodeInvalid, "the value of environment variable %.200s is hidden because another user set it", strings.Join(names, ", ")).
		WithHint("give each a value with --env NAME=VALUE; to rerun a job unchanged, use entropy retry")
}

// checkReferences rejects a spec that refers to a job that the caller may not access. The map argument caches the jobs
// that have passed the check.
func (s Submitter) checkReferences(ctx context.Context, spec *entropy.JobSpec, call []entropy.Submission, reached map[entropy.JobID]bool) error {
	if s.Who.Within() == "" {
		return nil
	}
	for _, d := range append([]entropy.Dependency{{Job: spec.RetryOf}}, spec.After[:min(len(spec.After), jobs.MaxAfter)]...) {
		if reached[d.Job] {
			continue
		}
		j, err := s.Find(ctx, d.Job)
		switch missing := entropy.ErrorCode(err) == entropy.CodeNotFound; {
		case err != nil && !missing:
			return err
		case missing && creates(call, d.Job): // allow a job that this call creates, but only if its ID is not already taken
		case s.Who.Role == core.RoleJob && (missing || j.ID != s.Actor.ID && !j.DescendsFrom(s.Actor)):
			return entropy.Errorf(entropy.CodeNotFound, "job %.64s is not a descendant of job %s, whose token makes this request", d.Job, s.Actor.ID)
		case missing || j.TenantName() != s.Who.Within():
			return NotFound(s.Who.Within(), "job", string(d.Job))
		}
		reached[d.Job] = true
	}
	return nil
}

// creates reports whether an ID belongs to one of a call's submissions, or to an array member of one, such as prep.1.
func creates(call []entropy.Submission, id entropy.JobID) bool {
	dot := strings.LastIndexByte(string(id), '.')
	for i := range call {
		if sub := &call[i]; sub.ID == id || dot > 0 && sub.ID == id[:dot] && sub.Array != nil {
			return true
		}
	}
	return false
}
