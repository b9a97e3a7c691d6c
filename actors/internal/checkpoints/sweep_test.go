package checkpoints

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// forgetful is a journal that has pruned the job "pruned", and cannot read any other.
type forgetful struct{ jobdir.Journal }

func (forgetful) Job(_ context.Context, id entropy.JobID) (*entropy.Job, error) {
	if id == "pruned" {
		return nil, entropy.Errorf(entropy.CodeNotFound, "no such job")
	}
	return nil, errors.New("the disk is broken")
}

// jobStore holds the checkpoints of the listed jobs.
type jobStore struct {
	Store
	jobs []entropy.JobID
}

func (s *jobStore) CheckpointJobs() ([]entropy.JobID, error) { return slices.Clone(s.jobs), nil }

func (s *jobStore) PruneCheckpoints(id entropy.JobID, _ []jobs.CheckpointPart) error {
	s.jobs = slices.DeleteFunc(s.jobs, func(other entropy.JobID) bool { return other == id })
	return nil
}

func TestSweepKeepsTheCheckpointsOfAnUnreadableJob(t *testing.T) {
	store := &jobStore{jobs: []entropy.JobID{"pruned", "unreadable"}}
	s := New(Config{Store: store, Jobs: &jobdir.Directory{Journal: forgetful{}}})
	if n, err := s.SweepCheckpoints(t.Context()); n != 1 || err == nil || !slices.Equal(store.jobs, []entropy.JobID{"unreadable"}) {
		t.Errorf("removed those of %d jobs, and kept those of %q: %v", n, store.jobs, err)
	}
}
