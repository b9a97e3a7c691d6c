package repocheck

import (
	"fmt"
	"os"
	"testing"
)

// TestMain runs the checks in the root of the module, so that they report paths from there.
func TestMain(m *testing.M) {
	if err := os.Chdir("../../.."); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}
