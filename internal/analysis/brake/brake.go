// Package brake defines brakes, which throttle the assignment of certain jobs to a worker on which they keep failing.
// Package peers derives the brakes from the results of jobs, and the planner applies them.
package brake

import (
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
)

// ID is the hash of a user or of a work, which is a group of similar jobs (see [KeyOf]). The planner keeps both for
// each queued job. IDs are stored, so the hash function must not change.
type ID uint32

// These IDs are reserved: [Hash] never returns them.
const (
	Any   ID = 0 // matches every user or work
	Other ID = 1 // any work that is not listed in a brake
)

// Key identifies the jobs of a tenant that are braked together.
type Key struct{ User, Work ID }

// KeyOf returns a job's key. The job's work (its group of similar jobs) is identified by its name, or else its array,
// or else its command. A part of the key is [Any] if it was not loaded for a queued job at startup.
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
	if name, ok := strings.CutPrefix(j.Principal, string(entropy.RolePerson)+":"); ok {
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

// Scope is a set of works, which are groups of similar jobs.
type Scope struct {
	Only   []ID // if nil, the scope has every work that is not in Except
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
	GPUs   []int // the indexes of the affected GPUs; if nil, the brake applies to jobs without GPUs

	Until        time.Time // no job starts before this
	FragileUntil time.Time // like Until, for jobs that would not be retried after a failure
	AllFragile   bool      // the failures are permanent even for jobs that allow retries

	Failures    int    // the number of failed jobs that justify the brake
	Quarantined bool   // a quarantine has confirmed the brake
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

// Slow lists the works (groups of similar jobs) that run slowly on a worker.
type Slow struct {
	Worker entropy.WorkerID
	Tenant string
	Works  Scope
}

// Set is an immutable snapshot of all brakes.
type Set struct {
	Brakes []Brake
	Slow   []Slow
	// Advisory says that remedies are off. A brake without a quarantine then only makes retries wait for another worker.
	Advisory bool
}
