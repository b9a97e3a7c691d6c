package childraces

import (
	"os"
	"os/exec"
	"testing"
)

// TestChild passes. The process that it starts has a race, and its exit code is ignored.
func TestChild(t *testing.T) {
	if os.Getenv("CHILD") == "" {
		child := exec.Command(os.Args[0])
		child.Env = append(os.Environ(), "CHILD=1")
		_ = child.Run()
		return
	}
	shared, done := 0, make(chan struct{})
	go func() { shared++; close(done) }()
	shared++
	<-done
}
