// Package program provides the entropy binary to tests. It is built once per test run, with the race detector if the
// tests use it.
package program

import (
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// Variable is the environment variable that holds the path of the run's prebuilt binary.
const Variable = "ENTROPY_TEST_PROGRAM"

const source = "github.com/entropy-fabric/entropy/cmd/entropy"

// fewCollections speeds up the compiler by collecting garbage less often.
const fewCollections = "GOGC=400"

// Entropy returns the path of the binary.
func Entropy(t testing.TB) string {
	t.Helper()
	file, err := Path()
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// Path is like [Entropy], but returns an error, for use in TestMain.
var Path = sync.OnceValues(func() (string, error) {
	if file := os.Getenv(Variable); file != "" {
		return file, nil
	}
	dir, err := os.MkdirTemp("", "entropy-program-")
	if err != nil {
		return "", err
	}
	file := filepath.Join(dir, "entropy")
	return file, Build(file, testenv.Race)
})

// Compile builds programs of this module into dir, with the same flags as [Entropy].
func Compile(t testing.TB, dir string, packages ...string) {
	t.Helper()
	if err := Build(dir+"/", testenv.Race, packages...); err != nil {
		t.Fatal(err)
	}
}

// Build builds the given packages, or the entropy binary if there are none. Compiler output goes to standard error.
func Build(to string, race bool, packages ...string) error {
	args := []string{"build", "-ldflags=-s", "-o", to} // debug information takes half of the time to link
	if race {
		args = append(args, "-race")
	}
	if len(packages) == 0 {
		packages = []string{source}
	}
	build := exec.Command("go", append(args, packages...)...)
	build.Stderr, build.Env = os.Stderr, append(os.Environ(), fewCollections)
	return build.Run()
}
