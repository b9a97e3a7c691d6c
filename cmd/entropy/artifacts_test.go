package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// proves W-7 over real HTTP: artifacts of failed attempts can be listed and fetched. For arrays and multiple jobs, each
// job gets its own directory. Artifacts can be selected by name, and an unknown name exits with 3.
func TestArtifactsOfFailedJobsAndArrays(t *testing.T) {
	n := newNetwork(t)
	submit := func(args ...string) string {
		return strings.TrimSpace(n.ok(t, append(append([]string{"submit", "--max-attempts", "1"}, args...), "--", "work")...))
	}
	read := func(dir, name, want string) {
		t.Helper()
		if b, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(b) != want {
			t.Errorf("%s holds %q, %v; want %q", name, b, err, want)
		}
	}
	failed := submit()
	n.finish(t, n.take(t), 1, "", "report")
	if out := n.ok(t, "artifacts", "ls", failed); !strings.Contains(out, "out/result") {
		t.Errorf("ls printed %q", out)
	}
	if out := n.ok(t, "job", failed); !strings.Contains(out, "Artifacts of unsuccessful attempt 1") {
		t.Errorf("job printed %s", out)
	}
	array := submit("--array", "3-4")
	for range 2 {
		a := n.take(t)
		n.finish(t, a, a.Spec.Array.Index-3, "", a.Spec.Env["ENTROPY_INDEX"])
	}
	dir := t.TempDir()
	if code := n.run("artifacts", "get", array, "-O", dir); code != 7 {
		t.Errorf("a partly failed array: exit %d, want 7", code)
	}
	read(dir, "3/out/result", "3")
	read(dir, "job-4.files/out/result", "4")
	n.run("artifacts", "get", array, failed, "out/result", "-O", dir)
	read(dir, failed+"/out/result", "report")
	read(dir, array+"/3/out/result", "3")
	if code := n.run("artifacts", "get", failed, "other", "-O", dir); code != 3 {
		t.Errorf("a name that nothing has: exit %d, want 3", code)
	}
}
