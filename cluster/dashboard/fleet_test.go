package dashboard_test

import (
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/program"
)

// proves O-2, S-1: the pages of workers, actions, actors, anomalies and events report what happened, a change takes
// effect once and on the row that the user read, and signing out ends the session on the control plane.
func TestFleetInABrowser(t *testing.T) {
	needBrowser(t)
	visit(t, "test/fleet.mjs", "ENTROPY="+program.Entropy(t))
}
