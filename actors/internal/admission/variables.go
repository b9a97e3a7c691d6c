package admission

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/redact"
	"github.com/entropy-fabric/entropy/internal/format/sealed"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// sealSubmission puts the variables of a new job or array into the form that is stored.
func (r *Request) sealSubmission(ctx context.Context, sub *entropy.Submission) (err error) {
	var template *sealed.Template
	if a := sub.Array; a != nil {
		template = &sealed.Template{Replace: a.Replace, Params: []string{}}
		for _, p := range a.Params {
			template.Params = append(template.Params, p.Name)
		}
	}
	sub.Spec.Env, err = r.seal(ctx, sub.Spec.Env, &sub.Spec, template)
	return err
}

// seal returns the variables that a caller gives to a job, in the form that is stored. They are sealed if the job has
// its submitter's shell environment. template is nil unless the job is an array or belongs to one.
func (r *Request) seal(ctx context.Context, env map[string]string, job *entropy.JobSpec, template *sealed.Template) (map[string]string, error) {
	if _, err := r.gate.Variables.Open(env); err != nil { // a made-up reference would count as a use of another tenant's content
		return nil, err
	}
	if job.Here == nil && job.Batch == nil || len(env) == 0 || (&entropy.JobSpec{Handler: "valid", Env: env}).Validate() != nil {
		return env, nil // the caller refuses invalid variables
	}
	if template != nil {
		template.Literal, template.Replace = cmp.Or(env[jobs.EnvLiteral], job.Env[jobs.EnvLiteral]), cmp.Or(template.Replace, jobs.DefaultReplace)
		if job.Batch != nil {
			template.Replace = ""
		}
	}
	params := job.ParamNames()
	env, blob := r.gate.Variables.Seal(env, func(name, value string) bool {
		return value == redact.Hidden || value == sealed.Erased || slices.Contains(params, name) || template != nil && template.Fills(name, value)
	})
	if blob == nil || r.dryRun {
		return env, nil
	}
	missing, err := r.gate.Content.HasBlobs(ctx, []string{blob.SHA256})
	if len(missing) > 0 {
		err = r.gate.Content.PutBlob(ctx, blob.SHA256, int64(len(blob.Data)), bytes.NewReader(blob.Data))
	}
	return env, err
}

// sealChange is like seal, for the variables that an edit or a retry sets in an existing job or array.
func (r *Request) sealChange(ctx context.Context, env map[string]string, old *entropy.Job) (map[string]string, error) {
	var template *sealed.Template
	if old.Array != nil || old.Spec.Env[jobs.EnvIndex] != "" {
		template = &sealed.Template{Replace: old.Spec.Env[jobs.EnvReplace]}
	}
	return r.seal(ctx, env, &old.Spec, template)
}

// sealRetry returns a copy of a retry's changes, with the variables in the form that is stored.
func (r *Request) sealRetry(ctx context.Context, x Retry) (c *entropy.RetryChanges, err error) {
	if x.Changes == nil {
		return nil, nil
	}
	c = new(*x.Changes)
	if c.Env, err = r.sealChange(ctx, c.Env, x.Old); err == nil && c.Edit != nil {
		c.Edit = new(*c.Edit)
		c.Edit.Set.Env, err = r.sealChange(ctx, c.Edit.Set.Env, x.Old)
	}
	return c, err
}

// checkNotErased refuses a retry that needs variables which were erased with the old job's files.
func checkNotErased(x Retry) error {
	if x.Old.FilesDeletedAt == nil {
		return nil
	}
	var erased []string
	for name, value := range x.Spec.Env {
		if c := x.Changes; sealed.Is(value) && (c == nil || c.Env[name] == "" && (c.Edit == nil || c.Edit.Set.Env[name] == "")) {
			erased = append(erased, name)
		}
	}
	if x.Old.Spec.Batch != nil && len(erased) > 0 {
		return entropy.AsError(rights.ErasedError(erased)).WithHint("run sbatch again")
	}
	return rights.ErasedError(erased)
}
