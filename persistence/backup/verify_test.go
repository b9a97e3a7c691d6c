package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// storeArtifact writes a file that is named by its hash, and returns its path and hash.
func storeArtifact(t *testing.T, dir, folder, content string) (rel, sum string) {
	t.Helper()
	sum = hashOf([]byte(content))
	rel = folder + "/x/" + sum
	write(t, dir, rel, content)
	return rel, sum
}

func flipByte(t *testing.T, dir, name string) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	write(t, dir, name, string(b))
}

func wantScrub(t *testing.T, l Location, dir string, backups, repaired, damaged int) {
	t.Helper()
	r, err := Scrub(t.Context(), ScrubConfig{Location: l, Dir: dir})
	if err != nil || r.Backups != backups || r.Repaired != repaired || len(r.Damaged) != damaged {
		t.Fatalf("scrub: %+v, %v; want %d backups, %d repaired, %d damaged", r, err, backups, repaired, damaged)
	}
}

func wantRestored(t *testing.T, place, rel, want string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "new")
	if _, err := Restore(t.Context(), RestoreConfig{Place: place, KeyFile: keyFor(t, place), Dir: dir}); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, rel)); err != nil || string(got) != want {
		t.Errorf("%s has %.20q, %v; want %.20q", rel, got, err, want)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) || entropy.AsError(err).Hint == "" {
		t.Fatalf("got %v; want an error with %q and a hint", err, text)
	}
}

// during returns a Progress function that calls f once, while the backup runs.
func during(f func()) func(int64) {
	once := sync.OnceFunc(f)
	return func(int64) { once() }
}

// proves P-4: a second backup is refused while the first holds the lock. If it breaks the
// lock as expired, the first fails and removes nothing.
func TestOverlappingBackups(t *testing.T) {
	t.Parallel()
	dir, place := dataDir(t), t.TempDir()
	_, err := Take(t.Context(), Config{Dir: dir, Place: place, Keep: 1, Progress: during(func() {
		if _, err := Take(t.Context(), Config{Dir: dir, Place: place}); !errors.Is(err, ErrLocked) {
			t.Errorf("the second backup: %v", err)
		}
		if _, err := Take(t.Context(), Config{Dir: dir, Place: place, Keep: 1, Now: func() time.Time { return time.Now().Add(2 * lockTTL) }}); err != nil {
			t.Errorf("the backup after the lock expired: %v", err)
		}
	})})
	wantError(t, err, "lock on the backup location was lost")
	wantScrub(t, Location{Place: place}, dir, 1, 0, 0)
}

// proves P-4: a refresh extends a lock but never reacquires one that another process has broken. The lock of a dead
// process does not block a backup.
func TestLockRefresh(t *testing.T) {
	t.Parallel()
	s, err := Location{Place: t.TempDir()}.connect()
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	clock := func() time.Time { return now }
	contend := func() error {
		return withLock(t.Context(), s, lineage{}, clock, func(context.Context, *lock) error { return nil })
	}
	host, _ := os.Hostname()
	dead, _ := json.Marshal(holder{process: process{os.Getpid(), thisProcess().Started + 1}, Host: host, At: now})
	write(t, s.place, "lock/dead", string(dead))
	err = withLock(t.Context(), s, lineage{}, clock, func(ctx context.Context, l *lock) error {
		now = now.Add(2 * lockTTL)
		if err := l.refresh(ctx); err != nil || !errors.Is(contend(), ErrLocked) {
			t.Errorf("a refreshed lock does not hold: %v", err)
		}
		now = now.Add(2 * lockTTL)
		if err := contend(); err != nil || l.refresh(ctx) == nil {
			t.Errorf("an expired lock was not broken for good: %v", err)
		}
		return l.confirm(ctx)
	})
	wantError(t, err, "was lost")
}

// proves P-4: the lock of a replaced control plane does not block its successor. If that plane
// still runs, it can remove nothing more.
func TestASuccessorBreaksTheLock(t *testing.T) {
	t.Parallel()
	dir, place := dataDir(t), t.TempDir()
	old := lineageOf(take(t, dir, place, 0).Info)
	s, err := Location{Place: place}.connect()
	if err != nil {
		t.Fatal(err)
	}
	err = withLock(t.Context(), s, old, time.Now, func(ctx context.Context, l *lock) error {
		for _, rival := range []lineage{{}, old, {"another", old.Generation + 1}} {
			if err := withLock(ctx, s, rival, time.Now, func(context.Context, *lock) error { return nil }); !errors.Is(err, ErrLocked) {
				t.Errorf("%v broke the lock: %v", rival, err)
			}
		}
		if _, err := journal.Promote(ctx, filepath.Join(dir, journalFile)); err != nil {
			return err
		}
		take(t, dir, place, 0)
		_, err := prune(ctx, s.backups(), l, 1)
		return err
	})
	wantError(t, err, "was lost")
}

