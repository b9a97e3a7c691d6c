package python

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/namecases"
	"github.com/entropy-fabric/entropy/internal/testing/program"
)

func nameFront(t *testing.T) namecases.Front {
	t.Helper()
	cmd := exec.Command(interpreter(t), "-B", "tests/name_cases.py")
	cmd.Env = append(cmd.Environ(), "PYTHONPATH=.", "HOME="+t.TempDir())
	return namecases.Program(t, cmd)
}

// proves J-14: the Python client passes the table of names and retried arrays.
func TestNamesInPython(t *testing.T) {
	t.Parallel()
	namecases.Start(t).Exercise(nameFront(t))
}
