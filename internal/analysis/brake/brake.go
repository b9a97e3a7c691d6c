// Package brake defines brakes, which throttle the assignment of certain jobs to a worker on which they keep failing.
// Package peers derives the brakes from the results of jobs, and the planner applies them.
package brake

import (
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
)

// ID is a hash that identifies either a user or a group of similar jobs. Such a group is called a "work"; see [KeyOf].
// The planner keeps both IDs for each queued job. IDs are stored, so the hash function must not change.
type ID uint32

// These IDs are reserved: [Hash] never returns them.
const (
	Any   ID = 0 // matches every user or job group
	Other ID = 1 // stands for any job group that no brake lists
)

// Key identifies the jobs of a tenant that are braked together.
type Key struct{ User, Work ID }

// KeyOf returns a job's key. Jobs are grouped by their name, or else their array, or else their command. At startup,
// queued jobs are loaded only in part. If the fields that a part of the key needs were not loaded, that part is [Any].
func KeyOf(j *entropy.Job) Key {
	s, user := &j.Spec, Hash(User(j))
	if j.Version == 0 && j.Principal == "" {
		user = Any
	}
	switch {
	case s.Name != "":
		return Key{user, Hash(s.Name)}
	case s.Array != nil:
		return Key{user, Hash(string(j.OriginalArray()))}
	case len(s.Command) > 0:
		return Key{user, Hash(s.Command...)}
	case s.Handler != "" || user != Any:
		return Key{user, Hash(s.Handler, s.Image)}
	}
	return Key{}
}

// User returns the person who owns a job. Tokens, schedules and rules all count as the user "", because each may run
// too few jobs to show that a worker is failing.
func User(j *entropy.Job) string {
	if name, ok := strings.CutPrefix(j.Principal, string(core.RolePerson)+":"); ok {
		return name
	}
	return ""
}

// Hash returns the FNV-1a hash of some words.
func Hash(words ...string) ID {
	const offset, prime = 2166136261, 16777619
	h := ID(offset)
	for _, w := range words {
		for i := range len(w) {
			h = (h ^ ID(w[i])) * prime
		}
		h *= prime
	}
	return max(h, Other+1)
}

// Scope is a set of job groups, identified as in Key.Work.
type Scope struct {
	Only   []ID // if nil, the scope has every group that is not in Except
	Except []ID
}

// Has reports whether the scope contains the given work ID.
func (s *Scope) Has(work ID) bool {
	if s.Only != nil {
		return work == Any || slices.Contains(s.Only, work)
	}
	return !slices.Contains(s.Except, work)
}

// Brake stops some of a tenant's jobs from being assigned to a worker, except for one probe job at a time that tests
// the worker.
type Brake struct {
	Worker entropy.WorkerID
	Tenant string
	User   ID
	Works  Scope
	GPUs   []int // the suspect GPUs, by index; if nil, the brake applies to jobs without GPUs

	Until        time.Time // end of the pause, during which not even a probe job starts
	FragileUntil time.Time // like Until, for jobs that would not be retried after a failure
	AllFragile   bool      // use FragileUntil for every job, because these failures are not retried

	Failures    int    // the number of failed jobs that justify the brake
	Quarantined bool   // the worker is also quarantined for these failures
	Reason      string // human-readable; identifies no job
}

// Covers reports whether the brake applies to a job with key k. onGPU says whether the job uses a GPU.
func (b *Brake) Covers(k Key, onGPU bool) bool {
	return b.User == Any || (k.User == Any || k.User == b.User) && onGPU == (b.GPUs != nil) && b.Works.Has(k.Work)
}

// Outweighs reports whether b takes priority over o when too many workers are braked and some brakes must be ignored.
func (b *Brake) Outweighs(o *Brake) bool {
	if b.Quarantined != o.Quarantined {
		return b.Quarantined
	}
	return b.Failures > o.Failures || b.Failures == o.Failures && b.Worker < o.Worker
}

// Slow lists the groups of similar jobs that run slowly on a worker.
type Slow struct {
	Worker entropy.WorkerID
	Tenant string
	Works  Scope
}

// Set is an immutable snapshot of all brakes.
type Set struct {
	Brakes []Brake
	Slow   []Slow
	// Advisory is set if automatic remedies are turned off. Unless its worker is quarantined, a brake then affects only
	// retries, which wait for another worker.
	Advisory bool
}
