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
