package disk

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/api/service"
)

// oneJob is a journal that returns the same answer for every job.
type oneJob struct {
	jobdir.Journal
	job *entropy.Job
	err error
}

func (j oneJob) Job(context.Context, entropy.JobID) (*entropy.Job, error) { return j.job, j.err }

// brokenTrash counts the calls of Trash, which fail.
type brokenTrash struct {
	Store
	calls int
}

var errBroken = errors.New("the disk is broken")

func (s *brokenTrash) Trash([]string) error               { s.calls++; return errBroken }
func (*brokenTrash) ForgetUploads(string, []string) error { return nil }

// The directory has no actors, so the test panics if a deletion is recorded.
func TestJobsAreCheckedAgainBeforeTheirFilesAreDeleted(t *testing.T) {
	listed := &entropy.Job{ID: "a", CreatedAt: time.Unix(1000, 0)}
	for name, c := range map[string]struct {
		journal oneJob
		pinned  []entropy.JobID
		trashed int
	}{
		"pinned meanwhile":        {journal: oneJob{job: listed}, pinned: []entropy.JobID{"a"}},
		"unreadable":              {journal: oneJob{err: errBroken}},
		"replaced by a newer job": {journal: oneJob{job: &entropy.Job{ID: "a", CreatedAt: time.Unix(2000, 0)}}},
		"now another tenant's":    {journal: oneJob{job: &entropy.Job{ID: "a", CreatedAt: listed.CreatedAt, Spec: entropy.JobSpec{Tenant: "bob"}}}},
		"the trash fails":         {journal: oneJob{job: listed}, trashed: 1},
	} {
		t.Run(name, func(t *testing.T) {
			store, policy := new(brokenTrash), new(entropy.Policy)
			policy.Retention = service.Retention{Pinned: c.pinned}
			s := New(Config{Store: store, Jobs: &jobdir.Directory{Journal: c.journal}, Removal: new(sync.Mutex),
				Policy: func() *entropy.Policy { return policy }, InputHashes: func(*entropy.JobSpec) []string { return nil }})
			if n, err := s.deleteBatch(t.Context(), []*entropy.Job{listed}); n != 0 || err == nil || store.calls != c.trashed {
				t.Errorf("deleted the files of %d jobs, with %d calls of Trash: %v", n, store.calls, err)
			}
		})
	}
}

func TestAnUnreadableJobMayHavePendingFiles(t *testing.T) {
	s := New(Config{Jobs: &jobdir.Directory{Journal: oneJob{err: errBroken}}})
	if err := s.nonePending(t.Context(), []*entropy.Job{{ID: "a"}}); !errors.Is(err, errBroken) {
		t.Errorf("got %v, want the journal's error", err)
	}
}

// uploads is a store with one tenant's unused uploads.
type uploads struct {
	Store
	sizes    map[string]int64
	trashed  []string
	trashErr error
}

func (s *uploads) Uploads(string) (map[string]int64, error) { return s.sizes, nil }

func (s *uploads) Trash(hashes []string) error {
	if s.trashErr == nil {
		s.trashed = append(s.trashed, hashes...)
	}
	return s.trashErr
}

func (s *uploads) ForgetUploads(_ string, hashes []string) error {
	for _, hash := range hashes {
		delete(s.sizes, hash)
	}
	return nil
}

// Without its record, an upload that is not in the trash would neither count against the quota nor be removed.
func TestUploadsAreForgottenOnlyOnceInTheTrash(t *testing.T) {
	s := (&fakePlane{scanning: func() {}}).manager()
	store := &uploads{sizes: map[string]int64{"unused": 10, "arriving": 20}, trashErr: errBroken}
	s.cfg.Store, s.accounts.account("ann").arriving["arriving"] = store, 1
	if _, err := s.DeleteUploads(t.Context(), "ann"); !errors.Is(err, errBroken) || len(store.sizes) != 2 {
		t.Fatalf("with a broken trash, the uploads are %v: %v", store.sizes, err)
	}
	store.trashErr = nil
	deleted, err := s.DeleteUploads(t.Context(), "ann")
	if err != nil || deleted.Bytes != 10 || !slices.Equal(store.trashed, []string{"unused"}) || !maps.Equal(store.sizes, map[string]int64{"arriving": 20}) {
		t.Errorf("deleted %d bytes; the trash has %v, and the uploads are %v: %v", deleted.Bytes, store.trashed, store.sizes, err)
	}
}
