package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

const largeFile = "store/blob/a/large"

// backedUp returns a location with one backup, and the path of the blob that holds largeFile.
func backedUp(t *testing.T) (place, blob string) {
	t.Helper()
	place = t.TempDir()
	r := take(t, dataDir(t), place, 0)
	_, err := readList(t.Context(), directory(place), listName(r.Name), func(e *entry) error {
		if e.Path == largeFile {
			blob = directory(place).path(blobName(e.Parts[0].Blob))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return place, blob
}

func present(elem ...string) bool {
	_, err := os.Stat(filepath.Join(elem...))
	return err == nil
}

// proves P-4: a damaged piece affects only its own file. The restore keeps the other files, lists the damaged one, and
// returns an error.
func TestRestoreKeepsIntactFiles(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(string) error{
		"missing": os.Remove,
		"rotten":  func(blob string) error { return os.WriteFile(blob, []byte("rot!"), 0o600) },
	} {
		place, blob := backedUp(t)
		if err := damage(blob); err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		r, err := Restore(t.Context(), RestoreConfig{Place: place, Dir: dir})
		if entropy.ErrorCode(err) != entropy.CodeConflict || !r.Usable || len(r.Damaged) != 1 || r.Damaged[0].Path != largeFile {
			t.Errorf("%s: %+v, %v", name, r, err)
		}
		if present(dir, largeFile) || !present(dir, "store/log/1/a.stdout") || CheckRestored(dir) != nil {
			t.Errorf("%s: the directory does not hold exactly the intact files", name)
		}
	}
}

// proves P-4: a read error is not reported as damage, and the failed restore leaves no files.
func TestRestoreOutageIsNotDamage(t *testing.T) {
	t.Parallel()
	place, blob := backedUp(t)
	if err := errors.Join(os.Remove(blob), os.Mkdir(blob, 0o700)); err != nil { // unreadable even for root
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "new")
	r, err := Restore(t.Context(), RestoreConfig{Place: place, Dir: dir})
	if entropy.ErrorCode(err) != entropy.CodeUnavailable || r.Usable || len(r.Damaged) > 0 || present(dir) {
		t.Errorf("%+v, %v", r, err)
	}
}

// proves P-4: until its last step, a restore leaves no journal that can be opened, and keeps
// other restores out. After a kill, the next restore starts over. It leaves lost+found alone.
func TestUnfinishedRestore(t *testing.T) {
	t.Parallel()
	place, _ := backedUp(t)
	dir, killed := t.TempDir(), t.TempDir()
	write(t, dir, "lost+found/#12", "found by fsck")
	_, err := Restore(t.Context(), RestoreConfig{Place: place, Dir: dir, Finish: func(ctx context.Context, _ string, _ *Restored) error {
		if _, err := Restore(ctx, RestoreConfig{Place: place, Dir: dir}); entropy.ErrorCode(err) != entropy.CodeConflict {
			t.Errorf("a second restore at the same time: %v", err)
		}
		return os.CopyFS(killed, os.DirFS(dir))
	}})
	if err != nil {
		t.Fatal(err)
	}
	if j, err := journal.Open(t.Context(), journal.Config{Path: filepath.Join(killed, journalFile)}); err == nil {
		t.Errorf("the journal of an unfinished restore opens; close: %v", j.Close())
	}
	if CheckRestored(killed) == nil {
		t.Error("an unfinished restore counts as finished")
	}
	again := RestoreConfig{Place: place, Dir: killed}
	if _, err := Restore(t.Context(), again); err != nil || CheckRestored(killed) != nil || !present(killed, "lost+found/#12") {
		t.Errorf("the second try: %v", err)
	}
	if _, err := Restore(t.Context(), again); entropy.ErrorCode(err) != entropy.CodeConflict {
		t.Errorf("a restore over a finished one: %v", err)
	}
}
