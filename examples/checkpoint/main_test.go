package main

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// TestMain cleans up after the tests, however they end.
func TestMain(m *testing.M) {
	os.Exit(leftovers.Run(m))
}

// proves H-10, J-13: the example behaves exactly as its README says: the job is killed midway and resumes from its checkpoint.
func TestCheckpointExample(t *testing.T) {
	testenv.Integration(t)
	readme, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(readme), "$ go run ./examples/checkpoint\n")
	want, _, ok := strings.Cut(rest, "```")
	if !ok || want == "" {
		t.Fatal("the README shows no output")
	}
	var out bytes.Buffer
	if err := run(t.Context(), &out, t.TempDir()); err != nil {
		t.Fatal(err)
	}
	if out.String() != want {
		t.Errorf("it printed %q, the README says %q", out.String(), want)
	}
}
