package fabric_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/persistence/artifact"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

func sumOf(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// startJob submits a job and, acting as its worker, starts it.
func (m *model) startJob(id entropy.JobID, spec entropy.JobSpec) (a jobs.Assignment) {
	ctx := m.t.Context()
	spec.Command = []string{"true"}
	r, err := m.control.Service().Submit(ctx, []entropy.Submission{{ID: id, Spec: spec}})
	m.must(err)
	m.must(r[0].Err())
	return m.startAttempt(id)
}

// startAttempt starts the next attempt of a job, acting as its worker.
func (m *model) startAttempt(id entropy.JobID) (a jobs.Assignment) {
	ctx := m.t.Context()
	await.Until(m.t, "the job is assigned", func() bool {
		m.claims++
		r, err := m.worker.Claim(ctx, jobs.ClaimRequest{Incarnation: m.incarnation, ClaimSeq: m.claims, Want: 1})
		m.must(err)
		if len(r.Assignments) > 0 {
			a = r.Assignments[0]
		}
		return a.JobID == id
	})
	_, err := m.worker.Ack(ctx, jobs.AckRequest{Incarnation: m.incarnation, Items: []entropy.Held{{JobID: id, AssignmentID: a.AssignmentID}}})
	m.must(err)
	return a
}

// succeed runs jobs that each leave output and an artifact.
func (m *model) succeed(ids ...entropy.JobID) {
	for _, id := range ids {
		m.fails = map[entropy.JobID]int{id: 7}
		m.run(entropy.Submission{ID: id, Spec: entropy.JobSpec{Command: []string{"true"}, Artifacts: []string{"*"}}}, false)
	}
}

// saveCheckpoint commits a checkpoint of one file.
func (m *model) saveCheckpoint(a jobs.Assignment, seq uint64, text string) {
	ctx := core.WithPrincipal(m.t.Context(), core.Principal{Role: core.RoleWorker, Name: "w", KeyHash: "key"})
	s := fabric.WorkerService(m.control).(jobs.CheckpointService)
	put := func(content string) jobs.CheckpointPart {
		part := jobs.CheckpointPart{SHA256: sumOf(content), Size: int64(len(content))}
		m.must(s.PutCheckpointPart(ctx, jobs.CheckpointUpload{JobID: a.JobID, AssignmentID: a.AssignmentID, CheckpointPart: part}, strings.NewReader(content)))
		return part
	}
	manifest, err := json.Marshal(jobs.CheckpointManifest{Format: jobs.CheckpointFormat, ChunkSize: 64 << 10, Packs: []jobs.CheckpointPart{put(text)},
		Files: []jobs.CheckpointFile{{Path: "state", Mode: 0o600, Size: int64(len(text)), Chunks: jobs.ChunkList{}.Append(jobs.Chunk{SHA256: sha256.Sum256([]byte(text)), Size: uint32(len(text))})}}})
	m.must(err)
	_, err = s.CommitCheckpoint(ctx, jobs.CheckpointCommit{JobID: a.JobID, AssignmentID: a.AssignmentID, Seq: seq, Manifest: put(string(manifest))})
	m.must(err)
}

// lose removes the files of the data directory that match a pattern, and returns their paths.
func (m *model) lose(pattern string) (paths []string) {
	files, err := filepath.Glob(filepath.Join(m.dir, pattern))
	m.must(err)
	for _, file := range files {
		m.must(os.Remove(file))
		paths = append(paths, strings.TrimPrefix(file, m.dir+"/"))
	}
	return paths
}

// wantMissing makes a backup that replaces all older ones. It checks that the backup reports exactly the given files as
// missing from the data directory, and that the status has an alarm if there are any.
func (m *model) wantMissing(repair bool, want ...string) backup.Result {
	m.t.Helper()
	r, err := fabric.Backup(m.t.Context(), fabric.BackupRequest{Dir: m.dir, Place: m.place, Keep: 1, Repair: repair})
	m.must(err)
	st, err := m.control.Service().Status(m.t.Context())
	m.must(err)
	alarm := slices.ContainsFunc(st.Alarms, func(a string) bool { return strings.Contains(a, "entropy backup --repair") })
	if slices.Sort(want); !slices.Equal(r.MissingFiles, want) || len(r.Omitted) > 0 || alarm != (len(want) > 0) {
		m.t.Fatalf("%+v with the alarms %q; want %q missing", r.Findings, st.Alarms, want)
	}
	return r
}

// proves P-4: if an artifact, log or checkpoint disappears from the data directory, an alarm is raised. The file's last
// copy survives the removal of old backups, and can be restored. A checkpoint that was replaced by a newer one does not
// count as lost, nor does a log that was moved into the database of small logs.
func TestBackupKeepsMissingFiles(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	m := newModel(t, 1, t.TempDir(), t.TempDir())
	m.succeed("packed")
	a := m.startJob("saves", entropy.JobSpec{Checkpoint: &entropy.CheckpointPolicy{Keep: 1}})
	m.saveCheckpoint(a, 1, "first")
	m.wantMissing(false)
	m.saveCheckpoint(a, 2, "second")
	if n, err := fabric.StoreOf(m.control).PackLogs(t.Context(), time.Now().Add(time.Hour)); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	m.succeed("job")
	m.wantMissing(false)

	lost := slices.Concat(m.lose("store/blob/*/*"), m.lose("store/log/*/*"), m.lose("store/checkpoint/saves/"+sumOf("second")))
	m.wantMissing(false, lost...)
	lost = append(lost, m.lose("store/checkpoint/saves/*")...)
	m.must(os.Remove(filepath.Join(m.dir, "store/checkpoint/saves")))
	m.wantMissing(false, lost...)
	if r := m.wantMissing(true); len(lost) != 5 || len(r.RepairedFiles) != len(lost) {
		t.Errorf("repaired %q of %q", r.RepairedFiles, lost)
	}
	m.check(m.control, m.jobs)

	m.wantMissing(false, m.lose("store/"+artifact.PackedFile)...)
	m.wantMissing(true, "store/"+artifact.PackedFile) // this file cannot be repaired while the control plane runs
	m.stop()
	_, err := fabric.Backup(t.Context(), fabric.BackupRequest{Dir: m.dir, Place: m.place, Repair: true})
	m.must(err)
	m.start()
	m.wantMissing(false)
	m.check(m.control, m.jobs)
}

// proves P-4 (retention): pruned output and artifacts are reported as pruned and drop out of the backups, even if the
// job is pinned later. Lost files of a job that was always pinned are still reported as missing.
func TestPrunedFilesAreNotLost(t *testing.T) {
	t.Parallel()
	m, ctx := newModel(t, 1, t.TempDir(), t.TempDir()), t.Context()
	m.succeed("pinned", "pruned")
	m.wantMissing(false)
	m.putRule(service.RetentionRule{Output: entropy.Duration(oneDay), Files: entropy.Duration(oneDay)})
	m.changeRetention(func(r *service.Retention) { r.Pinned = []entropy.JobID{"pinned"} })
	m.settle(0)
	if r, err := fabric.PruneAt(ctx, m.control, time.Now().Add(2*oneDay), false); err != nil || r.Outputs != 1 || r.Files != 1 {
		t.Fatal(r, err)
	}
	m.changeRetention(func(r *service.Retention) { r.Pinned = append(r.Pinned, "pruned") })
	m.stop()
	m.start()
	m.wantMissing(false, slices.Concat(m.lose("store/blob/*/*"), m.lose("store/log/*/*"))...)
	s := m.control.Service()
	for id, want := range map[entropy.JobID]bool{"pinned": false, "pruned": true} {
		log, err := s.Log(ctx, entropy.LogQuery{JobID: id, Stream: "stdout"})
		m.must(err)
		if _, _, err = s.OpenArtifact(ctx, id, "result"); log.Pruned != want || err == nil || strings.Contains(err.Error(), "was pruned") != want {
			t.Errorf("%s: the log is %+v, the artifact gives %v", id, log, err)
		}
	}
	if _, err := s.ArchiveArtifacts(ctx, entropy.ArtifactQuery{JobID: "pruned"}); err == nil || !strings.Contains(err.Error(), "was pruned") {
		t.Errorf("the archive: %v", err)
	}
}

// proves P-4 (upgrades): a backup also detects missing files in a data directory that still has an earlier release's
// format.
func TestMissingFilesOfEarlierRelease(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	for _, release := range []string{"9d1e97c", "ledger-6"} {
		old := t.TempDir()
		if out, err := exec.Command("tar", "--no-same-owner", "-xzf", filepath.Join("testdata", "stored", release, "data.tar.gz"), "-C", old).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		m := &model{t: t, dir: filepath.Join(old, "cp")}
		place := backUp(t, m.dir).Place
		lost := slices.Concat(m.lose("store/blob/*/*"), m.lose("store/log/*/*"))
		r, err := fabric.Backup(t.Context(), fabric.BackupRequest{Dir: m.dir, Place: place, Keep: 1})
		if err != nil || len(lost) == 0 || !slices.Equal(r.MissingFiles, lost) {
			t.Errorf("%s: missing %q, want %q: %v", release, r.MissingFiles, lost, err)
		}
	}
}
