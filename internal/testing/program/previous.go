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

// Releases are the commits of the earlier releases, the oldest first.
var Releases = []string{"9d1e97c", "38b9197", "fcf6d0ad", "22915cdb", "21996191"}

// ErrNoHistory means that a release cannot be built because its commit is not available.
var ErrNoHistory = errors.New("an earlier release cannot be built without the git history; run git fetch --unshallow in a clone")

// Previous returns the entropy binary of one of [Releases]. It makes the test an integration test.
func Previous(t testing.TB, commit string) string {
	t.Helper()
	testenv.Integration(t)
	file, err := OfRelease(commit)
	if errors.Is(err, ErrNoHistory) {
		testenv.Missing(t, "%v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// OfRelease returns the entropy binary of a commit, built from the history of this clone and
// kept in the user's cache for the next run.
func OfRelease(commit string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	file := filepath.Join(cache, "entropy-tests", "entropy-"+commit)
	// Tests that need the same release wait for one build.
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
	tree, err := archive(commit)
	if err != nil {
		return "", err
	}
	if err := buildTree(tree, file); err != nil {
		return "", fmt.Errorf("build release %s: %w", commit, err)
	}
	return file, nil
}

// Source returns a temporary directory with the given paths of a release's source tree.
func Source(t testing.TB, commit string, paths ...string) string {
	t.Helper()
	tree, err := archive(commit, paths...)
	if err != nil {
		testenv.Missing(t, "%v", err)
	}
	tar := exec.Command("tar", "-x")
	tar.Dir, tar.Stdin = t.TempDir(), bytes.NewReader(tree)
	if out, err := tar.CombinedOutput(); err != nil {
		t.Fatalf("unpack release %s: %v: %s", commit, err, out)
	}
	return tar.Dir
}

// archive returns a tar archive of the given paths of a commit, or of all its files.
func archive(commit string, paths ...string) ([]byte, error) {
	root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		return nil, ErrNoHistory
	}
	tree, err := exec.Command("git", append([]string{"-C", strings.TrimSpace(string(root)), "archive", commit}, paths...)...).Output()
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
