package disk

import (
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

type blobSizes struct {
	Store
	sizes map[string]int64
}

func (s blobSizes) Size(hash string) (int64, bool) { return s.sizes[hash], true }

func TestInheritedChangesCountOnce(t *testing.T) {
	s := &Service{cfg: Config{Now: time.Now, Store: blobSizes{sizes: map[string]int64{"a": 1, "b": 1, "inherited": 100}},
		LogBytes:    func(entropy.AssignmentID, string) int64 { return 0 },
		InputHashes: func(spec *entropy.JobSpec) []string { return []string{spec.Project.SHA256, "inherited"} }}}
	m := update{s: s, rows: newRows("ann", nil), lists: map[string][]string{}}
	for _, tree := range []string{"a", "b"} {
		files := []jobs.FileDelivery{{Changes: &entropy.Tree{SHA256: tree}}}
		m.replace(tree, m.jobFootprint(&entropy.Job{Spec: entropy.JobSpec{Here: new(entropy.Here)}, Attempts: []entropy.Attempt{{Deliveries: files}}}))
	}
	if m.total.Changes != 102 {
		t.Errorf("counted %d bytes", m.total.Changes)
	}
}