// proves P-4: a backup dated next year does not stay the newest.
func TestOrderIgnoresTheClock(t *testing.T) {
	t.Parallel()
	dir, place := dataDir(t), t.TempDir()
	if _, err := Take(t.Context(), Config{Dir: dir, Place: place, Now: func() time.Time { return time.Now().AddDate(1, 0, 0) }}); err != nil {
		t.Fatal(err)
	}
	write(t, dir, "admin.token", "a newer secret")
	take(t, dir, place, 1)
	wantRestored(t, place, "admin.token", "a newer secret")
}

// proves P-4: a new backup never reuses a corrupt piece, and a scrub repairs or reports the piece.
func TestRotInTheLocation(t *testing.T) {
	t.Parallel()
	dir, l := dataDir(t), Location{Place: t.TempDir()}
	content := strings.Repeat("result", packed/4)
	rel, sum := storeArtifact(t, dir, artifactFolder, content)
	first := take(t, dir, l.Place, 0)
	blobs, _ := directory(l.Place).list(t.Context(), blobFolder)
	for name := range blobs {
		flipByte(t, l.Place, name)
	}
	wantScrub(t, l, "", 1, 0, 1)
	if r, err := Scrub(t.Context(), ScrubConfig{Location: l, Dir: dir}); err != nil || r.Repaired == 0 || len(r.Damaged) > 0 {
		t.Fatalf("the repair: %+v, %v", r, err)
	}
	flipByte(t, l.Place, blobName(sum))
	if r := take(t, dir, l.Place, 0); r.Rotten != 1 {
		t.Errorf("the backup found %d rotten pieces", r.Rotten)
	}
	wantRestored(t, l.Place, rel, content)
	if err := errors.Join(os.Remove(filepath.Join(dir, rel)), os.Remove(filepath.Join(l.Place, blobName(sum)))); err != nil {
		t.Fatal(err)
	}
	wantScrub(t, l, dir, 2, 0, 2)
	flipByte(t, l.Place, listName(first.Name))
	if all, err := l.List(t.Context()); err != nil || len(all) != 2 || !all[0].Damaged {
		t.Errorf("with a damaged list: %+v, %v", all, err)
	}
	take(t, dir, l.Place, 1)
	wantScrub(t, l, dir, 1, 0, 0)
}

// proves P-4: no older backup is removed if the new one has a damaged journal or a piece that cannot be read back.
func TestBadBackupReplacesNothing(t *testing.T) {
	t.Parallel()
	dir, l := dataDir(t), Location{Place: t.TempDir()}
	take(t, dir, l.Place, 0)
	_, sum := storeArtifact(t, dir, artifactFolder, strings.Repeat("x", packed))
	_, err := Take(t.Context(), Config{Dir: dir, Place: l.Place, Keep: 1, Progress: func(int64) { _ = os.Remove(filepath.Join(l.Place, blobName(sum))) }})
	wantError(t, err, "as it was written")

	broken := filepath.Join(t.TempDir(), "broken")
	if _, err := Restore(t.Context(), RestoreConfig{Place: l.Place, Dir: broken}); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(broken, "journal.db"))
	if err != nil {
		t.Fatal(err)
	}
	clear(b[len(b)-4096:])
	write(t, broken, "journal.db", string(b))
	_, err = Take(t.Context(), Config{Dir: broken, Place: l.Place, Keep: 1})
	wantError(t, err, "damaged")
	wantScrub(t, l, "", 1, 0, 0)
}

// proves P-4: a file that is corrupted in the data directory is reported, and its good copy is kept.
func TestRotInTheDataDirectory(t *testing.T) {
	t.Parallel()
	dir, place := dataDir(t), t.TempDir()
	old, _ := storeArtifact(t, dir, artifactFolder, "old result")
	take(t, dir, place, 0)
	fresh, _ := storeArtifact(t, dir, artifactFolder, "new result")
	flipByte(t, dir, old)
	flipByte(t, dir, fresh)
	for range 2 { // the second backup must not treat the omitted file as already stored
		if r := take(t, dir, place, 1); len(r.DamagedFiles) != 2 || len(r.Omitted) != 1 || r.Omitted[0] != fresh {
			t.Errorf("damaged: %q, omitted: %q", r.DamagedFiles, r.Omitted)
		}
	}
	l, into := Location{Place: place}, t.TempDir()
	if r, err := Restore(t.Context(), RestoreConfig{Location: l, Dir: into}); err == nil || !r.Usable || len(r.Damaged) != 1 || r.Damaged[0].Path != fresh {
		t.Errorf("the restore: %+v, %v", r, err)
	}
	if b, err := os.ReadFile(filepath.Join(into, old)); string(b) != "old result" {
		t.Errorf("the good copy has %q, %v", b, err)
	}
	if r, err := Scrub(t.Context(), ScrubConfig{Location: l}); err != nil || len(r.Damaged) > 0 || len(r.Incomplete) != 1 {
		t.Errorf("the scrub: %+v, %v", r, err)
	}
}

