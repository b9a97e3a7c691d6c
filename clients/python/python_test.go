// Package python tests the Python client of this directory, as it is installed by pip.
package python

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/executor/executortest"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

// interpreter returns a Python that is new enough.
func interpreter(t *testing.T) string {
	t.Helper()
	python := testenv.Program(t, "python3")
	if err := exec.Command(python, "-c", "import sys; sys.exit(sys.version_info < (3, 9))").Run(); err != nil {
		testenv.Missing(t, "python3 is older than 3.9")
	}
	return python
}

// tool returns the directory of an environment that scripts/install-test-tools creates.
func tool(t *testing.T, name string) string {
	t.Helper()
	dir, err := filepath.Abs("../../bin/tools/" + name)
	if err != nil {
		t.Fatal(err)
	}
	testenv.Program(t, dir+"/bin/python")
	return dir
}

// versions are the oldest and the newest supported Python.
var versions = [2]string{"3.9", "3.15"}

func TestTheTestedVersionsAreTheSupportedOnes(t *testing.T) {
	oldest, newest := versions[0], versions[1]
	for file, phrases := range map[string][]string{
		"pyproject.toml":                   {`requires-python = ">=` + oldest + `"`, "[\n    \"Programming Language :: Python :: " + oldest + `"`, ":: " + newest + "\",\n]"},
		"../../scripts/install-test-tools": {`oldest Python" python=` + oldest + " ", `newest Python" python=` + newest + " "},
		"../../docs/reference/python.md":   {"tested on " + oldest + " and " + newest},
	} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, phrase := range phrases {
			if !strings.Contains(string(text), phrase) {
				t.Errorf("the tests run on Python %s and %s, but %s lacks %q", oldest, newest, file, phrase)
			}
		}
	}
}

func TestLevelEqualsGos(t *testing.T) {
	text, err := os.ReadFile("entropy_fabric/transport.py")
	if want := fmt.Sprintf("\nLEVEL = %d ", core.Level); err != nil || !strings.Contains(string(text), want) {
		t.Errorf("transport.py lacks %q: %v", want, err)
	}
}

// onEachVersion runs a test with the interpreter of each of versions.
func onEachVersion(t *testing.T, test func(t *testing.T, python string)) {
	t.Helper()
	testenv.Integration(t)
	for _, version := range versions {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			test(t, tool(t, "python-"+version)+"/bin/python")
		})
	}
}

// install installs the package into a fresh virtual environment, and returns its Python.
func install(t *testing.T, python string, venvFlags ...string) string {
	t.Helper()
	dir := t.TempDir()
	if err := exec.Command(python, "-c", "import ensurepip, venv").Run(); err != nil {
		testenv.Missing(t, "python3 has no module venv; scripts/install-test-tools installs it")
	}
	run(t, exec.Command(python, append([]string{"-m", "venv", dir}, venvFlags...)...))
	python = filepath.Join(dir, "bin", "python")
	pip := exec.Command(python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-index", ".")
	run(t, pip)
	return python
}

func run(t *testing.T, c *exec.Cmd) {
	t.Helper()
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", c, err, out)
	}
}

// proves that the package installs without a network and passes its own tests.
func TestInstalled(t *testing.T) {
	t.Parallel()
	onEachVersion(t, func(t *testing.T, python string) {
		testInstalled(t, install(t, python, "--system-site-packages", "--without-pip")) // the base has pip and cloudpickle
	})
}

// testInstalled runs the tests with python's installed package, against this checkout's server.
func testInstalled(t *testing.T, python string) {
	t.Helper()
	tests := exec.CommandContext(await.Context(t, 3*time.Minute), python, "-B", "-m", "unittest", "discover", "-s", "tests")
	tests.Env = append(os.Environ(), program.Variable+"="+program.Entropy(t), "ENTROPY_TEST_INSTALLED=1")
	tests.Env = append(tests.Env, "PATH="+filepath.Dir(python)+":"+filepath.Dir(program.Entropy(t))+":"+os.Getenv("PATH")) // for jobs and fetch
	run(t, tests)
}

// proves A-3: the package's executor follows the protocol in docs/actions/writing-an-executor.md.
func TestConformance(t *testing.T) {
	t.Parallel()
	onEachVersion(t, func(t *testing.T, python string) {
		executortest.Conformance(t, func() *exec.Cmd {
			cmd := exec.Command(python, "-B", "tests/conforming.py")
			cmd.Env = append(cmd.Environ(), "EXECUTOR_FAILOVER=1")
			return cmd
		})
	})
}
