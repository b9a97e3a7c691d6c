package panics

import "testing"

func TestPasses(t *testing.T) {}

// TestCutOff would fail, but the panic ends the process before it resumes.
func TestCutOff(t *testing.T) {
	t.Parallel()
	t.Fail()
}

func TestPanics(t *testing.T) {
	go panic("in a goroutine")
	select {}
}
