package admission

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/patch"
	"github.com/entropy-fabric/entropy/internal/format/redact"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// labelRetriedBy records who retried a job, if that was not its owner.
const labelRetriedBy = "entropy.retried-by"

// Retry describes a new job or array that reruns an old one.
type Retry struct {
	Old     *entropy.Job
	Array   *entropy.Job          // the array that the caller named, if any
	Changes *entropy.RetryChanges // may be nil
	Spec    *entropy.JobSpec      // the new job's spec, to which AdmitRetry applies the changes
}

// AdmitRetry checks a retry. A job belongs to the user who chose its code, because it runs with their account and
// environment variables. A retry therefore keeps the original owner, unless it changes the code. If that owner could no
// longer submit the job, the caller's permissions apply instead, and the retry belongs to no user.
func (r *Request) AdmitRetry(ctx context.Context, x Retry) (*Ticket, error) {
	if r.who.Role == core.RoleJob { // the retry would not be a descendant of the calling job
		return nil, entropy.Errorf(entropy.CodeForbidden, "permission denied: the token of job %s cannot retry jobs", r.who.Name)
	}
	if within := r.who.Within(); within != "" && within != x.Old.TenantName() {
		return nil, rights.NotFound(within, "job", string(x.Old.ID))
	}
	err := checkNotRunner(x.Old)
	if err != nil {
		return nil, err
	}
	if x.Changes, err = r.sealRetry(ctx, x); err != nil {
		return nil, err
	}
	x.Changes.Apply(x.Spec)
	if err := cmp.Or(r.editRetry(ctx, x), checkNotErased(x)); err != nil {
		return nil, err
	}
	owner := x.Old.Principal
	who, kept, err := r.ownerOf(ctx, x.Old)
	switch {
	case err != nil:
	case changesCode(x.Changes):
		who, owner, err = r.who, r.owner, r.checkChangedCode(ctx, x)
	case !kept && (r.program || rights.CheckOwner(r.who, x.Spec) != nil):
		err = entropy.Errorf(entropy.CodeForbidden, "permission denied: %s, who owns job %s, was removed or may no longer submit it", owner, x.Old.ID).
			WithHint("an admin or a user of tenant %s can run: entropy retry %s", x.Old.TenantName(), x.Old.ID)
	case !kept:
		who, owner = r.who, "tenant:"+x.Old.TenantName()
	}
	if err != nil {
		return nil, err
	}
	caller := r.caller
	if caller == owner {
		caller = ""
	}
	x.Spec.Labels = WithLabel(x.Spec.Labels, labelRetriedBy, caller)
	t, err := r.issue(ctx, who, x.Spec, &Ticket{owner: owner, extra: restartGrowth(x.Old) - 1}, true)
	if err != nil {
		return nil, err
	}
	return t, t.refused
}

// ownerOf returns the rights of a job's owner, and whether they could still submit it.
func (r *Request) ownerOf(ctx context.Context, j *entropy.Job) (core.Principal, bool, error) {
	who, ok := r.gate.current(j.Principal, j.OwnedSince())
	if !ok || who.Role != core.RolePerson {
		return who, ok, nil
	}
	ok, err := rights.Owns(ctx, &r.records, who, j)
	return who, ok && rights.CheckOwner(who, &j.Spec) == nil, err
}

// restartGrowth returns how many jobs the queue would gain if an unfinished job or array were canceled and retried. A
// dry run checks that number against the quota. For a finished job or array, it returns 1.
func restartGrowth(j *entropy.Job) int {
	switch {
	case j.Array != nil && !j.State.Terminal():
		n := j.Array.States
		return int(n[entropy.Failed] + n[entropy.Canceled] + n[entropy.Assigned] + n[entropy.Running])
	case Waits(j):
		return 0
	}
	return 1
}

