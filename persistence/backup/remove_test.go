package backup

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/datadir"
	"github.com/entropy-fabric/entropy/persistence"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// misread is a target whose reads of one file pass through a function.
type misread struct {
	target
	name   string
	change func([]byte) ([]byte, error)
}

func (m misread) get(ctx context.Context, name string) ([]byte, error) {
	content, err := m.target.get(ctx, name)
	if err == nil && name == m.name {
		return m.change(content)
	}
	return content, err
}

func truncated(b []byte) ([]byte, error) { return b[:len(b)/2], nil }

// locked calls work with the lock of a location.
func locked(t *testing.T, place string, work func(context.Context, *lock) error) error {
	return withLock(t.Context(), &storage{raw: directory(place)}, lineage{}, time.Now, work)
}

func wantBackups(t *testing.T, place string, want ...string) {
	t.Helper()
	names, err := lists(t.Context(), directory(place))
	for i := range names {
		names[i] = backupName(names[i])
	}
	if err != nil || strings.Join(names, " ") != strings.Join(want, " ") {
		t.Errorf("the backups are %q, %v; want %q", names, err, want)
	}
}

// proves P-4: a backup whose list does not read back is withdrawn, and pushes out no older one.
func TestListThatDoesNotReadBackIsRemoved(t *testing.T) {
	t.Parallel()
	conf := Config{Dir: dataDir(t), Journal: journalFile, Place: t.TempDir(), Keep: 1, Now: time.Now}
	first := take(t, conf.Dir, conf.Place, 1)
	r := Result{Info: first.Info, Findings: new(Findings)}
	to := misread{directory(conf.Place), listName(nextName(r.At, []string{listName(first.Name)})), truncated}
	wantError(t, locked(t, conf.Place, func(ctx context.Context, l *lock) error { return takeAndPrune(ctx, &conf, to, l, &r) }), "the list of files")
	wantBackups(t, conf.Place, first.Name)
	wantRestored(t, conf.Place, "admin.token", "secret")
}

// proves P-4: a backup whose list cannot be read does not count as kept, and none of its pieces is removed.
func TestPruneSparesWhatAnUnreadableListMayNeed(t *testing.T) {
	t.Parallel()
	dir, place := dataDir(t), t.TempDir()
	var names []string
	for _, token := range []string{"first", "second", "third"} {
		write(t, dir, "admin.token", token)
		names = append(names, take(t, dir, place, 0).Name)
	}
	pruneWith := func(change func([]byte) ([]byte, error)) error {
		return locked(t, place, func(ctx context.Context, l *lock) error {
			_, err := prune(ctx, misread{directory(place), listName(names[2]), change}, l, 1)
			return err
		})
	}
	if err := pruneWith(func([]byte) ([]byte, error) { return nil, syscall.ETIMEDOUT }); !errors.Is(err, syscall.ETIMEDOUT) {
		t.Errorf("with an unreachable list: %v", err)
	}
	wantBackups(t, place, names...)
	if err := pruneWith(truncated); err != nil {
		t.Errorf("with a damaged list: %v", err)
	}
	wantBackups(t, place, names[1:]...)
	wantRestored(t, place, "admin.token", "third")
}

// proves P-4: if it is unknown whether a missing file was lost, the backup fails, and the last copy stays.
func TestBackupFailsIfLossesAreUnknown(t *testing.T) {
	t.Parallel()
	dir, place, unknown := dataDir(t), t.TempDir(), errors.New("unknown")
	first := take(t, dir, place, 1)
	if err := os.Remove(filepath.Join(dir, "admin.token")); err != nil {
		t.Fatal(err)
	}
	_, err := Take(t.Context(), Config{Dir: dir, Place: place, Keep: 1, Lost: func(context.Context, string, []string) ([]string, error) { return nil, unknown }})
	if !errors.Is(err, unknown) {
		t.Errorf("the backup returned %v", err)
	}
	wantBackups(t, place, first.Name)
	wantRestored(t, place, "admin.token", "secret")
}

