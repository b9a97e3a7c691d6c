// Package testenv sorts tests into the two tiers, make test and make test-integration.
//
// A test that needs more than Go, a C compiler, git and the shell's standard tools calls
// [Integration], [Program] or [Root], and make test skips it. A plain go test belongs to
// neither tier: it runs every test that the machine can run.
package testenv

import (
	"os"
	"os/exec"
	"testing"
)

// TierVariable is the environment variable that names the tier.
const TierVariable = "ENTROPY_TEST_TIER"

// The values of TierVariable.
const (
	TierQuick       = "quick"       // make test
	TierIntegration = "integration" // make test-integration
)

// Tier returns the tier that is running, or "" under a plain go test.
func Tier() string { return os.Getenv(TierVariable) }

// The reasons for skipping a test that the other tier runs. The runner recognizes them.
const (
	ReasonIntegration = "make test-integration runs it"
	ReasonQuick       = "make test runs it"
	ReasonSequential  = "it has no concurrency: it runs without the race detector"
)

// Quick marks a slow test that make test runs. The integration tier repeats it only under
// the race detector.
func Quick(t testing.TB) {
	t.Helper()
	if Tier() == TierIntegration && !Race {
		t.Skip(ReasonQuick)
	}
}

// Integration marks an integration test, which make test skips.
func Integration(t testing.TB) {
	t.Helper()
	if Tier() == TierQuick {
		t.Skip(ReasonIntegration)
	}
}

// Missing skips an integration test that lacks a prerequisite. Under make test-integration with the environment
// variable CI set, it fails the test instead.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	if Tier() == TierIntegration && os.Getenv("CI") != "" {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}

// Program marks an integration test that needs an external program. It returns the path of the first named program that
// is installed.
func Program(t testing.TB, names ...string) string {
	t.Helper()
	Integration(t)
	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	Missing(t, "%s is not installed; scripts/install-test-tools installs it", names[0])
	return ""
}

// Root marks an integration test that needs root for a purpose, such as "mount a file system".
func Root(t testing.TB, purpose string) {
	t.Helper()
	Integration(t)
	if os.Geteuid() != 0 {
		Missing(t, "it needs root to %s", purpose)
	}
}

// SkipUnderRace skips a slow test that has no concurrency when the race detector is on.
func SkipUnderRace(t testing.TB) {
	t.Helper()
	if Race {
		t.Skip(ReasonSequential)
	}
}

// Count chooses the size of a slow test, such as its number of seeds. It returns its first argument under "make test"
// and "make test-integration", and its second under "make soak" or a plain "go test".
func Count[N ~int | ~uint64](quick, full N) N {
	if Tier() != "" {
		return quick
	}
	return full
}
