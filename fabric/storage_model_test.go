package fabric_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/internal/pages"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/project"
)

// wantWeighed compares the recorded disk usage with the stored files of every job.
func (m *model) wantWeighed() {
	ctx, s, store := m.t.Context(), m.control.Service(), fabric.StoreOf(m.control)
	var want service.DiskUsage
	counted := map[string]bool{}
	count := func(sum *int64, hash string) {
		if size, _ := store.Size(hash); !counted[hash] {
			*sum, counted[hash] = *sum+size, true
		}
	}
	for listed, err := range pages.Jobs(ctx, s.Jobs, entropy.JobFilter{}) {
		m.must(err)
		j, err := s.Job(ctx, listed.ID)
		if m.must(err); j.FilesDeletedAt != nil {
			continue
		}
		for _, a := range j.Attempts {
			want.Output += store.LogSize(a.AssignmentID, "stdout")
		}
		for _, a := range j.AllArtifacts() {
			count(&want.Artifacts, a.SHA256)
		}
		for _, t := range j.Spec.Trees() {
			blobs, err := tree.StoredBlobs(store, t.SHA256)
			m.must(err)
			for _, b := range append(blobs, tree.Blob{SHA256: t.SHA256}, tree.Blob{SHA256: t.Times}) {
				count(&want.Inputs, b.SHA256)
			}
		}
	}
	got, err := fabric.DiskOf(m.control).DiskUsage(ctx, "")
	if err != nil || got.Output != want.Output || got.Artifacts != want.Artifacts || got.Inputs != want.Inputs || (len(got.Largest) == 0) != (got.Total == 0) {
		m.t.Fatalf("recorded %+v\nstored %+v: %v", got, want, err)
	}
}

// proves J-8: disk usage stays right through deletions, expiry, prunes and restarts in random order.
func TestStorageModel(t *testing.T) {
	testenv.Integration(t)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	m, ctx, dir := newModel(t, *modelSeed, t.TempDir(), ""), t.Context(), t.TempDir()
	m.putRule(service.RetentionRule{Jobs: entropy.Duration(10 * oneDay), Output: entropy.Duration(oneDay), Files: entropy.Duration(3 * oneDay)})
	m.must(os.WriteFile(dir+"/shared", make([]byte, 2<<20), 0o644))
	ship := func() {
		m.must(os.WriteFile(dir+"/code", make([]byte, m.rand.IntN(3)), 0o644))
		p, _, err := project.Upload(ctx, m.control.Service(), dir, project.Options{})
		m.must(err)
		m.run(entropy.Submission{ID: entropy.JobID(fmt.Sprint("j", len(m.order))), Array: oneOf(m, nil, &entropy.ArraySpec{Last: 2}),
			Spec: entropy.JobSpec{Command: []string{"true"}, Artifacts: []string{"*"}, Project: oneOf(m, nil, p, p)}}, false)
	}
	remove := func() {
		if _, err := fabric.DiskOf(m.control).DeleteFiles(ctx, m.some()); entropy.ErrorCode(err) != entropy.CodeNotFound {
			m.must(err)
		}
		m.must(fabric.EmptyTrashAt(ctx, m.control, time.Now().Add(time.Hour)))
	}
	ages := 0
	prune := func() {
		blobs, _ := filepath.Glob(m.dir + "/store/blob/*/*")
		for _, file := range blobs { // a prune spares recent files
			m.must(os.Chtimes(file, time.Time{}, time.Now().Add(-2*oneDay)))
		}
		m.settle(70)
		_, err := fabric.PruneAt(ctx, m.control, time.Now().Add([]time.Duration{2 * oneDay, 4 * oneDay, 20 * oneDay}[ages%3]), false)
		m.must(err)
		ages++
	}
	restart := func() { m.stop(); m.start(); m.register() }
	for ship(); ages < *modelSteps/8; m.wantWeighed() {
		oneOf(m, ship, ship, ship, ship, remove, remove, prune, restart)()
	}
}
