package dashboard_test

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/program"
)

// proves O-2, S-1: the pages of workers, actions, actors, anomalies and events report what happened, a change takes
// effect once and on the row that the user read, and signing out ends the session on the control plane.
func TestFleetInABrowser(t *testing.T) {
	needBrowser(t)
	entropy := filepath.Join(sharedDir(t), "entropy") // an actor runs it, perhaps under another account
	if out, err := exec.CommandContext(t.Context(), "install", "-m", "755", program.Entropy(t), entropy).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	visit(t, "test/fleet.mjs", "ENTROPY="+entropy)
}
