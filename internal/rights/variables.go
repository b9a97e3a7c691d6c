package rights

import (
	"context"
	"maps"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/schedules"
	"github.com/entropy-fabric/entropy/internal/format/redact"
)

// Records reads the jobs and schedules from which a job got its environment variables.
type Records interface {
	Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error)
	Schedule(ctx context.Context, name string, next int) (entropy.ScheduleInfo, error)
}

// IsPublicVariable reports whether the control plane sets an environment variable, so that it holds no secret.
func IsPublicVariable(name string) bool {
	return name == jobs.EnvIndex || name == schedules.EnvSchedule || name == schedules.EnvScheduledAt || name == schedules.EnvFiredBy
}

// maxRetries bounds the chain of retries that SetVariables follows.
const maxRetries = 100

// SetVariables reports whether all of a job's environment variables came from the caller. The caller must have
// submitted the original job or written its schedule, and must have made every retry that changed the variables. It
// returns false if the records needed to check this are gone.
func SetVariables(ctx context.Context, records Records, who core.Principal, j *entropy.Job) bool {
	for n := 0; j.Spec.RetryOf != "" && j.Spec.Named == nil; n++ { // a named actor has the variables of its kind
		old, err := records.Job(ctx, j.Spec.RetryOf)
		if err != nil || Newer(old, j) || n == maxRetries {
			return false
		}
		if !maps.Equal(old.Spec.Env, j.Spec.Env) || len(j.Edits) > 0 || j.Array != nil && j.Version > 1 {
			if own, _ := Owns(ctx, records, who, j); !own || len(old.Spec.Env) == 0 {
				return own
			}
		}
		j = old
	}
	name, scheduled := j.Spec.Labels[schedules.LabelSchedule]
	_, timed := j.Spec.Env[schedules.EnvScheduledAt]
	_, fired := j.Spec.Env[schedules.EnvFiredBy]
	if _, person := User(j.Principal); !scheduled || j.Spec.Env[schedules.EnvSchedule] != name || fired || timed && person {
		own, _ := Owns(ctx, records, who, j)
		return own
	}
	// The job came from a schedule in an earlier release. Its principal is then the schedule or the user who fired it, so look up
	// the schedule's author. That author set the variables only if the job is no older than the author's version of the schedule.
	x, err := records.Schedule(ctx, j.TenantName()+"/"+name, 0)
	if err == nil {
		j, err = Submitted(ctx, records, j)
	}
	return err == nil && Is(who, x.Author().Principal, x.Author().At) && !j.CreatedAt.Before(x.Author().At)
}

// Owns reports whether the caller owns a job, and is not a later user with the owner's name. It returns false on error.
func Owns(ctx context.Context, records Records, who core.Principal, j *entropy.Job) (bool, error) {
	if own := Is(who, j.Principal, j.OwnedSince()); !own || who.Since.IsZero() {
		return own, nil
	}
	j, err := Submitted(ctx, records, j)
	return err == nil && Is(who, j.Principal, j.OwnedSince()), err
}

// SharedWith reports whether a job's owner has opened its files to the caller, who must be a user of its tenant.
func SharedWith(who core.Principal, j *entropy.Job) bool {
	return j.Shared && who.Role == core.RolePerson && who.Tenant == j.TenantName()
}

// SeesFiles reports whether the caller may read a job's project and changes, or run their own code with them.
func SeesFiles(ctx context.Context, records Records, who core.Principal, j *entropy.Job) bool {
	if redact.SeesAll(who) || SharedWith(who, j) {
		return true
	}
	own, _ := Owns(ctx, records, who, j)
	return own
}

// Submitted returns the record whose CreatedAt is the time at which j was submitted. That is usually j itself. Large
// arrays create their members in batches, so for a member beyond the first batch it returns the array.
func Submitted(ctx context.Context, records Records, j *entropy.Job) (*entropy.Job, error) {
	if m := j.Spec.Array; m != nil && m.Index >= jobs.ArrayPiece {
		return records.Job(ctx, m.Of)
	}
	return j, nil
}

// Memo caches array lookups, which are expensive because they count the members. Use it for one request only, since IDs
// can be reused. It is not safe for concurrent use.
type Memo struct {
	Records
	arrays map[entropy.JobID]*entropy.Job
}

// Job implements [Records].
func (m *Memo) Job(ctx context.Context, id entropy.JobID) (*entropy.Job, error) {
	if j := m.arrays[id]; j != nil {
		return j, nil
	}
	j, err := m.Records.Job(ctx, id)
	if err == nil && j.Array != nil {
		if m.arrays == nil {
			m.arrays = make(map[entropy.JobID]*entropy.Job)
		}
		m.arrays[id] = j
	}
	return j, err
}
