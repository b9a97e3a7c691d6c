package changes

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// directoryWith opens a new directory that has the given files.
func directoryWith(t *testing.T, files map[string]string) *Directory {
	t.Helper()
	for _, name := range []string{"HOME", "XDG_CACHE_HOME", "LocalAppData"} {
		t.Setenv(name, t.TempDir())
	}
	d, err := OpenDirectory(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.root.Close() })
	for name, text := range files {
		if err := errors.Join(d.root.MkdirAll(filepath.Dir(name), 0o700), d.root.WriteFile(name, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

func wantFiles(t *testing.T, d *Directory, files map[string]string) {
	t.Helper()
	for name, want := range files {
		if got, err := d.root.ReadFile(name); string(got) != want {
			t.Errorf("%s has %q, %v; want %q", name, got, err, want)
		}
	}
}

// A deletion, or a directory, replaces only the file that the job started from, and that file is kept.
func TestOnlyGivenFilesAreRemoved(t *testing.T) {
	old := tree.Sum([]byte("old"))
	for _, kind := range []byte{shipped.Gone, tree.Dir} {
		d := directoryWith(t, map[string]string{"shipped": "old", "edited": "mine", "result": "old", "newer": "old", "stuck": "old"})
		d.record.add("result", fetched{version: old, ended: 1, owner: "slurm-1"})
		d.record.add("newer", fetched{version: old, ended: 4, owner: "slurm-4"})
		d.record.add("stuck", fetched{version: old, ended: 1, owner: "../outside"}) // it cannot be moved there
		for _, name := range []string{"shipped", "edited", "result", "newer", "stuck"} {
			c := &change{Kind: kind, Path: name, Writer: "3", At: time.UnixMilli(3), Replaces: []string{old[:16]}, from: new(entropy.Job)}
			if err := d.remove(t.Context(), c); (err != nil) != (name == "stuck") {
				t.Errorf("%s: %v", name, err)
			}
		}
		wantFiles(t, d, map[string]string{"shipped": "", "job-3.before.files/shipped": "old", "edited": "mine",
			"result": "", "slurm-1.files/result": "old", "newer": "old", "stuck": "old"})
	}
}

func TestConflictWithoutAFreeFolderFails(t *testing.T) {
	files := map[string]string{"out": "mine", "job-2.files/out": "earlier"}
	for n := 2; n <= maxAsides; n++ {
		files[fmt.Sprintf("job-2.%d.files/out", n)] = "earlier"
	}
	d := directoryWith(t, files)
	c := &change{Kind: tree.File, Path: "out", SHA256: tree.Sum([]byte("new")), Writer: "2", from: new(entropy.Job)}
	if name, _, err := d.choose(t.Context(), c); err == nil {
		t.Errorf("the file would overwrite %s", name)
	}
}

// Where the file system ignores case, a job's OUT opens the user's out, which it must not replace.
func TestNameInAnotherCaseIsSpelledOtherwise(t *testing.T) {
	d := directoryWith(t, map[string]string{"out": "mine"})
	if d.spelledOtherwise("out") || !d.spelledOtherwise("OUT") {
		t.Errorf("out: %t, OUT: %t", d.spelledOtherwise("out"), d.spelledOtherwise("OUT"))
	}
}
