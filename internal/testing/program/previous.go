package program

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// PreviousCommit is the commit of the previous release, 0.6.0. Tests run no other release: fabric/testdata has the data of older ones.
const PreviousCommit = "0d14bba8"

// ErrNoHistory means that the previous release cannot be built because its commit is not available.
var ErrNoHistory = errors.New("the previous release cannot be built without the git history; run git fetch --unshallow in a clone")

// Previous returns the entropy binary of the previous release. It makes the test an integration test.
func Previous(t testing.TB) string {
	t.Helper()
	testenv.Integration(t)
	file, err := PreviousPath()
	if errors.Is(err, ErrNoHistory) {
		testenv.Missing(t, "%v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// PreviousPath is like [Previous], but returns an error, for use in TestMain. It builds the binary from the history of this clone,
// and keeps it in the user's cache for the next run.
func PreviousPath() (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	file := filepath.Join(cache, "entropy-tests", "entropy-"+PreviousCommit)
	// Concurrent tests wait for one build.
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return "", err
	}
	lock, err := os.Create(file + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", err
	}
	if _, err := os.Stat(file); err == nil {
		return file, nil
	}
	tree, err := archive()
	if err != nil {
		return "", err
	}
	if err := buildTree(tree, file); err != nil {
		return "", fmt.Errorf("build the previous release: %w", err)
	}
	return file, nil
}

// Source returns a temporary directory with the given paths of the previous release's source tree.
func Source(t testing.TB, paths ...string) string {
	t.Helper()
	tree, err := archive(paths...)
	if err != nil {
		testenv.Missing(t, "%v", err)
	}
	tar := exec.Command("tar", "-x")
	tar.Dir, tar.Stdin = t.TempDir(), bytes.NewReader(tree)
	if out, err := tar.CombinedOutput(); err != nil {
		t.Fatalf("unpack the previous release: %v: %s", err, out)
	}
	return tar.Dir
}

// archive returns a tar archive of the given paths of the previous release, or of all its files.
func archive(paths ...string) ([]byte, error) {
	root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		return nil, ErrNoHistory
	}
	tree, err := exec.Command("git", append([]string{"-C", strings.TrimSpace(string(root)), "archive", PreviousCommit}, paths...)...).Output()
	if err != nil {
		return nil, ErrNoHistory
	}
	return tree, nil
}

// buildTree builds the entropy binary from an archive of the source tree. It passes the compiler no flags, like
// [Build], so that SQLite and the other dependencies come from Go's cache.
func buildTree(tree []byte, file string) error {
	dir, err := os.MkdirTemp(filepath.Dir(file), "build-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	for _, c := range [][]string{{"tar", "-x"}, {"go", "build", "-buildvcs=false", "-ldflags=-s", "-o", "entropy", "./cmd/entropy"}} {
		cmd := exec.Command(c[0], c[1:]...)
		cmd.Dir, cmd.Stdin, cmd.Env = dir, bytes.NewReader(tree), append(os.Environ(), fewCollections)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", strings.Join(c, " "), err, out)
		}
	}
	return os.Rename(filepath.Join(dir, "entropy"), file)
}
