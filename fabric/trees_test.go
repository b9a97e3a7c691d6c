package fabric_test

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

func asUser(ctx context.Context, tenant string) context.Context {
	return core.WithPrincipal(ctx, core.Principal{Role: core.RolePerson, Level: core.RoleUser, Name: tenant, Tenant: tenant})
}

func (m *model) put(ctx context.Context, content string) {
	m.must(m.control.Service().PutBlob(ctx, sumOf(content), int64(len(content)), strings.NewReader(content)))
}

// putManifest uploads the manifest of a tree with one file, but not the file.
func (m *model) putManifest(ctx context.Context, content string) *entropy.Tree {
	var manifest tree.Manifest
	manifest.AddInputs([]entropy.Input{{Path: "file", SHA256: sumOf(content), Size: int64(len(content))}})
	m.put(ctx, string(manifest.Encode()))
	return &entropy.Tree{SHA256: tree.Sum(manifest.Encode())}
}

func (m *model) hold(ctx context.Context, id entropy.JobID, spec entropy.JobSpec) error {
	spec.Command, spec.Tenant = []string{"true"}, core.PrincipalFrom(ctx).Within()
	r, err := m.control.Service().Submit(ctx, []entropy.Submission{{ID: id, Hold: true, Spec: spec}})
	if err != nil {
		return err
	}
	return r[0].Err()
}

func TestAHashGivesNoAccessToAnotherTenantsContent(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m, alice, bob := newModel(t, 1, dir, t.TempDir()), asUser(t.Context(), "alice"), asUser(t.Context(), "bob")
	const content = "alice's data"
	sum, size, service := sumOf(content), int64(len(content)), m.control.Service()
	m.put(alice, content)
	project := m.putManifest(alice, content)
	m.must(m.hold(alice, "hers", entropy.JobSpec{Project: project}))

	if missing, err := service.HasBlobs(bob, []string{sum}); err != nil || len(missing) != 1 {
		t.Errorf("bob learns that it is stored: %v, %v", missing, err)
	}
	if service.PutBlob(bob, sum, size, strings.NewReader("other bytes!")) == nil {
		t.Error("an upload of other content was accepted")
	}
	if n, err := fabric.ResumerOf(m.control).ResumeBlob(bob, sum, size, size, strings.NewReader("")); n != 0 || err != nil {
		t.Errorf("an upload of nothing has %d bytes, %v", n, err)
	}
	refused := func(what string, spec entropy.JobSpec) {
		if err := m.hold(bob, "his", spec); entropy.ErrorCode(err) != entropy.CodeInvalid {
			t.Errorf("%s: %v", what, err)
		}
	}
	refused("her file", entropy.JobSpec{Inputs: []entropy.Input{{Path: "x", SHA256: sum, Size: size}}})
	refused("her tree", entropy.JobSpec{Project: project})
	refused("his tree of her file", entropy.JobSpec{Project: m.putManifest(bob, content)})
	m.put(bob, content)
	m.must(m.hold(bob, "his", entropy.JobSpec{Project: project}))

	// Backups do not include the records of which tenant owns which blob. Without those records, a tenant must still be
	// able to use the blobs that its jobs refer to.
	records, _ := filepath.Glob(filepath.Join(dir, "store", "owner", "alice"))
	if len(records) != 1 {
		t.Fatal("alice has no records")
	}
	m.must(os.RemoveAll(records[0]))
	m.must(m.hold(alice, "again", entropy.JobSpec{Project: project}))
}

func TestUploadsContinue(t *testing.T) {
	t.Parallel()
	m, ctx := newModel(t, 1, t.TempDir(), t.TempDir()), t.Context()
	resume := func(offset int64, r io.Reader) (int64, error) {
		return fabric.ResumerOf(m.control).ResumeBlob(ctx, sumOf("0123456789"), 10, offset, r)
	}
	if n, err := resume(0, strings.NewReader("9876543210")); n != 0 || entropy.ErrorCode(err) != entropy.CodeInvalid {
		t.Errorf("other content: %d, %v", n, err)
	}
	if _, err := resume(0, io.MultiReader(strings.NewReader("0123"), iotest.ErrReader(errors.New("cut")))); err == nil {
		t.Error("a broken upload succeeded")
	}
	m.stop()
	m.start()
	if n, err := resume(10, strings.NewReader("")); n != 4 || err != nil {
		t.Errorf("after a restart %d bytes have arrived, %v; want 4", n, err)
	}
	if n, err := resume(4, strings.NewReader("456789")); n != 10 || err != nil || !fabric.StoreOf(m.control).Has(sumOf("0123456789")) {
		t.Errorf("the rest: %d, %v", n, err)
	}
}

func TestTreesCountForQuotasRetentionAndBackups(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m, ctx := newModel(t, 1, dir, t.TempDir()), t.Context()
	kept, deleted, unnamed := strings.Repeat("k", 5000), strings.Repeat("d", 5000), "unnamed"
	for id, content := range map[entropy.JobID]string{"kept": kept, "deleted": deleted} {
		m.put(ctx, content)
		m.must(m.hold(ctx, id, entropy.JobSpec{Project: m.putManifest(ctx, content)}))
	}
	m.put(ctx, unnamed)
	if usage, err := fabric.DiskOf(m.control).DiskUsage(ctx, ""); err != nil || usage.Inputs <= 10_000 {
		t.Errorf("the inputs count as %d bytes, %v", usage.Inputs, err)
	}
	m.wantMissing(false)

	_, err := m.control.Service().Cancel(ctx, "deleted", entropy.Operation{})
	m.must(err)
	_, err = fabric.DiskOf(m.control).DeleteFiles(ctx, "deleted")
	m.must(errors.Join(err, fabric.StoreOf(m.control).Trash([]string{sumOf(kept)}), fabric.EmptyTrashAt(ctx, m.control, time.Now().Add(time.Hour))))
	blobs, _ := filepath.Glob(filepath.Join(dir, "store", "blob", "*", "*"))
	for _, name := range blobs {
		m.must(os.Chtimes(name, time.Time{}, time.Now().Add(-48*time.Hour)))
	}
	m.changeRetention(func(r *service.Retention) { r.Actions = entropy.Duration(1000 * time.Hour) })
	_, err = fabric.PruneAt(ctx, m.control, time.Now(), false)
	m.must(err)
	for content, want := range map[string]bool{kept: true, deleted: false, unnamed: false} {
		if _, stored := fabric.StoreOf(m.control).Size(sumOf(content)); stored != want {
			t.Errorf("%.7s: stored is not %t", content, want)
		}
	}
	m.wantMissing(false)
	m.wantMissing(false, m.lose("store/blob/*/"+sumOf(kept))...)
}
