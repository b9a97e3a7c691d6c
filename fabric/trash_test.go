package fabric_test

import (
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
)

// When a job's files are deleted, they are removed from the disk unless another job, a schedule or a kind uses them. Backups do
// not report them as lost.
func TestDeletedFilesLeaveTheDisk(t *testing.T) {
	t.Parallel()
	m, ctx := newModel(t, 1, t.TempDir(), t.TempDir()), t.Context()
	input := func(text string) entropy.Input {
		m.must(m.control.Service().PutBlob(ctx, sumOf(text), int64(len(text)), strings.NewReader(text)))
		return entropy.Input{Path: text, SHA256: sumOf(text), Size: int64(len(text))}
	}
	held := func(id entropy.JobID, tenant string, array *entropy.ArraySpec, inputs ...entropy.Input) {
		r, err := m.control.Service().Submit(ctx, []entropy.Submission{{ID: id, Hold: true, Array: array, Spec: entropy.JobSpec{Command: []string{"true"}, Tenant: tenant, Inputs: inputs}}})
		m.must(err)
		m.must(r[0].Err())
	}
	m.succeed("job")
	held("sweep", "", &entropy.ArraySpec{Last: 2}, input("own"), input("shared"), input("scheduled"), input("kind"))
	m.must((&admissionLab{model: m}).root().DefineKind(ctx, "k", entropy.JobSpec{Command: []string{"true"}, Inputs: []entropy.Input{input("kind")}}))
	held("other", "bob", nil, input("shared"))
	_, err := m.control.Service().CreateSchedule(ctx, entropy.ScheduleSpec{Name: "s", Cron: "@yearly", Job: entropy.JobSpec{Command: []string{"true"}, Inputs: []entropy.Input{input("scheduled")}}}, entropy.Operation{})
	m.must(err)
	m.wantMissing(false)

	_, err = fabric.DiskOf(m.control).DeleteFiles(ctx, "sweep")
	if entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Fatalf("the files of an unfinished array: %v", err)
	}
	_, err = m.control.Service().Cancel(ctx, "sweep", entropy.Operation{})
	m.must(err)
	m.changeRetention(func(r *service.Retention) { r.Pinned = []entropy.JobID{"sweep"} })
	if _, err = fabric.DiskOf(m.control).DeleteFiles(ctx, "sweep.1"); entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Fatalf("the files of a pinned array's member: %v", err)
	}
	m.changeRetention(func(r *service.Retention) { r.Pinned = nil })
	for id, want := range map[entropy.JobID]int{"sweep": 3, "job": 1} {
		if deleted, err := fabric.DiskOf(m.control).DeleteFiles(ctx, id); err != nil || deleted.Jobs != want {
			t.Fatalf("%s: %+v, %v", id, deleted, err)
		}
	}
	m.stop()
	m.start()
	j, err := m.control.Service().Job(ctx, "job")
	m.must(err)
	stored := func(sum string) bool { _, ok := fabric.StoreOf(m.control).Size(sum); return ok }
	m.must(fabric.EmptyTrashAt(ctx, m.control, j.CreatedAt))
	if !stored(sumOf("own")) {
		t.Error("content was removed that a new job may be about to use")
	}
	m.must(fabric.EmptyTrashAt(ctx, m.control, time.Now().Add(time.Hour)))
	for sum, want := range map[string]bool{sumOf("own"): false, j.Artifacts[0].SHA256: false, sumOf("shared"): true, sumOf("scheduled"): true, sumOf("kind"): true} {
		if stored(sum) != want {
			t.Errorf("content %s: stored is not %t", sum, want)
		}
	}
	if _, err := m.control.Service().Retry(ctx, "sweep", entropy.Operation{}); err == nil || !strings.Contains(err.Error(), "was deleted") {
		t.Errorf("a retry without its inputs: %v", err)
	}
	m.wantMissing(false)
	m.wantMissing(false, m.lose("store/blob/*/"+sumOf("shared"))...)
}