// proves P-4: a backup includes the checkpoint that its journal references, even if the job replaces it during the backup.
func TestCheckpointReplacedDuringBackup(t *testing.T) {
	t.Parallel()
	dir, place := dataDir(t), t.TempDir()
	rel, _ := storeArtifact(t, dir, checkpointFolder, "step 1")
	if _, err := Take(t.Context(), Config{Dir: dir, Place: place, Progress: during(func() { _ = os.Remove(filepath.Join(dir, rel)) })}); err != nil {
		t.Fatal(err)
	}
	wantRestored(t, place, rel, "step 1")
	if left, _ := filepath.Glob(filepath.Join(dir, scratchPrefix+"*")); len(left) > 0 {
		t.Errorf("the backup left %q", left)
	}
}

// proves P-4: an encrypted location reveals no content or hash, can be pruned and repaired with its key, and rejects
// any other key.
func TestEncryption(t *testing.T) {
	t.Parallel()
	dir, plain := dataDir(t), t.TempDir()
	l, wrong := Location{Place: t.TempDir(), KeyFile: filepath.Join(dir, "key")}, filepath.Join(t.TempDir(), "key")
	for _, file := range []string{l.KeyFile, wrong} {
		if _, err := CreateKey(file); err != nil {
			t.Fatal(err)
		}
	}
	_, sum := storeArtifact(t, dir, artifactFolder, strings.Repeat("x", packed))
	for _, token := range []string{"first secret", "the second secret"} {
		write(t, dir, "admin.token", token)
		if r, err := Take(t.Context(), Config{Dir: dir, Place: l.Place, KeyFile: l.KeyFile, Keep: 1}); err != nil || !strings.Contains(r.Warnings[0], "inside the data directory") {
			t.Fatalf("%+v, %v", r, err)
		}
	}
	err := fs.WalkDir(os.DirFS(l.Place), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || name == formatFile {
			return err
		}
		b, err := os.ReadFile(filepath.Join(l.Place, name))
		if !bytes.HasPrefix(b, []byte("age-encryption.org/v1")) || strings.Contains(name, sum[:32]) {
			t.Errorf("%s is not encrypted", name)
		}
		return err
	})
	key, kerr := readKey(l.KeyFile)
	if err != nil || kerr != nil {
		t.Fatal(err, kerr)
	}
	flipByte(t, l.Place, rename(blobName(sum), key.names.Encrypt))
	wantScrub(t, l, dir, 1, 1, 0)
	take(t, dir, plain, 0)
	for text, l := range map[string]Location{"no key is set": {Place: l.Place}, "wrong key": {Place: l.Place, KeyFile: wrong},
		"not encrypted": {Place: plain, KeyFile: wrong}, "not a backup key": {Place: l.Place, KeyFile: filepath.Join(dir, "admin.token")}} {
		_, err := Take(t.Context(), Config{Dir: dir, Place: l.Place, KeyFile: l.KeyFile, Keep: 1})
		wantError(t, err, text)
	}
	_, err = CreateKey(wrong)
	wantError(t, err, "already exists")
}

// proves P-4: backups stay usable if the format file is damaged, and the next backup rewrites that file.
func TestDamagedFormatFile(t *testing.T) {
	t.Parallel()
	dir, place := dataDir(t), t.TempDir()
	id := take(t, dir, place, 0).LocationID
	for _, damage := range []string{"rot", `{"format":1,"cluster_id":"rot"}`} {
		write(t, place, formatFile, damage)
		wantRestored(t, place, "admin.token", "secret")
		r, err := Take(t.Context(), Config{Dir: dir, Place: place, LocationID: id})
		if b, _ := os.ReadFile(filepath.Join(place, formatFile)); err != nil || !strings.Contains(string(b), id) || !strings.Contains(string(b), r.ClusterID) {
			t.Errorf("the format file has %s after %v", b, err)
		}
	}
}

// proves P-4: backups can be restored without their format file, and a wrong key does not make the location appear empty.
func TestMissingFormatFile(t *testing.T) {
	t.Parallel()
	dir, place, key := dataDir(t), t.TempDir(), filepath.Join(t.TempDir(), "key")
	r := take(t, dir, place, 0)
	if _, err := CreateKey(key); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(place, formatFile)); err != nil {
		t.Fatal(err)
	}
	wantRestored(t, place, "admin.token", "secret")
	wantScrub(t, Location{Place: place}, dir, 1, 0, 0)
	_, err := Location{Place: place, KeyFile: key}.List(t.Context())
	wantError(t, err, "format is missing")
	_, err = Take(t.Context(), Config{Dir: dir, Place: place, LocationID: r.LocationID})
	wantError(t, err, "format is missing")
}
