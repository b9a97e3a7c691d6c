package backup

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// moveAndLink replaces a part of a directory with a symbolic link to it, and returns the target.
func moveAndLink(t *testing.T, dir, rel string) string {
	t.Helper()
	link, target := filepath.Join(dir, rel), filepath.Join(t.TempDir(), "moved")
	if err := errors.Join(os.Rename(link, target), os.Symlink(target, link)); err != nil {
		t.Fatal(err)
	}
	return target
}

// proves P-4: a backup includes the symlinked parts of a data directory, and reports the links that it does not follow.
func TestBackupFollowsLinks(t *testing.T) {
	t.Parallel()
	dir, place, ledger := dataDir(t), t.TempDir(), newReplica(t)
	files := []string{"store/blob/b/result", "store/checkpoint/job/part", "store/log/1/a.stdout", "archive/old", "secrets/word", "seal.key"}
	for _, rel := range files {
		write(t, dir, rel, rel)
	}
	for _, rel := range []string{"store", "store/checkpoint", "store/log", "archive", "secrets", "seal.key"} {
		moveAndLink(t, dir, rel)
	}
	ledger.commit() // this commit is only in the write-ahead log
	ledger.must(errors.Join(os.Symlink(ledger.dir+"/journal.db", dir+"/ledger.db"), os.Symlink(place, dir+"/backups")))
	if w := strings.Join(take(t, dir, place, 0).Warnings, "\n"); strings.Count(w, "symbolic link") != 1 || !strings.Contains(w, "link backups") {
		t.Errorf("warnings: %s", w)
	}
	_, err := Restore(t.Context(), RestoreConfig{Place: place, Dir: ledger.copied})
	ledger.must(err)
	for _, rel := range files {
		ledger.has(rel, rel)
	}
	ledger.must(os.Rename(ledger.copied+"/ledger.db", ledger.copied+"/journal.db"))
	if n := ledger.newest(ledger.copied); n != 1 {
		t.Errorf("the linked database has %d commits, want 1", n)
	}
}

// proves P-4: a backup fails if it would be inside a linked store, or if the store's disk is gone.
func TestBackupOfLinkedStoreFails(t *testing.T) {
	t.Parallel()
	dir := dataDir(t)
	store := moveAndLink(t, dir, "store")
	fails := func(place, want string) {
		if _, err := Take(t.Context(), Config{Dir: dir, Place: place}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	fails(store+"/backups", "inside the data directory")
	if err := os.RemoveAll(store); err != nil {
		t.Fatal(err)
	}
	fails(t.TempDir(), "store is a broken symbolic link")
}

// proves P-7: a linked store is replicated without inotify too.
func TestLinkedStoreWithoutWatcher(t *testing.T) {
	t.Parallel()
	r := newReplica(t)
	write(t, r.dir, "store/log/0/a.stdout", "line")
	write(t, r.copied, "store/half"+fullCopySuffix, "left by a crash")
	moveAndLink(t, r.dir, "store")
	moveAndLink(t, r.copied, "store")
	r.ship.scanned = true // simulate a failure to start the watcher
	r.round()
	r.has("store/log/0/a.stdout", "line")
	r.has("store/half"+fullCopySuffix, "")
}
