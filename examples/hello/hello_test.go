package main

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
)

func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

// proves I-2: the example does what its README says, word for word.
func TestHello(t *testing.T) {
	readme, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(readme), "$ go run ./examples/hello\n")
	want, _, ok := strings.Cut(rest, "```")
	if !ok || want == "" {
		t.Fatal("the README shows no output")
	}
	var out bytes.Buffer
	if err := hello(t.Context(), &out, t.TempDir()); err != nil {
		t.Fatal(err)
	}
	if out.String() != want {
		t.Errorf("it printed %q, the README says %q", out.String(), want)
	}
}
