package pipeline_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// TestMain leaves nothing behind, however the tests end.
func TestMain(m *testing.M) { os.Exit(leftovers.Run(m)) }

// proves J-10, J-15: the job file and the script do what the README
// says, with real processes.
func TestPipeline(t *testing.T) {
	testenv.Integration(t)
	bed := testbed.New(t)
	bed.Copy(".")
	bed.Up("--slots 3")
	run := func(args ...string) string { return bed.Sh("entropy %s", strings.Join(args, " ")) }
	ids := strings.Fields(run("submit", "-f", "pipeline.yaml", "--wait", "--wait-timeout", "60s"))
	if len(ids) != 4 {
		t.Fatalf("IDs %q", ids)
	}
	array := ids[1]
	if got := run("logs", array+".2"); got != "blood orange has 12 letters\n" {
		t.Errorf("the log says %q", got)
	}
	if got := run("job", array); !strings.Contains(got, "4 members, 0 to 3: 4 succeeded") {
		t.Errorf("the array:\n%s", got)
	}
	dir := t.TempDir()
	run("artifacts", "get", array+".3", "-O", dir)
	if b, err := os.ReadFile(filepath.Join(dir, "length.txt")); err != nil || string(b) != "6\n" {
		t.Errorf("the artifact is %q, %v", b, err)
	}
	if got := run("logs", ids[2]) + run("logs", ids[3]); got != "every fruit is measured\nswept\n" {
		t.Errorf("the logs say %q", got)
	}
	if got := run("jobs", "--queue", "fruits", "--state", "succeeded", "-o", "jsonl"); strings.Count(got, "\n") != 7 {
		t.Errorf("jobs:\n%s", got)
	}
	id := strings.TrimSpace(run("submit", "--wait", "--wait-timeout", "60s", "./measure.sh", "pomegranate"))
	if got := run("logs", id); got != "pomegranate has 11 letters\n" {
		t.Errorf("the script says %q", got)
	}
	if got := run("job", id); !strings.Contains(got, "measure") || !strings.Contains(got, "cpu 1") {
		t.Errorf("its flags did not count:\n%s", got)
	}
}
