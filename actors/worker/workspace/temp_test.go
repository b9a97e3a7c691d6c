package workspace

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
)

// proves W-6: TMPDIR is short enough for socket paths, however long the data directory's path is. It is private, and is
// removed with all its contents.
func TestTempIsShortAndPrivate(t *testing.T) {
	t.Parallel()
	state := filepath.Join(t.TempDir(), strings.Repeat("long", 20))
	r, err := OpenRoot(state)
	if err != nil {
		t.Fatal(err)
	}
	defer r.ForgetTemp()
	squatted := linkDirs[0] + "/" + linkPrefix + r.temps.link
	if err := os.Symlink("/elsewhere/tmp", squatted); err != nil {
		t.Fatal(err)
	}
	defer os.Remove(squatted)
	temp, err := r.MakeTemp("a")
	if err != nil {
		t.Fatal(err)
	}
	if other, err := r.MakeTemp("b"); err != nil || other == temp || len(temp) > maxTemp {
		t.Fatalf("%q and %q of at most %d bytes: %v", temp, other, maxTemp, err)
	}
	if fi, err := os.Stat(temp); err != nil || fi.Mode().Perm() != 0o700 {
		t.Fatalf("%v, %v", fi, err)
	}
	l, err := net.Listen("unix", filepath.Join(temp, strings.Repeat("s", 107-len(temp)-1)))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	closed := filepath.Join(temp, "closed")
	if err := errors.Join(os.MkdirAll(closed+"/in", 0o700), os.Chmod(closed, 0)); err != nil {
		t.Fatal(err)
	}
	r.KeepTemp()
	if err := r.RemoveTemp("a"); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Lstat(temp); err == nil {
		t.Errorf("%s is still there", temp)
	}
	r.Sweep(func(entropy.AssignmentID) bool { return false }, slog.New(slog.DiscardHandler))
	if _, err := os.Lstat(squatted); err == nil {
		t.Error("a link that leads nowhere is left after a sweep")
	}
	if left, err := os.ReadDir(r.temps.dir); err != nil || len(left) > 0 {
		t.Errorf("left after a sweep: %v, %v", left, err)
	}
	r.ForgetTemp()
	if links := r.temps.links(); len(links) > 0 {
		t.Errorf("left: %v", links)
	}
}

// The members (nodes) of a multi-node job reach their working directories through a symlink with the same path on every
// host. If two members share a host, the link points to the first one's directory until that member ends.
func TestNameScratch(t *testing.T) {
	r, err := OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	attempt := entropy.AssignmentID(filepath.Base(t.TempDir()) + filepath.Base(filepath.Dir(t.TempDir())))
	name, err := r.NameScratch(attempt, attempt)
	if err != nil {
		t.Fatal(err)
	}
	defer os.Remove(name)
	if again, err := r.NameScratch(attempt+"-m1", attempt); err != nil || again != name {
		t.Errorf("the second member has %q and not %q: %v", again, name, err)
	}
	r.ForgetScratch(attempt+"-m1", name)
	if target, err := os.Readlink(name); err != nil || target != r.Dir(attempt).Scratch() {
		t.Errorf("the name leads to %q: %v", target, err)
	}
	r.ForgetScratch(attempt, name)
	if _, err := os.Lstat(name); err == nil {
		t.Error("the name is left")
	}
}
