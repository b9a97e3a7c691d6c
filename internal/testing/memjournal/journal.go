package memjournal

import (
	"context"
	"strconv"
	"sync"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Journal is an [actors.Journal] that commits immediately and has no I/O failures. That interface documents its methods.
type Journal struct {
	Reader
	mu   sync.Mutex // serializes appends
	taps []func([]core.Change)
}

// Open returns a journal over a store.
func Open(s *Store) *Journal { return &Journal{Reader: NewReader(s, nil)} }

// Append commits all changes or none.
func (j *Journal) Append(_ context.Context, changes ...core.Change) (entropy.Position, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	seen := map[operationKey]bool{}
	for i := range changes {
		if op := changes[i].Operation; op != nil {
			key := operationKey{op.Principal, op.ID}
			if seen[key] {
				return entropy.Position{}, entropy.Errorf(entropy.CodeConflict, "operation %s of %s is repeated", op.ID, op.Principal)
			}
			seen[key] = true
		}
		if err := j.Store.Check(&changes[i]); err != nil {
			return entropy.Position{}, err
		}
	}
	if _, err := j.Store.Commit(changes...); err != nil {
		return entropy.Position{}, err
	}
	for _, f := range j.taps {
		f(changes)
	}
	return j.Position(), nil
}

// AppendThen commits a change, and invokes the callback before it returns.
func (j *Journal) AppendThen(change core.Change, then func(error)) {
	_, err := j.Append(context.Background(), change)
	then(err)
}

// Tap registers f for every later commit.
func (j *Journal) Tap(f func([]core.Change)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.taps = append(j.taps, f)
}

// SaveLiveness replaces the saved record of worker liveness.
func (j *Journal) SaveLiveness(_ context.Context, l actors.Liveness) error {
	j.Store.SetLiveness(l)
	return nil
}

// ClusterID returns "memory".
func (j *Journal) ClusterID() string { return "memory" }

// ReadOnly returns false.
func (j *Journal) ReadOnly() bool { return false }

// Fatal returns a channel that is never ready.
func (j *Journal) Fatal() <-chan struct{} { return nil }

// numbers returns the IDs of all jobs and arrays, by number.
func (j *Journal) numbers() map[uint64]entropy.JobID {
	ids := make(map[uint64]entropy.JobID)
	for job := range j.Store.AllJobs() {
		ids[job.Number] = job.ID
	}
	for a := range all[*jobs.Array](j.Store, jobs.KindArray) {
		ids[a.Number] = a.ID
	}
	return ids
}

// LastNumber implements [actors.JobNumbers].
func (j *Journal) LastNumber(context.Context) (last uint64, err error) {
	for n := range j.numbers() {
		last = max(last, n)
	}
	return last, nil
}

// Numbered implements [actors.JobNumbers].
func (j *Journal) Numbered(_ context.Context, number uint64) (entropy.JobID, error) {
	return j.numbers()[number], nil
}

// NumericIDs implements [actors.JobNumbers].
func (j *Journal) NumericIDs(_ context.Context, first, last uint64) (taken []uint64, err error) {
	for _, id := range j.numbers() {
		n, _ := strconv.ParseUint(string(id), 10, 64) // 0 for other text
		if first <= n && n <= last && id[0] != '0' {
			taken = append(taken, n)
		}
	}
	return taken, nil
}
