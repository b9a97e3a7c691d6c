package jobs

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy/api/core"
)

// Limits of a job tree.
const (
	MaxDepth = 8       // ancestors of one job
	MaxTree  = 100_000 // descendants of one root actor
)

// The additional environment variables of an actor.
const (
	EnvToken    = "ENTROPY_TOKEN"
	EnvServer   = "ENTROPY_SERVER"
	EnvParentID = "ENTROPY_PARENT_ID" // empty unless an actor submitted it
)

// HeaderParent carries a [Spawner] with a submission, as JOB/ASSIGNMENT.
const HeaderParent = "Entropy-Parent"

// HurdleDeadlock is the [Hurdle] code for a job whose resources are held by parent jobs. Those parents will not free
// them, because they are waiting for their own children.
const HurdleDeadlock = "deadlock"

// Lineage records which job submitted a job. It is immutable and is stored outside the spec.
type Lineage struct {
	Parent core.JobID `json:"parent"`
	// Ancestors lists the actors above the job, from the root to Parent. It is empty if Parent is not an actor, in which
	// case the link is only informational.
	Ancestors []core.JobID `json:"ancestors,omitempty"`
}

// Parent returns the job that submitted j, or "".
func (j *Job) Parent() core.JobID {
	if j.Lineage == nil {
		return ""
	}
	return j.Lineage.Parent
}

// Ancestors returns the actors above j, the root first. The caller must not change them.
func (j *Job) Ancestors() []core.JobID {
	if j.Lineage == nil {
		return nil
	}
	return j.Lineage.Ancestors
}

// Root returns the first of j's ancestors, or j's own ID if it has none.
func (j *Job) Root() core.JobID {
	if a := j.Ancestors(); len(a) > 0 {
		return a[0]
	}
	return j.ID
}

// DescendsFrom reports whether an actor is among j's ancestors. It returns false for an actor that reuses the ID of a
// pruned ancestor.
func (j *Job) DescendsFrom(actor *Job) bool {
	return slices.Contains(j.Ancestors(), actor.ID) && j.TenantName() == actor.TenantName() && (j.Number == 0 || j.Number > actor.Number)
}

// EndsDescendants reports whether j's descendants must end, because j is an actor that was canceled or has failed.
func (j *Job) EndsDescendants() bool {
	return j.Spec.Actor && (j.CancelRequested || j.State == Canceled || j.State == Failed)
}

// CheckAttempt returns nil if an assignment holds j's lease. The code is CodeUnavailable while
// the attempt may still be reattached, and otherwise CodeSuperseded.
func (j *Job) CheckAttempt(id core.AssignmentID) error {
	if j.Holds(id) {
		return nil
	}
	if t := j.attempt(id); t != nil && j.canReturn(t) {
		return core.Errorf(core.CodeUnavailable, "attempt %d of job %s has lost its lease, and worker %s has not reconnected yet", t.Number, j.ID, t.WorkerID)
	}
	return core.Errorf(core.CodeSuperseded, "this attempt of job %s has ended, so its token is no longer valid", j.ID)
}

// Spawner is the attempt on whose behalf jobs are submitted.
type Spawner struct {
	JobID        core.JobID
	AssignmentID core.AssignmentID
}

type spawnerKey struct{}

// WithSpawner returns a context whose submissions become children of a job. It takes effect only if the assignment
// holds the job's lease and the caller has permission to cancel that job.
func WithSpawner(ctx context.Context, s Spawner) context.Context {
	return context.WithValue(ctx, spawnerKey{}, s)
}

// SpawnerFrom returns the attempt that makes a call: that of a job token, or the one given to
// [WithSpawner]. Otherwise it returns the zero Spawner.
func SpawnerFrom(ctx context.Context) Spawner {
	if p := core.PrincipalFrom(ctx); p.Role == core.RoleJob {
		return Spawner{core.JobID(p.Name), core.AssignmentID(p.Token)}
	}
	s, _ := ctx.Value(spawnerKey{}).(Spawner)
	return s
}

// CheckChildPriority returns CodeForbidden if priority is too high for a descendant of j: it must not exceed the higher
// of j's submitted and current priorities.
func (j *Job) CheckChildPriority(priority int) error {
	if most := max(j.Spec.Priority, j.Priority()); priority > most {
		return core.Errorf(core.CodeForbidden, "permission denied: job %s has priority %d, so it cannot give a descendant priority %d", j.ID, most, priority)
	}
	return nil
}
