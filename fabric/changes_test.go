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
	"github.com/entropy-fabric/entropy/persistence/sqlite3"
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

// A job's changes survive a prune, and a backup restores them. Once deleted or expired, they leave the disk without an alarm.
func TestChangesAreKeptUntilTheyExpire(t *testing.T) {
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
		m.must(fabric.SweepProjectsAt(ctx, m.control, time.Now().Add(after)))
		m.must(fabric.EmptyTrashAt(ctx, m.control, time.Now().Add(after)))
	}
	m.deliverChanges("kept", jobs.OutcomeSucceeded, "")
	m.deliverChanges("deleted", jobs.OutcomeSucceeded, "")
	m.wantMissing(false)
	m.wantMissing(false, m.lose(blob("kept"))...)
	m.wantMissing(true)
	m.putRule(service.RetentionRule{Files: entropy.Duration(90 * oneDay)})
	m.settle(0)
	_, err := fabric.PruneAt(ctx, m.control, time.Now().Add(2*oneDay), false)
	m.must(err)
	_, err = m.control.Service().(service.DiskService).DeleteFiles(ctx, "deleted")
	m.must(err)
	expire(29 * oneDay)
	want("kept", true)
	want("deleted", false)
	m.wantMissing(false)

	// Changes stay until their expiry can be recorded, or they would count forever.
	_, err = fabric.DiskOf(m.control).DiskUsage(ctx, "")
	m.must(err)
	db, err := new(sqlite3.SQLiteDriver).Open(filepath.Join(m.dir, fabric.JournalFile))
	m.must(err)
	defer db.Close()
	exec := func(sql string) {
		_, err := db.(*sqlite3.SQLiteConn).ExecContext(ctx, sql, nil)
		m.must(err)
	}
	exec("CREATE TRIGGER refuse BEFORE INSERT ON storage_change BEGIN SELECT raise(FAIL, 'refused'); END")
	if fabric.SweepProjectsAt(ctx, m.control, time.Now().Add(31*oneDay)) == nil {
		t.Error("the failure was not reported")
	}
	m.must(fabric.EmptyTrashAt(ctx, m.control, time.Now().Add(31*oneDay)))
	want("kept", true)
	exec("DROP TRIGGER refuse")
	expire(31 * oneDay)
	want("kept", false)
}

func TestChangesOfAPinnedJobDoNotExpire(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	m, ctx := newModel(t, 1, t.TempDir(), t.TempDir()), t.Context()
	m.deliverChanges("best", jobs.OutcomeSucceeded, "")
	for _, pinned := range [][]entropy.JobID{{"best"}, nil} {
		m.changeRetention(func(r *service.Retention) { r.Pinned = pinned })
		m.must(fabric.SweepProjectsAt(ctx, m.control, time.Now().Add(31*oneDay)))
		m.must(fabric.EmptyTrashAt(ctx, m.control, time.Now().Add(31*oneDay)))
		paths, _, err := project.Fetch(ctx, m.control.Service(), "best", t.TempDir())
		if slices.Equal(paths, []string{"result"}) != (pinned != nil) {
			t.Fatalf("with the pins %q: fetched %q, %v", pinned, paths, err)
		}
	}
}

func TestChangesOfDroppedAttemptsExpire(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	m, ctx := newModel(t, 1, t.TempDir(), t.TempDir()), t.Context()
	m.deliverChanges("long", jobs.OutcomeStopped, entropy.ReasonEvacuate)
	for range jobs.MaxAttemptsKept {
		c := jobs.Completion{JobID: "long", AssignmentID: m.startAttempt("long").AssignmentID, Outcome: jobs.OutcomeStopped, Reason: entropy.ReasonEvacuate}
		_, err := m.worker.Complete(ctx, jobs.CompleteRequest{Incarnation: m.incarnation, Items: []jobs.Completion{c}})
		m.must(err)
	}
	for _, age := range []time.Duration{29 * oneDay, 31 * oneDay} {
		m.must(fabric.SweepProjectsAt(ctx, m.control, time.Now().Add(age)))
		m.must(fabric.EmptyTrashAt(ctx, m.control, time.Now().Add(age)))
		if stored := fabric.StoreOf(m.control).Has(sumOf("result of long")); stored != (age < 30*oneDay) {
			t.Errorf("after %v: stored is %t", age, stored)
		}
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
	m.must(fabric.SweepProjectsAt(ctx, m.control, later))
	prune(0)
	before, err := fabric.DiskOf(m.control).DiskUsage(ctx, "")
	m.must(err)
	if status, err := lab.Status(ctx); err != nil || status.Releasable != int64(len(code("old"))) {
		t.Errorf("the status offers %d bytes: %v", status.Releasable, err)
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
