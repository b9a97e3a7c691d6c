package worker

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/actors/worker/supervisor"
)

func TestExamineWithoutASupervisor(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"agent.lock", "supervisor.lock"} {
		lock, err := supervisor.Lock(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { lock.Close() })
	}
	if _, err := Examine(t.Context(), dir, nil); err == nil || !strings.Contains(err.Error(), "is not responding") {
		t.Errorf("got %v, want an error about the supervisor", err)
	}
}
