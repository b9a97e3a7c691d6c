package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// A custom policy can be written outside this repository: the test builds and runs the example in a separate module.
func TestOutsideTheCheckout(t *testing.T) {
	testenv.Integration(t)
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for from, to := range map[string]string{"main.go": "main.go", filepath.Join(root, "go.sum"): "go.sum", filepath.Join(root, "go.mod"): "go.mod"} {
		text, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		if to == "go.mod" { // keep the repository's dependency versions, as go get would
			own := "module example.org/mine\n"
			_, rest, _ := strings.Cut(string(text), "\n")
			text = []byte(own + rest + "\nrequire github.com/entropy-fabric/entropy v0.0.0\nreplace github.com/entropy-fabric/entropy => " + root + "\n")
		}
		if err := os.WriteFile(filepath.Join(dir, to), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command("go", "run", "-mod=mod", ".", "-jobs", "500")
	cmd.Dir, cmd.Env = dir, append(cmd.Environ(), "GOWORK=off")
	out, err := cmd.CombinedOutput()
	if err != nil || strings.Count(string(out), "utilization") != 4 {
		t.Fatalf("%v\n%s", err, out)
	}
	if svg, err := os.ReadFile(filepath.Join(dir, "policy.svg")); err != nil || !strings.Contains(string(svg), "own") {
		t.Error(err)
	}
}
