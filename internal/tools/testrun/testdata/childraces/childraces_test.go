package childraces

import (
	"os"
	"os/exec"
	"testing"

	"github.com/entropy-fabric/entropy/internal/tools/testrun/testdata/racy"
)

// TestChild passes. The process that it starts has a race, and its exit code is ignored.
func TestChild(t *testing.T) {
	if os.Getenv("CHILD") == "" {
		child := exec.Command(os.Args[0])
		child.Env = append(os.Environ(), "CHILD=1")
		_ = child.Run()
		return
	}
	racy.First()
	racy.Second()
}
