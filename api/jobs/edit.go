package jobs

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/format/patch"
)

// EditRequest describes an edit. Zero fields change nothing.
type EditRequest struct {
	Change      SpecChange     `json:"change,omitzero"`
	MaxRunning  *int           `json:"max_running,omitempty"`  // only for an array; see ArraySpec
	MaxFailures *int           `json:"max_failures,omitempty"` // only for an array; see ArraySpec
	Operation   core.Operation `json:"operation,omitzero"`
}

// EditResult is the outcome of an edit.
type EditResult struct {
	Job     *Job `json:"job"`     // the job or array after the edit
	Changed int  `json:"changed"` // number of jobs whose spec this call changed
	Running int  `json:"running"` // number of attempts that continue with an earlier spec, apart from its time limit
	// Problems explains why running attempts do not have the new time limit. It applies to later attempts regardless.
	Problems []string `json:"problems,omitempty"`
}

// SpecChange is a partial change of a [JobSpec]. For an array's members, placeholders in it are filled as in a submission.
type SpecChange struct {
	// Set holds the new values. Zero fields change nothing. Maps and Retry change only in the keys and fields that are set.
	Set JobSpec `json:"set,omitzero"`
	// Clear lists the fields or map keys to remove, by JSON name, such as "run_timeout" or "env.DEBUG".
	Clear []string `json:"clear,omitempty"`
}

// SpecEdit records one edit of a job.
type SpecEdit struct {
	At        time.Time  `json:"at"`
	Principal string     `json:"principal,omitempty"`
	Change    SpecChange `json:"change"`
}

const fieldRunTimeout = "run_timeout"

// changeable lists the fields that an edit or a retry may change. The others identify the job, link it to other jobs,
// or determine how its leases work.
var changeable = strings.Fields(`name command image payload env secrets cwd queue priority require resources gpu gpu_mem any_of preemptible
	inputs input_trees project setup here artifacts artifacts_on retry.max_attempts retry.max_losses run_timeout queue_timeout grace`)

// Fields returns the JSON names of the fields that c changes, sorted.
func (c *SpecChange) Fields() []string { return patch.Fields(&c.Set, c.Clear) }

// Apply returns s with the change, or an error if it touches something that cannot change. It does not validate the
// result, which shares memory with s and c.
func (c *SpecChange) Apply(s *JobSpec) (JobSpec, error) {
	for _, field := range c.Fields() {
		if !slices.Contains(changeable, field) {
			return *s, core.Errorf(core.CodeInvalid, "%.80q is not a field that can be changed; these are: %s", field, strings.Join(changeable, ", "))
		}
		if s.Batch != nil && (field == "command" || field == "inputs") {
			return *s, core.Errorf(core.CodeInvalid, "a job of sbatch keeps its script and inputs; to change them, run sbatch again")
		}
	}
	set, next := c.Set, *s
	if literal := s.Env[EnvLiteral]; literal != "" && !slices.Contains(c.Clear, "env."+EnvLiteral) {
		set.Env = overlay(map[string]string{EnvLiteral: literal}, set.Env)
	}
	set = set.FillFor(s)
	for name, value := range c.Set.Env {
		if slices.Contains(s.ParamNames(), name) && value != s.Env[name] {
			return *s, core.Errorf(core.CodeInvalid, "%s is a parameter of the array, so each member keeps its value", name)
		}
	}
	if patch.Apply(&next, &set, c.Clear); len(set.Resources) > 0 {
		maps.DeleteFunc(next.Resources, func(_ string, n Amount) bool { return n == 0 })
	}
	return next, nil
}

// SpecOf returns the spec that one of the job's attempts ran, with the time limit that its worker last accepted. For nil
// it returns the current spec. The result must not be modified.
func (j *Job) SpecOf(t *Attempt) *JobSpec {
	if t == nil || t.Edits >= len(j.Edits) || j.Submitted == nil {
		return &j.Spec
	}
	spec := edited(*j.Submitted, j.Edits[:t.Edits])
	if l := t.limitOf(t.AssignmentID); l != nil {
		spec.RunTimeout = l.RunTimeout
	}
	return &spec
}

// LiveSpec is [Job.SpecOf] for the attempt that holds the lease. Without a lease, it returns the current spec.
func (j *Job) LiveSpec() *JobSpec { return j.SpecOf(j.editedAttempt()) }

// editedAttempt returns the attempt that holds the lease if the job was edited after its assignment, and otherwise nil.
func (j *Job) editedAttempt() *Attempt {
	if len(j.Edits) > 0 && j.Lease != nil {
		if t := j.attempt(j.Lease.AssignmentID); t.Edits < len(j.Edits) {
			return t
		}
	}
	return nil
}

// Specs returns every version of the job's spec, oldest first. They must not be modified.
func (j *Job) Specs() []*JobSpec {
	all := []*JobSpec{cmp.Or(j.Submitted, &j.Spec)}
	for i := range j.Edits {
		all = append(all, new(edited(*all[i], j.Edits[i:i+1])))
	}
	return all
}

func edited(spec JobSpec, edits []SpecEdit) JobSpec {
	for i := range edits {
		patch.Apply(&spec, &edits[i].Change.Set, edits[i].Change.Clear)
	}
	return spec
}
