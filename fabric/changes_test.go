package fabric_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
	"github.com/entropy-fabric/entropy/project"
)

// deliverChanges runs a job in a project. As its worker, it reports changes whose only valid entry is the file "result".
func (m *model) deliverChanges(id entropy.JobID, outcome jobs.Outcome, reason entropy.Reason) {
	m.deliverChangesOf(m.startJob(id, entropy.JobSpec{Project: m.uploadCode(m.t.TempDir(), "")}), outcome, reason)
}

// uploadCode writes the file "code" into dir, and uploads dir as a project.
func (m *model) uploadCode(dir, text string) *entropy.Tree {
	m.must(os.WriteFile(dir+"/code", []byte(text), 0o644))
	p, _, err := project.Upload(m.t.Context(), m.control.Service(), dir, project.Options{})
	m.must(err)
	return p
}

func (m *model) deliverChangesOf(a jobs.Assignment, outcome jobs.Outcome, reason entropy.Reason) {
	ctx, id, text := m.t.Context(), a.JobID, "result of "+string(a.JobID)
	c := jobs.Completion{JobID: id, AssignmentID: a.AssignmentID, Outcome: outcome, Reason: reason, FilesFollow: true}
	complete := func() {
		r, err := m.worker.Complete(ctx, jobs.CompleteRequest{Incarnation: m.incarnation, Items: []jobs.Completion{c}})
		if err != nil || r[0].Verdict != jobs.VerdictAccepted || r[0].AwaitsFiles != c.FilesFollow {
			m.t.Fatal(r, err)
		}
	}
	complete()
	manifest := tree.Manifest{Entries: []tree.Entry{{Kind: tree.Link, Path: "up", Target: ".."}, {Kind: tree.Link, Path: "far", Target: "self/.."}}}
	file := func(name string) entropy.Input {
		return entropy.Input{Path: name, SHA256: sumOf(text), Size: int64(len(text))}
	}
	m.must(tree.AddInputsWithin(&manifest, []entropy.Input{file("result"), file(".git/hooks/pre-commit"), file(".GIT/config")}))
	var state shipped.State
	for _, e := range manifest.Entries {
		state.Entries = append(state.Entries, shipped.FromTree(&e, manifest.Blobs))
	}
	list, history, err := state.EncodeTree()
	m.must(err)
	for _, blob := range []string{text, string(history), string(list)} {
		u := jobs.ArtifactUpload{JobID: id, AssignmentID: a.AssignmentID, SHA256: sumOf(blob), Size: int64(len(blob)), Changes: 1}
		_, err := m.worker.StageArtifact(ctx, u, strings.NewReader(blob))
		m.must(err)
		c.Blobs = append(c.Blobs, entropy.Artifact{SHA256: u.SHA256, Size: u.Size})
	}
	c.FilesFollow, c.Delivery = false, &jobs.FileDelivery{Changes: &entropy.Tree{SHA256: c.Blobs[2].SHA256, Size: int64(len(text))}}
	complete()
	complete()
}

