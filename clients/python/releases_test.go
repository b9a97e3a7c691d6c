package python

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/cluster/executor/executortest"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// amendments change parts of the releases' tests that are not about their clients. Each needs a reason.
var amendments = []struct{ releases, file, old, new string }{
	// The test compares the client's project with that of today's CLI, which also sends modification times since 0.4.0.
	{"fcf6d0ad", "test_projects.py",
		`json.loads(lab.entropy("job", other, "-o", "json"))["spec"]["project"]`,
		`{k: v for k, v in json.loads(lab.entropy("job", other, "-o", "json"))["spec"]["project"].items() if k != "times"}`},
	// A client waits only 5 s for a control plane that has never answered it, and a restart can take longer.
	{"38b9197 fcf6d0ad 22915cdb 21996191", "test_fabric.py",
		`calls = [Call(job.result), `,
		`other.job(job.id); calls = [Call(job.result), `},
	// A worker registers again if its container runtime answers late. That releases an assignment, and tests count attempts.
	{"38b9197 fcf6d0ad 22915cdb 21996191", "fabric.py", `"--no-analyzer", `, `"--no-analyzer", "--container-runtime", "none", `},
}

// amend applies the amendments of a release to its tests.
func amend(t *testing.T, commit, source string) {
	t.Helper()
	for _, a := range amendments {
		if !strings.Contains(a.releases, commit) {
			continue
		}
		file := filepath.Join(source, "tests", a.file)
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if n := strings.Count(string(text), a.old); n != 1 {
			t.Fatalf("%s contains %q %d times, want once", a.file, a.old, n)
		}
		if err := os.WriteFile(file, []byte(strings.Replace(string(text), a.old, a.new, 1)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// The client of each release passes that release's tests against today's server.
func TestEarlierClients(t *testing.T) {
	testenv.Release(t, "upgrades")
	for _, commit := range []string{program.PreviousCommit} {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			source := filepath.Join(program.Source(t, "clients/python", "docs"), "clients", "python")
			amend(t, commit, source)
			python := interpreter(t)
			testInstalled(t, install(t, python, source), source)
			executortest.Conformance(t, func() *exec.Cmd {
				return exec.Command(python, "-B", filepath.Join(source, "tests", "conforming.py"))
			})
		})
	}
}
