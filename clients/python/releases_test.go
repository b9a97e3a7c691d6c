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

// amendments change assertions of a release's tests that are not about its client. Each needs a reason.
var amendments = map[string][]struct{ file, old, new string }{
	// The test compares the client's project with that of today's CLI, which also sends modification times since 0.4.0.
	"fcf6d0ad": {{"test_projects.py",
		`json.loads(lab.entropy("job", other, "-o", "json"))["spec"]["project"]`,
		`{k: v for k, v in json.loads(lab.entropy("job", other, "-o", "json"))["spec"]["project"].items() if k != "times"}`}},
}

// The client of each release passes that release's tests against today's server.
func TestEarlierClients(t *testing.T) {
	testenv.Release(t, "upgrades")
	for _, commit := range program.Releases[1:] { // the first had no Python client
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			source := filepath.Join(program.Source(t, commit, "clients/python", "docs"), "clients", "python")
			for _, a := range amendments[commit] {
				file := filepath.Join(source, "tests", a.file)
				text, err := os.ReadFile(file)
				if err == nil {
					err = os.WriteFile(file, []byte(strings.Replace(string(text), a.old, a.new, 1)), 0o644)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			python := interpreter(t)
			testInstalled(t, install(t, python, source), source)
			executortest.Conformance(t, func() *exec.Cmd {
				return exec.Command(python, "-B", filepath.Join(source, "tests", "conforming.py"))
			})
		})
	}
}