// A job's changes survive a prune, and a backup restores them. Once deleted or pruned, they leave the disk without an alarm.
func TestChangesAreKeptUntilARuleRemovesThem(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	m, ctx := newModel(t, 1, t.TempDir(), t.TempDir()), t.Context()
	blob := func(id string) string { return "store/blob/*/*" + sumOf("result of " + id)[8:] }
	want := func(id string, kept bool) {
		t.Helper()
		paths, _, err := project.Fetch(ctx, m.control.Service(), entropy.JobID(id), t.TempDir())
		stored, _ := filepath.Glob(filepath.Join(m.dir, blob(id)))
		if kept != (err == nil) || kept != slices.Equal(paths, []string{"result"}) || kept != (len(stored) == 1) {
			t.Fatalf("job %s: fetched %q, %v; stored %q", id, paths, err, stored)
		}
	}
	expire := func(after time.Duration) {
		m.ageStore()
		m.pruneAfter(after)
		m.must(fabric.EmptyTrashAt(ctx, m.control, time.Now().Add(after)))
	}
	m.deliverChanges("kept", jobs.OutcomeSucceeded, "")
	m.deliverChanges("deleted", jobs.OutcomeSucceeded, "")
	m.wantMissing(false)
	m.wantMissing(false, m.lose(blob("kept"))...)
	m.wantMissing(true)
	expire(1000 * oneDay)
	want("kept", true)
	m.putRule(service.RetentionRule{Files: entropy.Duration(90 * oneDay)})
	m.settle(0)
	_, err := fabric.PruneAt(ctx, m.control, time.Now().Add(2*oneDay), false)
	m.must(err)
	_, err = m.control.Service().(service.DiskService).DeleteFiles(ctx, "deleted")
	m.must(err)
	expire(89 * oneDay)
	want("kept", true)
	want("deleted", false)
	m.wantMissing(false)

	m.changeRetention(func(r *service.Retention) { r.Pinned = []entropy.JobID{"kept"} })
	expire(91 * oneDay)
	want("kept", true)
	m.changeRetention(func(r *service.Retention) { r.Pinned = nil })
	expire(91 * oneDay)
	want("kept", false)
	if usage, err := fabric.DiskOf(m.control).DiskUsage(ctx, ""); err != nil || usage.Changes != 0 {
		t.Errorf("%d bytes of changes still count: %v", usage.Changes, err)
	}
}

// ageStore makes all content older than the day for which a prune spares what was just uploaded.
func (m *model) ageStore() {
	blobs, _ := filepath.Glob(filepath.Join(m.dir, "store/blob/*/*"))
	for _, name := range blobs {
		m.must(os.Chtimes(name, time.Time{}, time.Now().Add(-2*oneDay)))
	}
}

// proves P-4 (retention): a failed job's checkpoints stay until a rule for files removes them, and a pin keeps them.
// The status names the mildest rule that frees something, and how much.
func TestCheckpointsAreKeptUntilARuleRemovesThem(t *testing.T) {
	t.Parallel()
	m, ctx := newModel(t, 1, t.TempDir(), ""), t.Context()
	for _, id := range []entropy.JobID{"failed", "pinned"} {
		a := m.startJob(id, entropy.JobSpec{Checkpoint: &entropy.CheckpointPolicy{}, Retry: entropy.RetryPolicy{MaxAttempts: 1}})
		m.saveCheckpoint(a, 1, "state")
		c := jobs.Completion{JobID: id, AssignmentID: a.AssignmentID, Outcome: jobs.OutcomeFailed}
		_, err := m.worker.Complete(ctx, jobs.CompleteRequest{Incarnation: m.incarnation, Items: []jobs.Completion{c}})
		m.must(err)
	}
	m.changeRetention(func(r *service.Retention) { r.Pinned = []entropy.JobID{"pinned"} })
	m.putRule(service.RetentionRule{Projects: entropy.Duration(oneDay)})
	savings, err := fabric.MeasureSavingsAt(ctx, m.control, time.Now().Add(10*oneDay))
	if err != nil || len(savings) != 1 || savings[0].Command != "entropy retention set --files 7d" {
		t.Fatalf("the savings are %v: %v", savings, err)
	}
	if r := m.pruneAfter(1000 * oneDay); r.Bytes != 0 {
		t.Errorf("without a rule for files, a prune freed %+v", r)
	}
	m.putRule(service.RetentionRule{Files: entropy.Duration(7 * oneDay)})
	if r := m.pruneAfter(10 * oneDay); r.Checkpoints != 1 || r.Bytes != savings[0].Bytes {
		t.Errorf("the status promised %d bytes, but the prune freed %+v", savings[0].Bytes, r)
	}
	if left, err := fabric.StoreOf(m.control).CheckpointJobs(); !slices.Equal(left, []entropy.JobID{"pinned"}) {
		t.Errorf("the jobs with checkpoints are %q: %v", left, err)
	}
}

