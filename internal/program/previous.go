package program

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testenv"
)

// Release is the commit whose program [Previous] builds: the release before this one.
const Release = "9d1e97c"

// Previous returns the entropy binary of the release before, built from the history of this
// clone and kept in the user's cache for the next run. It makes the test an integration test.
func Previous(t testing.TB) string {
	t.Helper()
	testenv.Integration(t)
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(cache, "entropy-tests", "entropy-"+Release)
	if _, err := os.Stat(file); err == nil {
		return file
	}
	root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		testenv.Missing(t, "this is no clone, so the release before cannot be built: %v", err)
	}
	tree, err := exec.Command("git", "-C", strings.TrimSpace(string(root)), "archive", Release).Output()
	if err != nil {
		testenv.Missing(t, "this clone has no commit %s, so the release before cannot be built: git fetch --unshallow", Release)
	}
	if err := buildTree(tree, file); err != nil {
		t.Fatalf("build the release before: %v", err)
	}
	return file
}

// buildTree builds the program of an archived tree. Several may do so at once.
func buildTree(tree []byte, file string) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(filepath.Dir(file), "build-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	for _, c := range [][]string{{"tar", "-x"}, {"go", "build", "-buildvcs=false", "-ldflags=-s", "-o", "entropy", "./cmd/entropy"}} {
		cmd := exec.Command(c[0], c[1:]...)
		cmd.Dir, cmd.Stdin = dir, bytes.NewReader(tree)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", strings.Join(c, " "), err, out)
		}
	}
	return os.Rename(filepath.Join(dir, "entropy"), file)
}
