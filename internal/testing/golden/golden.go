// Package golden compares the output of a test with a file under version control.
// Importing it gives a test binary the flag -update, which rewrites those files.
package golden

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"testing"
)

var update = flag.Bool("update", false, "rewrite golden files and generated documents")

// Check fails the test if the file at path does not hold got. With -update it writes the file instead.
func Check(t testing.TB, path string, got []byte) {
	t.Helper()
	if *update {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatalf("%v; to create it, run in the test's package: go test -run '^%s$' -update", err, t.Name())
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s is out of date; if the change is intended, run in the test's package: go test -run '^%s$' -update\n%s",
			path, t.Name(), firstDifference(got, want))
	}
}

func firstDifference(got, want []byte) string {
	g, w := bytes.Split(got, []byte("\n")), bytes.Split(want, []byte("\n"))
	for i := range max(len(g), len(w)) {
		switch {
		case i >= len(g):
			return "missing: " + string(w[i])
		case i >= len(w):
			return "unexpected: " + string(g[i])
		case !bytes.Equal(g[i], w[i]):
			return "got:  " + string(g[i]) + "\nwant: " + string(w[i])
		}
	}
	return ""
}