// proves P-4: a backup carries over a lost file if the previous copy is intact, and otherwise records it as omitted.
func TestLostFileWithoutAnIntactCopyIsOmitted(t *testing.T) {
	t.Parallel()
	const intact, damaged = "admin.token", "store/log/1/late.stdout"
	dir, place := dataDir(t), t.TempDir()
	take(t, dir, place, 0)
	write(t, dir, damaged, "only in the second backup, and so in another piece")
	second := take(t, dir, place, 0)
	for _, rel := range []string{intact, damaged} {
		if err := os.Remove(filepath.Join(dir, rel)); err != nil {
			t.Fatal(err)
		}
	}
	_, err := readList(t.Context(), directory(place), listName(second.Name), func(e *entry) error {
		if e.Path == damaged {
			flipByte(t, place, blobName(e.Parts[0].Blob))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	all := func(_ context.Context, _ string, gone []string) ([]string, error) { return gone, nil }
	r, err := Take(t.Context(), Config{Dir: dir, Place: place, Keep: 1, Without: []string{"nats"}, Lost: all})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(r.MissingFiles, []string{intact, damaged}) || !slices.Equal(r.Omitted, []string{damaged}) {
		t.Errorf("missing: %q, omitted: %q", r.MissingFiles, r.Omitted)
	}
	wantBackups(t, place, r.Name)
	into := t.TempDir()
	restored, err := Restore(t.Context(), RestoreConfig{Place: place, Dir: into})
	if err == nil || !restored.Usable || len(restored.Damaged) != 1 || restored.Damaged[0].Path != damaged || present(into, damaged) {
		t.Errorf("the restore: %+v, %v", restored, err)
	}
	if got, err := os.ReadFile(filepath.Join(into, intact)); string(got) != "secret" {
		t.Errorf("the intact copy has %q, %v", got, err)
	}
}

// proves P-4: neither a restore nor a repair writes outside its directory, and a restore keeps its own lock file.
func TestListedPathsStayInside(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	dir := filepath.Join(parent, "data")
	into, err := openSite(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer into.close(true)
	w := &restoring{ctx: t.Context(), into: into, result: new(Restored)}
	if err := w.file(&entry{Path: "../new"}); entropy.ErrorCode(err) != entropy.CodeInvalid || present(parent, "new") {
		t.Errorf("the restore returned %v", err)
	}
	if err := w.file(&entry{Path: persistence.LockFile}); err != nil || w.result.Files != 0 {
		t.Errorf("the lock file: %+v, %v", w.result, err)
	}
	write(t, parent, "thesis", "mine")
	run, err := newBackupRun(t.Context(), &Config{Dir: dir, Journal: journalFile}, directory(t.TempDir()), new(Result))
	if err != nil {
		t.Fatal(err)
	}
	defer run.close()
	err = run.putBack(&entry{Path: "../thesis", Mode: 0o600})
	if got, _ := os.ReadFile(filepath.Join(parent, "thesis")); err == nil || string(got) != "mine" {
		t.Errorf("the repair returned %v, and the file has %q", err, got)
	}
}

// proves P-4: a damaged journal is restored as far as possible, so that a repair can salvage it. Other damaged files are left out.
func TestRestoreKeepsOnlyADamagedJournal(t *testing.T) {
	t.Parallel()
	into, err := openSite(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer into.close(true)
	w := &restoring{ctx: t.Context(), conf: new(RestoreConfig), into: into, result: new(Restored), sum: hashOf(nil)} // that blob is loaded
	for name, stays := range map[string]bool{journalFile: true, "ledger.db": false} {
		err := w.file(&entry{Path: name, Mode: 0o600, Size: 1, Parts: []part{{Blob: w.sum}, {Blob: "damaged", Len: 1}}})
		if err != nil || present(into.path(name)) != stays {
			t.Errorf("%s: %v; want it there: %t", name, err, stays)
		}
	}
	if len(w.result.Damaged) != 2 {
		t.Errorf("damaged: %v", w.result.Damaged)
	}
}

// proves P-4: if the journal has another name, a restore removes its placeholder and keeps that journal.
func TestRestoreOfAJournalWithAnotherName(t *testing.T) {
	t.Parallel()
	dir, place, into := t.TempDir(), t.TempDir(), t.TempDir()
	j, err := journal.Open(t.Context(), journal.Config{Path: filepath.Join(dir, "other.db")})
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	if _, err := Take(t.Context(), Config{Dir: dir, Journal: "other.db", Place: place}); err != nil {
		t.Fatal(err)
	}
	if _, err := Restore(t.Context(), RestoreConfig{Place: place, Dir: into}); err != nil || present(into, journalFile) {
		t.Errorf("%v; the placeholder is left: %t", err, present(into, journalFile))
	}
	if report, err := journal.VerifyFile(t.Context(), filepath.Join(into, "other.db")); err != nil || !report.OK() {
		t.Errorf("the journal has %v, %v", report.Problems, err)
	}
}

// proves P-4: a restore refuses a store volume that has files. If it fails, it removes only its own files from there.
func TestFailedRestoreOntoAVolume(t *testing.T) {
	t.Parallel()
	place, into := t.TempDir(), t.TempDir()
	volume, err := os.MkdirTemp("/dev/shm", "entropy-test-")
	t.Cleanup(func() { os.RemoveAll(volume) })
	if err != nil || !datadir.Apart(into, volume) {
		t.Skip("there is no second file system")
	}
	take(t, dataDir(t), place, 0)
	write(t, volume, lostAndFound+"/found", "mine")
	write(t, volume, "thesis", "mine")
	if err := os.Symlink(volume, filepath.Join(into, datadir.Store)); err != nil {
		t.Fatal(err)
	}
	failure := errors.New("failed")
	conf := RestoreConfig{Place: place, Dir: into, Finish: func(context.Context, string, *Restored) error { return failure }}
	if _, err := Restore(t.Context(), conf); entropy.ErrorCode(err) != entropy.CodeConflict || os.Remove(filepath.Join(volume, "thesis")) != nil {
		t.Fatalf("onto a volume with a file: %v", err)
	}
	_, err = Restore(t.Context(), conf)
	if left, _ := os.ReadDir(volume); !errors.Is(err, failure) || len(left) != 1 || !present(into, datadir.Store, lostAndFound, "found") {
		t.Errorf("the restore returned %v, and left %v", err, left)
	}
}

// A removal names only the object under the location's prefix, in the bucket's region. A refusal is an error, but a missing object is not.
func TestBucketRemove(t *testing.T) {
	requests := make(chan string, 100)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("location") {
			_, _ = w.Write([]byte("<LocationConstraint>eu-north-1</LocationConstraint>"))
			return
		}
		if scope := r.Header.Get("Authorization"); !strings.Contains(scope, "/eu-north-1/") {
			t.Errorf("the request is not signed for the bucket's region: %s", scope)
		}
		requests <- r.Method + " " + r.URL.Path
		w.WriteHeader(map[string]int{"old": http.StatusNoContent, "missing": http.StatusNotFound, "locked": http.StatusForbidden}[path.Base(r.URL.Path)])
	}))
	defer server.Close()
	for name, value := range map[string]string{"AWS_ENDPOINT_URL_S3": server.URL, "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret",
		"AWS_CA_BUNDLE": "", "AWS_REGION": "", "AWS_DEFAULT_REGION": ""} {
		t.Setenv(name, value)
	}
	b, err := openS3("lab/ours", nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]entropy.Code{"old": "", "missing": "", "locked": entropy.CodeForbidden} {
		if err := b.remove(t.Context(), "list/"+name); entropy.ErrorCode(err) != want || len(requests) != 1 {
			t.Fatalf("%s: %v after %d requests, want %q", name, err, len(requests), want)
		}
		if got := <-requests; got != "DELETE /lab/ours/list/"+name {
			t.Errorf("%s: the request is %s", name, got)
		}
	}
}

// proves P-7: a log whose database is missing is set aside, neither applied nor deleted.
func TestDemoteSetsAsideALogWithoutItsDatabase(t *testing.T) {
	t.Parallel()
	r := &replica{T: t, copied: t.TempDir()}
	write(t, r.copied, "ledger.db-wal", "commits")
	write(t, r.copied, "store/blob/a", "result")
	r.must(Demote(t.Context(), r.copied, ""))
	for name, want := range map[string]string{"ledger.db-wal": "", "ledger.db.unapplied-wal": "commits", "store/blob/a": "result"} {
		r.has(name, want)
	}
}

// proves P-7: a directory does not become a standby's copy, to be overwritten, while a program has its journal open.
func TestDemoteRefusesAnOpenDatabase(t *testing.T) {
	t.Parallel()
	r := newReplica(t)
	r.commit()
	if err := Demote(t.Context(), r.dir, "1"); err == nil || present(r.dir, StandbyFile) {
		t.Errorf("it returned %v", err)
	}
	r.must(r.db.Close())
	if r.must(Demote(t.Context(), r.dir, "1")); r.newest(r.dir) != 1 {
		t.Error("the commit is lost")
	}
}

func TestTakeoverDropsStagedBytesThatItCannotKeep(t *testing.T) {
	t.Parallel()
	r, blob := &replica{T: t, copied: t.TempDir()}, "store/blob/a/"+hashOf(nil)
	for _, name := range []string{blob, blob + aheadSuffix, partialFolder} { // a file blocks the folder
		write(t, r.copied, name, "content")
	}
	keepUnfinished(r.copied)
	r.has(blob+aheadSuffix, "")
	r.has(blob, "content")
}

// proves P-7: a standby refuses a record for a file outside its directory.
func TestRecordsStayInside(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]entropy.Code{"store/a": "", "../a": entropy.CodeInvalid, "/a": entropy.CodeInvalid} {
		line, _ := json.Marshal(record{File: file})
		if _, err := readRecord(bufio.NewReader(bytes.NewReader(append(line, '\n')))); entropy.ErrorCode(err) != want {
			t.Errorf("%s: %v, want %q", file, err, want)
		}
	}
}

// proves P-7: a standby keeps its copy of a lost file only until no job needs that file.
func TestLostFileIsRemovedOnceItsJobIsPruned(t *testing.T) {
	t.Parallel()
	const pruned, needed, damaged = "store/blob/pruned", "store/blob/needed", "store/blob/damaged"
	s := &Ship{w: bufio.NewWriter(io.Discard), Checks: &Checks{Lost: func(context.Context, []string) ([]string, error) { return []string{needed}, nil }}}
	s.guard = guard{removed: map[string]bool{}, withheld: map[string]error{pruned: errMissing, needed: errMissing, damaged: errDamaged}}
	confirmed, err := s.confirmRemovals(t.Context(), nil)
	if err != nil || !slices.Equal(confirmed, []string{pruned}) || len(s.guard.withheld) != 2 {
		t.Errorf("it removes %q and withholds %v, %v", confirmed, s.guard.withheld, err)
	}
}
