package main

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// demoVariable makes the test binary run the demo, which saves linking a second program.
const demoVariable = "ENTROPY_TEST_RUN_DEMO"

// TestMain leaves nothing behind, however the tests end.
func TestMain(m *testing.M) {
	if os.Getenv(demoVariable) != "" {
		main()
		return
	}
	os.Exit(leftovers.Run(m))
}

// proves E-1, E-4, E-5, E-8, A-6: "make demo-entropy" succeeds on generated latencies, and fails if an expected step
// does not happen. The test does not wait for Entropy to judge whether the restart helped, because that takes a minute.
func TestTheDemonstration(t *testing.T) {
	testenv.Integration(t)
	play := func(args ...string) (string, error) {
		var out bytes.Buffer
		demo := exec.Command(os.Args[0], append([]string{"-entropy", program.Entropy(t), "-verdict=false", "-timeout", "3m"}, args...)...)
		demo.Stdout, demo.Stderr = &out, &out
		demo.Env = append(demo.Environ(), "TMPDIR="+t.TempDir(), demoVariable+"=1")
		err := demo.Run()
		return out.String(), err
	}
	out, err := play()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, want := range []string{"location slower", "wants restart_job", "Executor fabric has it done", "entropy.recovered", "8 of 8"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in the output:\n%s", want, out)
		}
	}
	if out, err := play("-slower", "1"); err == nil || !strings.Contains(out, "FAILED: nothing was noticed") {
		t.Errorf("nothing happened, and it did not fail: %v\n%s", err, out)
	}
	if out, err := play("-data", t.TempDir()); err == nil || !strings.Contains(out, "without -data, latencies are generated") {
		t.Errorf("there is no data: %v\n%s", err, out)
	}
}
