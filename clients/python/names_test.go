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
	namecases.Start(t, "").Exercise(nameFront(t))
}

// A control plane of 0.5.0 takes only IDs, and changes only an array's original members.
func TestNamesWithAnOlderControlPlane(t *testing.T) {
	t.Parallel()
	c, front := namecases.Start(t, program.Previous(t)), nameFront(t)
	c.Sh("export ENTROPY_TOKEN_FILE=ann.token; entropy submit --id a --array 0-1 --require never=true -- true && entropy cancel a.1 && entropy retry a.1")
	c.Sh("export ENTROPY_TOKEN_FILE=ann.token; entropy submit --id b --array 0-1 --max-attempts 1 -- false; entropy wait b; entropy retry b --require never=true")
	for _, x := range [][4]string{
		{"show", "a.0", "a.0"}, {"show", "1", "not_found", "too old"}, {"show", "#1", "invalid", "too old"},
		{"state", "a", "pending=2"}, {"cancel", "a", "ok", "too old"}, {"state", "a", "canceled=1 pending=1"},
		{"cancel", "b", "conflict", "too old"},
	} {
		got := front(namecases.Case{Server: c.Server, Token: c.Token("ann"), Verb: x[0], Ref: x[1]})
		if got.Result != x[2] || !strings.Contains(got.Notes, x[3]) {
			t.Errorf("%s %s: got %+v, want %s %s", x[0], x[1], got, x[2], x[3])
		}
	}
}
