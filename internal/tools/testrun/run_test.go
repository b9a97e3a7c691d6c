package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// runSample runs the real go test on one package of testdata, and returns the report.
func runSample(t *testing.T, name string, tier testenv.Tier, race bool, env ...string) (string, error) {
	t.Helper()
	testenv.Integration(t)
	var out strings.Builder
	r := runner{out: &out, dir: "testdata", scratch: t.TempDir(), logs: t.TempDir(), env: env, timeout: time.Hour, began: time.Now()}
	err := r.run(t.Context(), []batch{{tier: tier, packages: []string{"./" + name}, race: race, at: 1}})
	return out.String(), err
}

func wantRed(t *testing.T, report string, err error, parts ...string) {
	t.Helper()
	if !errors.Is(err, errFailed) {
		t.Errorf("the run ended with %v, want a failure\n%s", err, report)
	}
	for _, part := range parts {
		if !strings.Contains(report, part) {
			t.Errorf("the report lacks %q:\n%s", part, report)
		}
	}
}

// wantLog checks that one of the log files that a report names contains text.
func wantLog(t *testing.T, report, text string) {
	t.Helper()
	for _, m := range regexp.MustCompile(`(?m)^ +log: (.*)$`).FindAllStringSubmatch(report, -1) {
		if log, _ := os.ReadFile(m[1]); strings.Contains(string(log), text) {
			return
		}
	}
	t.Errorf("no log contains %q:\n%s", text, report)
}

func TestFailingOnceFailsTheRun(t *testing.T) {
	t.Parallel()
	runs := filepath.Join(t.TempDir(), "runs")
	report, err := runSample(t, "once", testenv.TierQuick, false, "RUNS="+runs)
	wantRed(t, report, err, "once TestFailsOnce\n", "1 passed, 1 failed")
	if b, err := os.ReadFile(runs); string(b) != "x" {
		t.Errorf("the test ran %d times, want once (%v)", len(b), err)
	}
	if report, err := runSample(t, "once", testenv.TierQuick, false, "RUNS="+runs); err != nil || !strings.HasSuffix(report, "\n2 passed, 0 failed, 0 skipped\n") {
		t.Errorf("a second run, in which the test passes: %v\n%s", err, report)
	}
}

func TestPanicFailsTheRun(t *testing.T) {
	t.Parallel()
	report, err := runSample(t, "panics", testenv.TierQuick, false)
	wantRed(t, report, err, "panic: in a goroutine", "panics TestCutOff (did not finish)")
	wantLog(t, report, "panic: in a goroutine")
}

func TestBuildErrorFailsTheRun(t *testing.T) {
	t.Parallel()
	report, err := runSample(t, "broken", testenv.TierQuick, false)
	wantRed(t, report, err, "undefined: missing")
	wantLog(t, report, "undefined: missing")
}

func TestRaceFailsTheRun(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"races", "childraces"} {
		report, err := runSample(t, name, testenv.TierQuick, true)
		wantRed(t, report, err, "WARNING: DATA RACE", "data race in process")
	}
}

func TestMissingProgram(t *testing.T) {
	t.Parallel()
	const missing = "no-such-program is not installed"
	for _, c := range []struct {
		tier    testenv.Tier
		env     string
		want    string
		wantErr error
	}{
		{testenv.TierQuick, "CI=true", "(see CONTRIBUTING.md): 1\n1 passed, 0 failed, 0 skipped\n", nil},
		{testenv.TierIntegration, "CI=", "TestNeedsProgram: " + missing, nil},
		{testenv.TierIntegration, "CI=true", missing, errFailed},
		{testenv.TierRelease, "CI=", missing, errFailed},
	} {
		if report, err := runSample(t, "needs", c.tier, false, c.env); !errors.Is(err, c.wantErr) || !strings.Contains(report, c.want) {
			t.Errorf("tier %s with %s: %v, want %v and %q in\n%s", c.tier, c.env, err, c.wantErr, c.want, report)
		}
	}
}

// A plain go test runs the quick tier at its small sizes. Naming a test, or a tier, runs more.
func TestTiersUnderGoTest(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	for command, want := range map[string]string{
		"go test":                                "quick-1",
		"go test -run TestRelease":               "release",
		"go test -run .":                         "quick-1 integration release",
		"ENTROPY_TEST_TIER=quick go test -run .": "quick-1",
		"ENTROPY_TEST_TIER=integration go test":  "quick-1 integration",
		"ENTROPY_TEST_TIER=release go test":      "quick-1 integration release",
		"ENTROPY_TEST_TIER=soak go test":         "quick-100 integration release soak",
	} {
		out, err := exec.Command("sh", "-c", "unset ENTROPY_TEST_TIER; "+command+" -v -vet=off ./testdata/tiers").CombinedOutput()
		var ran []string
		for _, m := range regexp.MustCompile(`: ran (.*)`).FindAllStringSubmatch(string(out), -1) {
			ran = append(ran, m[1])
		}
		if got := strings.Join(ran, " "); err != nil || got != want {
			t.Errorf("%s ran %q, want %q: %v\n%s", command, got, want, err, out)
		}
	}
}
