package admission

import (
	"cmp"
	"context"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/disk"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/redact"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// Edit is one call that edits jobs. Each new spec passes the checks of a submission. Its job keeps its owner, its
// tenant and its place in the quota on queued jobs.
type Edit struct {
	r       *Request
	charged map[entropy.JobID]func() // by job or array, or "" for Reserve; each function ends the hold on the storage quota

	tenant          string
	stored, counted int64 // sums of disk.EditGrowth
}

// BeginEdit starts an edit of a job or array. Call Done when it is recorded or refused.
func (g *Gate) BeginEdit(ctx context.Context, j *entropy.Job) (*Edit, error) {
	r, err := g.Begin(ctx, false)
	if err != nil {
		return nil, err
	}
	return &Edit{r: r, charged: make(map[entropy.JobID]func()), tenant: j.TenantName()}, r.checkEditor(ctx, j)
}

// Seal puts the variables that a change sets in a job or array into the form that is stored.
func (e *Edit) Seal(ctx context.Context, j *entropy.Job, change *entropy.SpecChange) (err error) {
	change.Set.Env, err = e.r.sealChange(ctx, change.Set.Env, j)
	return err
}

// Done releases the storage quota that the edit holds.
func (e *Edit) Done() {
	for _, release := range e.charged {
		release()
	}
}

// checkEditor admits only a job's owner and admins, because an edit runs code with the owner's account and variables.
func (r *Request) checkEditor(ctx context.Context, j *entropy.Job) error {
	if within := r.who.Within(); within != "" && within != j.TenantName() {
		return rights.NotFound(within, "job", string(j.ID))
	}
	if err := checkNotRunner(j); err != nil {
		return err
	}
	own, err := rights.Owns(ctx, &r.records, r.who, j)
	admin := r.who.Role == core.RoleAdmin || r.who.Level == core.RoleAdmin
	if err == nil && (r.action || r.who.Role == core.RoleJob || !own && !admin) {
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: only an admin or %s, who owns job %s, may change it", rights.Describe(j.Principal), j.ID)
	}
	return err
}

// AdmitArray checks the edit of an array's template.
func (e *Edit) AdmitArray(ctx context.Context, id entropy.JobID, cmd *jobs.Edit) error {
	a, err := e.r.gate.Jobs.Array(ctx, id)
	if err != nil || a == nil {
		return err
	}
	ch, err := a.Edit(cmd, a.CreatedAt)
	if err != nil {
		return err
	}
	return e.admit(ctx, a.Job(new(jobs.ArrayTally)), &ch.State.(*jobs.Array).Spec, &cmd.Change)
}

// AdmitJob checks the edit of a job.
func (e *Edit) AdmitJob(ctx context.Context, j *entropy.Job, cmd *jobs.Edit) error {
	d, err := j.Decide(*cmd, j.CreatedAt)
	if err != nil {
		return err
	}
	next, err := j.Next(d.Events)
	if err != nil {
		return err
	}
	stored, counted := disk.EditGrowth(j, next)
	e.stored, e.counted = e.stored+stored, e.counted+counted
	return e.admit(ctx, j, &next.Spec, &cmd.Change)
}

// Reserve charges the growth of the admitted jobs' records to their tenant, and returns it in bytes.
func (e *Edit) Reserve(ctx context.Context) (size int64, err error) {
	e.charged[""], err = e.r.gate.Disk.ChargeEdit(ctx, e.tenant, e.counted)
	return e.stored, err
}

func (e *Edit) admit(ctx context.Context, old *entropy.Job, spec *entropy.JobSpec, change *entropy.SpecChange) error {
	r := e.r
	if err := cmp.Or(r.checkEditor(ctx, old), rights.NoneHidden(change.Set.Env), e.checkOwner(ctx, old, spec, change)); err != nil {
		return err
	}
	t, err := r.issue(ctx, r.who, spec, new(Ticket), true)
	if err != nil {
		return err
	}
	if err = t.refused; err == nil && slices.Contains(change.Fields(), "priority") {
		err = r.gate.Policy().CheckPriority(old.TenantName(), spec.Priority)
	}
	err = cmp.Or(err, checkEditedLimits(r.gate.Policy(), &old.Spec, spec))
	if id := cmp.Or(arrayOf(spec), old.ID); err == nil && e.charged[id] == nil && editsCode(change) {
		e.charged[id], err = r.gate.Disk.ChargeJob(ctx, id, spec, 0)
	}
	return err
}

// checkOwner keeps an edit from giving the job's owner secrets or variables that they could not put into a new job.
func (e *Edit) checkOwner(ctx context.Context, old *entropy.Job, spec *entropy.JobSpec, change *entropy.SpecChange) error {
	r := e.r
	if !editsCode(change) {
		return nil
	}
	if len(old.Spec.Env) > 0 && !redact.SeesAll(r.who) && !rights.SetVariables(ctx, &r.records, r.who, old) {
		return entropy.Errorf(entropy.CodeForbidden, "permission denied: another user set variables of job %s, so only an admin may change what it runs", old.ID)
	}
	owner, kept, err := r.ownerOf(ctx, old)
	if err != nil || !kept {
		return err
	}
	return rights.CheckOwner(owner, spec)
}

// schedulingFields are the fields of a spec that affect neither what a job runs nor what it reveals.
var schedulingFields = []string{"name", "queue", "priority", "resources", "gpu", "gpu_mem", "preemptible",
	"retry.max_attempts", "retry.max_losses", "run_timeout", "queue_timeout", "grace"}

func editsCode(c *entropy.SpecChange) bool {
	return c != nil && slices.ContainsFunc(c.Fields(), func(field string) bool { return !slices.Contains(schedulingFields, field) })
}

// editRetry applies the part of a retry's changes that is an edit.
func (r *Request) editRetry(ctx context.Context, x Retry) (err error) {
	if x.Changes == nil || x.Changes.Edit == nil {
		return nil
	}
	if editsCode(x.Changes.Edit) {
		err = cmp.Or(r.checkEditor(ctx, x.Old), rights.NoneHidden(x.Changes.Edit.Set.Env))
	}
	if err == nil {
		*x.Spec, err = x.Changes.Edit.Apply(x.Spec)
	}
	return err
}
