//go:build unix

package jobfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newRoot(t *testing.T) *os.Root {
	t.Helper()
	root, err := os.OpenRoot(t.TempDir())
	must(t, err)
	t.Cleanup(func() { root.Close() })
	return root
}

func TestAFIFODoesNotBlock(t *testing.T) {
	root := newRoot(t)
	must(t, syscall.Mkfifo(root.Name()+"/fifo", 0o600))
	if _, err := Open(root.Name() + "/fifo"); err == nil {
		t.Error("opened a FIFO")
	}
	if _, err := ReadDir(root, "fifo"); err == nil {
		t.Error("listed a FIFO")
	}
}

func TestWalkStopsAtItsLimits(t *testing.T) {
	root := newRoot(t)
	must(t, root.MkdirAll(strings.Repeat(strings.Repeat("d", 200)+"/", 30), 0o700))
	visit := func(_ string, _ fs.DirEntry, err error) error { return err }
	if err := Walk(root, ".", visit); !errors.Is(err, syscall.ENAMETOOLONG) {
		t.Errorf("a deep tree: %v", err)
	}
	if err := fs.WalkDir(&walk{root: root, listed: maxListed - 1000}, ".", visit); !errors.Is(err, ErrTooMany) {
		t.Errorf("a large tree: %v", err)
	}
}

func TestRemoveAllNeedsFewDescriptors(t *testing.T) {
	root := newRoot(t)
	must(t, errors.Join(root.MkdirAll(strings.Repeat("d/", 500), 0o700), root.MkdirAll("kept/inner", 0o700), root.Symlink("../kept", "d/link")))
	for i := range batchSize + 10 {
		must(t, root.WriteFile(fmt.Sprint("d/d/", i), nil, 0))
	}
	must(t, root.Chmod("d/d", 0))
	var limit syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 2 * maxOpen, Max: limit.Max}))
	must(t, errors.Join(RemoveAll(root, "d"), RemoveAll(root, "missing"), syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)))
	if _, err := root.Lstat("d"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the tree remains: %v", err)
	}
	must(t, root.Remove("kept/inner"))
}

func TestWalksByPathStopAtTheirLimits(t *testing.T) {
	root := newRoot(t)
	must(t, errors.Join(root.MkdirAll("a/1", 0o700), root.MkdirAll("b/1", 0o700), root.Symlink(".", "c")))
	visit := func(_ string, _ fs.DirEntry, err error) error { return err }
	for entries, want := range map[int]error{3: ErrTooMany, 4: nil} { // the listings of a and b are not held together
		h := &host{held: map[int]int{strings.Count(root.Name(), "/") - 1: maxListed - entries*(entrySize+1)}}
		if err := fs.WalkDir(h, root.Name(), visit); !errors.Is(err, want) {
			t.Errorf("with room for %d entries: %v", entries, err)
		}
	}
	for listed, want := range map[int]int{0: 2, maxListed: 0} {
		if names, _ := fs.Glob(&glob{dir: root.Name(), listed: listed}, "*/1"); len(names) != want {
			t.Errorf("after %d bytes, the glob matched %q", listed, names)
		}
	}
}

func TestRemovalMovesNothingFromAnotherTree(t *testing.T) {
	root := newRoot(t)
	must(t, errors.Join(root.MkdirAll("own/moved/deep/x", 0o700), root.MkdirAll("other/deep/x", 0o700)))
	top, err := root.OpenRoot("own")
	must(t, err)
	defer top.Close()
	parent, err := top.OpenRoot("moved")
	must(t, err)
	defer parent.Close()
	must(t, top.Symlink("../other", "entered")) // replaces the directory that the removal has entered
	if err := (&removal{top: top}).remove(parent, "deep", "entered/deep", maxOpen); err == nil {
		t.Error("the removal followed the link")
	}
	must(t, root.Remove("other/deep/x"))
}
