package python

import (
	"os/exec"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/namecases"
	"github.com/entropy-fabric/entropy/internal/testing/program"
)

// nameFront returns the front that uses the Python package in the directory source.
func nameFront(t *testing.T, source string) namecases.Front {
	t.Helper()
	cmd := exec.Command(interpreter(t), "-B", "tests/name_cases.py")
	cmd.Env = append(cmd.Environ(), "PYTHONPATH="+source, "HOME="+t.TempDir())
	return namecases.Program(t, cmd)
}

// proves J-14: the Python client passes the table of names and retried arrays.
func TestNamesInPython(t *testing.T) {
	t.Parallel()
	namecases.Start(t).Exercise(nameFront(t, "."))
}

// The Python client of the previous release works with today's control plane.
func TestPreviousClient(t *testing.T) {
	t.Parallel()
	namecases.Start(t).Exercise(nameFront(t, program.Source(t, "clients/python")+"/clients/python"))
}
