package jobs

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
)

// LabelRetryOf is the label of every retry of an array or of one of its members. Its value is the
// ID of the array as it was first submitted.
const LabelRetryOf = "entropy.retry-of"

type originalKey struct{}

// WithOriginal returns a context that says whether reading or waiting for an array means its original members. By
// default, a member means its latest run: see [Job.FollowRetries].
func WithOriginal(ctx context.Context, original bool) context.Context {
	return context.WithValue(ctx, originalKey{}, original)
}

// OriginalFrom returns the value given to [WithOriginal], or false.
func OriginalFrom(ctx context.Context) bool { return ctx.Value(originalKey{}) == true }

// ArrayRetries is the status of an array with each unsuccessful member replaced by its retry.
type ArrayRetries struct {
	State  State           `json:"state"`
	States map[State]int64 `json:"states"` // members by state
	Jobs   []core.JobID    `json:"jobs"`   // the arrays and single jobs that retry members, oldest first

	Held       int64     `json:"held,omitempty"`       // members or retries that are held and have not ended
	FinishedAt time.Time `json:"finished_at,omitzero"` // the latest end time of any retry
}

// StateWithRetries returns the job's state. For an array it counts the retries of its members, even under [WithOriginal].
func (j *Job) StateWithRetries() State {
	if j.Array != nil && j.Array.Retries != nil {
		return j.Array.Retries.State
	}
	return j.State
}

// OriginalArray returns the ID of the array, as first submitted, that j is related to. The job may represent that
// array, be one of its members, or be a retry of either. OriginalArray returns "" for any other job.
func (j *Job) OriginalArray() core.JobID {
	switch first := j.Spec.Labels[LabelRetryOf]; {
	case first != "" && j.Spec.RetryOf != "":
		return core.JobID(first)
	case j.Spec.Array != nil:
		return j.Spec.Array.Of
	case j.Array != nil:
		return j.ID
	}
	return ""
}

// RetriesFilter selects the retries that [Job.FollowRetries] needs for an array.
func (j *Job) RetriesFilter() JobFilter {
	labels := map[string]string{LabelRetryOf: string(j.OriginalArray())}
	// Older jobs with this label are retries of a pruned array that had the same ID.
	return JobFilter{Tenant: j.TenantName(), Labels: labels, Since: j.CreatedAt, Limit: core.MaxBatch}
}

// FollowRetries maps each of the given members of array j to its effective job: the member itself if it succeeded or
// was not retried, and otherwise its retry. Among several retries it prefers a successful one, then an unfinished
// one, then the newest.
func (j *Job) FollowRetries(members, retries []*Job) []*Job {
	latest := latestRetries(slices.DeleteFunc(slices.Clone(retries), func(r *Job) bool { return r.Spec.Array != nil && r.Spec.Array.Of == j.ID }))
	current := slices.Clone(members)
	for i, m := range members {
		if retry := latest[m.ID]; retry != nil && m.State != Succeeded {
			current[i] = retry
		}
	}
	return current
}

// latestRetries maps the ID of each original job to the best retry in its chain.
func latestRetries(retries []*Job) map[core.JobID]*Job {
	from := make(map[core.JobID]core.JobID, len(retries))
	for _, j := range retries {
		from[j.ID] = j.Spec.RetryOf
	}
	latest, depths := make(map[core.JobID]*Job), make(map[*Job]int)
	for _, j := range retries {
		first := j.Spec.RetryOf
		for from[first] != "" && depths[j] < len(retries) { // bounded, because submitted RetryOf values can form a cycle
			first = from[first]
			depths[j]++
		}
		best := latest[first]
		if best == nil || cmp.Or(j.CompareRun(best), depths[j]-depths[best], cmp.Compare(j.ID, best.ID)) > 0 {
			latest[first] = j
		}
	}
	delete(latest, "")
	return latest
}

// CompareRun orders two runs of one job. The result is positive if j takes precedence. A successful run ranks first,
// then an unfinished one, then the newer one.
func (j *Job) CompareRun(other *Job) int {
	return cmp.Or(retryRank(j)-retryRank(other), j.CreatedAt.Compare(other.CreatedAt))
}

func retryRank(j *Job) int {
	switch {
	case j.State == Succeeded:
		return 2
	case !j.State.Terminal():
		return 1
	}
	return 0
}

// RetryChanges overrides parts of the spec in the jobs that a retry creates. Zero fields change nothing.
type RetryChanges struct {
	Resources  Resources         `json:"resources,omitempty"` // only the listed resources change
	GPU        string            `json:"gpu,omitempty"`
	GPUMemory  Amount            `json:"gpu_mem,omitempty"`
	RunTimeout core.Duration     `json:"run_timeout,omitzero"`
	Env        map[string]string `json:"env,omitempty"` // only the named variables change
	Project    *Tree             `json:"project,omitempty"`
	Setup      *Setup            `json:"setup,omitempty"`

	// Edit changes any field that an edit can. The control plane applies it after the other fields; Apply ignores it.
	Edit *SpecChange `json:"edit,omitempty"`
}

// Apply applies the overrides to s, without modifying maps that s shares with other specs. A nil c changes nothing.
func (c *RetryChanges) Apply(s *JobSpec) {
	if c == nil {
		return
	}
	env := maps.Clone(c.Env)
	for name, value := range (&JobSpec{Env: c.Env}).FillFor(s).Env { // an array member gets its own values
		if _, given := env[name]; given && !slices.Contains(s.ParamNames(), name) {
			env[name] = value
		}
	}
	s.Resources, s.Env = overlay(s.Resources, c.Resources), overlay(s.Env, env)
	if slices.Contains(slices.Collect(maps.Values(c.Resources)), 0) {
		maps.DeleteFunc(s.Resources, func(_ string, n Amount) bool { return n == 0 })
	}
	s.GPU, s.GPUMemory, s.RunTimeout = cmp.Or(c.GPU, s.GPU), cmp.Or(c.GPUMemory, s.GPUMemory), cmp.Or(c.RunTimeout, s.RunTimeout)
	setup := cmp.Or(c.Setup, s.Setup)
	if s.Setup != nil && s.Setup.Path != "" {
		setup = new(*setup)
		setup.Path = cmp.Or(setup.Path, s.Setup.Path)
	}
	s.Project, s.Setup = cmp.Or(c.Project, s.Project), setup
	if s.Here != nil { // a worker that shares the directory must not ignore the changes
		s.Here = new(*s.Here)
		s.Here.Copy, s.Here.SetupForCopy = s.Here.Copy || c.Project != nil, s.Here.SetupForCopy && c.Setup == nil
	}
}

// SubmittedDependencies returns a job's dependencies as they were submitted. The control plane rewrites a dependency on
// a retried array so that the job also waits for the retries, and this function undoes that; see [Dependency.RetryOf].
func SubmittedDependencies(followed []Dependency) (submitted []Dependency) {
	for _, d := range followed {
		if d.RetryOf == "" {
			submitted = append(submitted, d)
			continue
		}
		for i := range submitted {
			if submitted[i].Job == d.RetryOf {
				submitted[i].On = d.On
			}
		}
	}
	return submitted
}