// Each --here job ships the result of the one before. Only a retention rule frees those results, and never what is still needed.
func TestARuleReleasesTheProjectsOfOldHereJobs(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	m, ctx, dir := newModel(t, 1, t.TempDir(), t.TempDir()), t.Context(), t.TempDir()
	lab, later := m.control.Service(), time.Now().Add(31*oneDay)
	code := func(id string) string { return strings.Repeat(id, 300_000) }
	here := &entropy.Here{Dir: entropy.Directory{Path: dir}, Copy: true}
	for _, id := range []string{"old", "pinned", "project", "unfinished"} {
		spec := entropy.JobSpec{Project: m.uploadCode(dir, code(id)), Here: here}
		if id == "project" {
			spec.Here = nil
		}
		if a := m.startJob(entropy.JobID(id), spec); id != "unfinished" {
			m.deliverChangesOf(a, jobs.OutcomeSucceeded, "")
		}
	}
	policy, err := lab.Policy(ctx)
	m.must(err)
	policy.Retention.Pinned = []entropy.JobID{"pinned"}
	_, err = lab.SetPolicy(ctx, policy, entropy.Operation{ID: "pin"})
	m.must(err)
	m.putRule(service.RetentionRule{Files: entropy.Duration(90 * oneDay)})
	prune := func(wantFreed int, gone ...string) {
		t.Helper()
		m.settle(0)
		r, err := fabric.PruneAt(ctx, m.control, later, false)
		m.must(errors.Join(err, fabric.EmptyTrashAt(ctx, m.control, later)))
		for _, id := range []string{"old", "pinned", "project", "unfinished"} {
			if stored, _ := filepath.Glob(filepath.Join(m.dir, "store/blob/*/"+sumOf(code(id)))); (stored == nil) != slices.Contains(gone, id) || r.FileBytes != int64(wantFreed) {
				t.Fatalf("the prune freed %d bytes, and job %s has %q", r.FileBytes, id, stored)
			}
		}
		m.wantMissing(false)
	}
	prune(0)
	before, err := fabric.DiskOf(m.control).DiskUsage(ctx, "")
	m.must(err)
	savings, err := fabric.MeasureSavingsAt(ctx, m.control, later)
	if err != nil || len(savings) != 1 || savings[0].Command != "entropy retention set --files 30d --projects 30d" ||
		savings[0].Bytes/10_000 != int64(len(code("old")))/10_000 { // the changes add a few bytes
		t.Errorf("the savings are %v: %v", savings, err)
	}
	m.putRule(service.RetentionRule{Projects: entropy.Duration(30 * oneDay)})
	dry, err := fabric.PruneAt(ctx, m.control, later, true)
	if trash, _ := os.ReadDir(filepath.Join(m.dir, "store/trash")); err != nil || len(trash) > 0 || dry.FileBytes != int64(len(code("old"))) {
		t.Fatalf("a dry run counts %d bytes, and leaves %v in the trash: %v", dry.FileBytes, trash, err)
	}
	prune(len(code("old")), "old")
	prune(0, "old")
	if after, err := fabric.DiskOf(m.control).DiskUsage(ctx, ""); err != nil || before.Inputs-after.Inputs != int64(len(code("old"))) {
		t.Errorf("the tenant's inputs went from %d to %d bytes: %v", before.Inputs, after.Inputs, err)
	}
	if _, err := lab.Retry(ctx, "old", entropy.Operation{ID: "retry"}); !strings.Contains(fmt.Sprint(err), "entropy retry old --here") {
		t.Errorf("a retry: %v", err)
	}
	old, err := lab.Job(ctx, "old")
	m.must(err)
	if _, err := onlyResult(lab.Submit(ctx, []entropy.Submission{{ID: "clone", Spec: old.Spec}})); !strings.Contains(fmt.Sprint(err), "there with --here") {
		t.Errorf("a clone: %v", err)
	}
}
