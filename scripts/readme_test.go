package scripts

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

// A new account runs the README's first line, as written, in a checkout in which nothing is built. .ci/run runs the second.
func TestReadmeFirstCommand(t *testing.T) {
	readme, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	screen, _, _ := strings.Cut(string(readme), "\n## ")
	commands := regexp.MustCompile(`(?m)^\$ (.*)$`).FindAllStringSubmatch(screen, -1)
	if len(commands) != 2 || commands[1][1] != "make test" {
		t.Fatalf("the first screen must have one command that runs a job, and make test; it has %q", commands)
	}
	testenv.Root(t, "run a command as a new account")
	const script = `test "$(id -u)" != 0 && test ! -e bin || exit
		sh -c "$1" 2> ~/said; status=$?
		cat ~/said >&2
		pid=$(sed -n 's/.*stop it with: kill //p' ~/said) && kill "$pid" || exit
		while grep -qs entropy "/proc/$pid/cmdline"; do sleep 0.1; done
		exit $status`
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "./unprivileged", "sh", "-c", script, "sh", commands[0][1])
	cmd.Stderr = &stderr
	if out, err := cmd.Output(); err != nil || !strings.HasSuffix(string(out), "\nhello\n") {
		t.Errorf("%v\n%s%s", err, out, &stderr)
	}
}
