package dashboard_test

import (
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/program"
)

// proves O-2: the pages of jobs and schedules do what a user selected, do it once, and report what happened.
func TestJobsInABrowser(t *testing.T) {
	needBrowser(t)
	visit(t, "test/jobs.mjs", "ENTROPY="+program.Entropy(t))
}