// WithLabel returns labels with key set to value, or removed if value is "". The label is omitted if it would
// exceed jobs.MaxLabels. The argument is not modified.
func WithLabel(labels map[string]string, key, value string) map[string]string {
	if labels[key] == value {
		return labels
	}
	changed := make(map[string]string, len(labels)+1)
	maps.Copy(changed, labels)
	if delete(changed, key); value != "" && len(changed) < jobs.MaxLabels {
		changed[key] = value
	}
	if len(changed) == 0 {
		return nil
	}
	return changed
}

// changesCode reports whether the changes let the caller run their own code. A setup command, a project directory and
// an environment variable such as BASH_ENV all do; resources and timeouts do not.
func changesCode(c *entropy.RetryChanges) bool {
	return c != nil && (c.Setup != nil || c.Project != nil || len(c.Env) > 0 || editsCode(c.Edit))
}

// checkChangedCode refuses to run the caller's code with variables, secrets or files that the caller
// could not put into a new job.
func (r *Request) checkChangedCode(ctx context.Context, x Retry) error {
	var hidden []string
	if !redact.SeesAll(r.who) && !rights.SetVariables(ctx, &r.records, r.who, x.Old) {
		hidden = slices.DeleteFunc(slices.Collect(maps.Keys(x.Old.Spec.Env)), rights.IsPublicVariable)
	}
	// For an array, it is not enough that the caller overrides the hidden variables. A later retry would run the
	// caller's setup and project with the array's original values.
	if array := x.Old.OriginalArray(); array != "" && len(hidden) > 0 {
		return entropy.Errorf(entropy.CodeInvalid, "the environment variables of array %s are hidden because another user set them", array).
			WithHint("retry it without --setup, --project and --env, or copy it with entropy clone and give each variable a value")
	}
	if err := rights.CheckOwner(r.who, x.Spec); err != nil {
		return entropy.AsError(err).WithHint("retry it without --setup, --project and --env")
	}
	if err := rights.HiddenError(slices.DeleteFunc(hidden, func(name string) bool { _, given := x.Changes.Env[name]; return given })); err != nil {
		return err
	}
	if err := rights.NoneHidden(x.Changes.Env); err != nil {
		return err
	}
	err := r.checkInheritedCode(x)
	if err == nil && x.Spec.Project != nil && x.Changes.Project == nil && !rights.SeesFiles(ctx, &r.records, r.who, x.Old) {
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: the project of job %s is private to its owner", x.Old.ID).
			WithHint("give your own with --project, or ask its owner to run: entropy share %s", x.Old.ID)
	}
	return err
}

// codeFields are the changeable fields of a spec that determine what a job runs.
var codeFields = []string{"command", "image", "cwd", "payload", "env", "secrets", "inputs", "input_trees", "project", "setup"}

// checkInheritedCode keeps the caller from unknowingly running another user's code with their own account and variables.
// A retry inherits what that user changed in earlier retries and edits of a member, although the array does not show it.
func (r *Request) checkInheritedCode(x Retry) (err error) {
	if x.Array == nil || x.Old.Spec.RetryOf == "" && len(x.Old.Edits) == 0 || rights.Is(r.who, x.Old.Principal, x.Old.CreatedAt) {
		return nil
	}
	expected := x.Array.Spec.FillFor(x.Spec)
	if x.Changes.Apply(&expected); x.Changes.Edit != nil {
		if expected, err = x.Changes.Edit.Apply(&expected); err != nil {
			return err
		}
	}
	set, cleared := patch.Diff(&expected, x.Spec, new(entropy.JobSpec))
	foreign := slices.DeleteFunc(patch.Fields(&set, cleared), func(field string) bool { return !slices.Contains(codeFields, field) })
	if len(foreign) == 0 {
		return nil
	}
	hint := "give your own with --project or --setup"
	if slices.ContainsFunc(foreign, func(field string) bool { return field != "project" && field != "setup" }) {
		hint = "retry it without --setup, --project and --env"
	}
	return entropy.Errorf(entropy.CodeConflict, "%s changed the %s of array %s in job %s, and that code would get your account and variables",
		x.Old.Principal, strings.Join(foreign, ", "), x.Array.ID, x.Old.ID).WithHint("%s", hint)
}
