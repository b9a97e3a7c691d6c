package worker

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		if _, err := Examine(t.Context(), dir, nil); err == nil || !strings.Contains(err.Error(), "is not responding") {
			t.Errorf("got %v, want an error about the supervisor", err)
		}
		if waited := time.Since(began); waited != callTimeout {
			t.Errorf("waited %s for the supervisor to start, want %s", waited, callTimeout)
		}
	})
}
