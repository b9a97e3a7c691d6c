// Package scripts tests the check scripts, each in a small repository of its own.
package scripts

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A repo is a temporary git repository. Its scripts find a directory for fake programs in $BIN.
type repo struct {
	t        *testing.T
	dir, bin string
}

func newRepo(t *testing.T) *repo {
	t.Helper()
	r := &repo{t: t, dir: t.TempDir(), bin: t.TempDir()}
	if err := os.CopyFS(filepath.Join(r.dir, "scripts"), os.DirFS(".")); err != nil {
		t.Fatal(err)
	}
	r.must("git init -q")
	return r
}

// run runs a bash script in the repository, and returns its output and exit status.
func (r *repo) run(script string) (string, int) {
	r.t.Helper()
	cmd := exec.CommandContext(r.t.Context(), "bash", "-ec", script)
	cmd.Dir = r.dir
	for _, v := range cmd.Environ() {
		if !strings.HasPrefix(v, "GIT_") { // a git hook's variables would point at the real repository
			cmd.Env = append(cmd.Env, v)
		}
	}
	cmd.Env = append(cmd.Env, "BIN="+r.bin, "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_NOSYSTEM=1")
	out, err := cmd.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		r.t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

func (r *repo) must(script string) {
	r.t.Helper()
	r.want(script, 0, "")
}

// want runs a script and checks its exit status and a part of its output.
func (r *repo) want(script string, status int, output string) {
	r.t.Helper()
	if out, got := r.run(script); got != status || !strings.Contains(out, output) {
		r.t.Fatalf("%s\nexit status %d, output:\n%s\nwant status %d and:\n%s", script, got, out, status, output)
	}
}

const commit = "git add -A; git -c maintenance.auto=false -c user.name=test -c user.email=test@example.com commit -qm test\n"
